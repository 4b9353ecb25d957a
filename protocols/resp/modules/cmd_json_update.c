/* The JSON commands that update numbers, booleans, strings and arrays, and return a result per match. */
#include <math.h>

#include "protocols/resp/modules/json_request.h"

#define NO_ARRAY JSON_NO_PATH " or not an array"

struct update {
    enum doc_type type; /* DOC_INT: any number */
    const char *legacy_no_match;
    /* Sets *ret to a shallow copy of what the reply has for this match. */
    bool (*result)(struct json_request *q, const struct doc_value *v, struct doc_value *ret);
    bool (*plan)(struct json_request *q, const struct doc_location *at, const struct doc_value *result);
    /* NULL: the result is an integer. */
    bool (*reply)(struct json_request *q, const struct doc_value *v, const struct doc_value *result);
};

static bool applies(const struct update *u, const struct doc_value *v)
{
    return u->type == DOC_INT ? doc_is_number(v) : v->type == u->type;
}

static bool reply_match(struct json_request *q, const struct update *u, uint32_t i)
{
    const struct doc_value *v = doc_match(&q->matches, i)->value;
    struct doc_value result;

    if (!applies(u, v))
        return json_reply_null(q);
    return u->result(q, v, &result) &&
           (u->reply != NULL ? u->reply(q, v, &result) : json_reply_int(q, result.integer));
}

/* A legacy path updates all matches, and returns the result of the last. */
static bool reply_matches(struct json_request *q, const struct update *u)
{
    if (q->legacy) {
        for (uint32_t i = q->matches.count; i-- > 0;)
            if (applies(u, doc_match(&q->matches, i)->value))
                return reply_match(q, u, i);
        return json_fail(q, u->legacy_no_match);
    }
    reply_array(&q->x->r, q->matches.count);
    for (uint32_t i = 0; i < q->matches.count; i++)
        if (!reply_match(q, u, i) || !json_reply_fits(q))
            return false;
    return true;
}

static bool update_matches(struct json_request *q, const struct update *u)
{
    q->propagates_document |= doc_matches_order_for_edit(&q->matches, false);
    for (uint32_t i = 0; i < q->matches.count; i++) {
        const struct doc_location *at = doc_match(&q->matches, i);
        struct doc_value result;

        if (applies(u, at->value) && !(u->result(q, at->value, &result) && u->plan(q, at, &result)))
            return false;
    }
    return json_commit(q);
}

static bool select_path(struct json_request *q, uint32_t path_at)
{
    return json_open_key(q, 1) && json_parse_path(q, path_at) && json_select(q, NULL);
}

static bool run_update(struct json_request *q, const struct update *u)
{
    return reply_matches(q, u) && update_matches(q, u);
}

/* ---- numbers and booleans ---- */

static bool power_overflows(int64_t base, int64_t exponent, int64_t *ret)
{
    for (*ret = 1; exponent > 0; exponent /= 2)
        if ((exponent % 2 != 0 && __builtin_mul_overflow(*ret, base, ret)) ||
            (exponent > 1 && __builtin_mul_overflow(base, base, &base)))
            return true;
    return exponent < 0;
}

static bool calculate(struct json_request *q, const struct doc_value *v, struct doc_value *ret)
{
    bool adds = q->x->cmd->id == COMMAND_JSON_NUMINCRBY, multiplies = q->x->cmd->id == COMMAND_JSON_NUMMULTBY;
    const struct doc_value *by = &q->argument;

    if (!doc_is_number(by))
        return json_fail(q, "ERR bad input number");
    if (v->type == DOC_INT && by->type == DOC_INT) {
        int64_t n;
        bool overflows = adds         ? __builtin_add_overflow(v->integer, by->integer, &n)
                         : multiplies ? __builtin_mul_overflow(v->integer, by->integer, &n)
                                      : power_overflows(v->integer, by->integer, &n);

        *ret = (struct doc_value){.type = DOC_INT, .integer = n};
        return !overflows || json_fail(q, "ERR numeric overflow");
    }
    *ret = (struct doc_value){.type = DOC_DOUBLE};
    ret->real = adds         ? doc_real(v) + doc_real(by)
                : multiplies ? doc_real(v) * doc_real(by)
                             : pow(doc_real(v), doc_real(by));
    return isfinite(ret->real) || json_fail(q, "ERR result is not a number");
}

static bool plan_result(struct json_request *q, const struct doc_location *at, const struct doc_value *result)
{
    return json_plan_edit(q, DOC_PUT, at, NULL, result);
}

static bool reply_result(struct json_request *q, const struct doc_value *v, const struct doc_value *result)
{
    (void)v;
    return json_reply_value(q, result);
}

static bool reply_numbers_as_text(struct json_request *q)
{
    doc_print_open(&q->printer, '[');
    for (uint32_t i = 0; i < q->matches.count; i++) {
        const struct doc_value *v = doc_match(&q->matches, i)->value;
        struct doc_value result = {0};

        if (doc_is_number(v) && !calculate(q, v, &result))
            return false;
        doc_print_next(&q->printer, i);
        doc_print(&q->printer, &result);
    }
    doc_print_close(&q->printer, ']', q->matches.count);
    return json_reply_printed(q);
}

/* RESP3 returns an array of numbers for either kind of path; RESP2 returns JSON text. */
static bool arithmetic(struct json_request *q)
{
    static const struct update u = {DOC_INT, JSON_NO_PATH " or does not contains a number", calculate,
                                    plan_result, reply_result};

    if (!select_path(q, 2) || !json_parse_value(q, 3, &q->argument))
        return false;
    if (q->x->r.proto == 3) {
        q->legacy = false;
        q->format = FORMAT_EXPAND;
    } else if (!q->legacy) {
        return reply_numbers_as_text(q) && update_matches(q, &u);
    }
    return run_update(q, &u);
}
JSON_HANDLER(cmd_json_arithmetic, arithmetic)

static bool invert(struct json_request *q, const struct doc_value *v, struct doc_value *ret)
{
    (void)q;
    *ret = (struct doc_value){.type = DOC_BOOL, .integer = !v->integer};
    return true;
}

static bool toggle(struct json_request *q)
{
    return select_path(q, 2) &&
           run_update(q, &(struct update){DOC_BOOL, JSON_NO_PATH " or not a bool", invert, plan_result,
                                          q->legacy ? reply_result : NULL});
}
JSON_HANDLER(cmd_json_toggle, toggle)

/* ---- appending and inserting ---- */

static bool extended_length(struct json_request *q, const struct doc_value *v, struct doc_value *ret)
{
    *ret = doc_unsigned((uint64_t)v->len + q->argument.len);
    return true;
}

static bool plan_append(struct json_request *q, const struct doc_location *at, const struct doc_value *result)
{
    (void)result;
    if (q->argument.type != DOC_STRING)
        return json_fail(q, JSON_EXPECTED("string"));
    return json_plan_edit(q, DOC_APPEND, at, NULL, &q->argument);
}

static bool string_append(struct json_request *q)
{
    static const struct update u = {DOC_STRING, JSON_NO_PATH " or not a string", extended_length, plan_append,
                                    NULL};
    bool has_path = q->x->argc > 3;

    return select_path(q, has_path ? 2 : q->x->argc) && json_parse_value(q, has_path ? 3 : 2, &q->argument) &&
           run_update(q, &u);
}
JSON_HANDLER(cmd_json_strappend, string_append)

static bool plan_insert(struct json_request *q, const struct doc_location *at, const struct doc_value *result)
{
    int64_t len = at->value->len;
    int64_t index = q->x->cmd->id == COMMAND_JSON_ARRAPPEND ? len : q->start < 0 ? len + q->start : q->start;

    (void)result;
    if (index < 0 || index > len)
        return json_fail(q, "ERR index out of bounds");
    return json_plan_edit(q, DOC_INSERT, at, &(struct doc_value){.type = DOC_INT, .integer = index},
                          &q->argument);
}

static bool array_insert(struct json_request *q)
{
    static const struct update u = {DOC_ARRAY, NO_ARRAY, extended_length, plan_insert, NULL};
    uint32_t i = 3;

    if (q->x->cmd->id == COMMAND_JSON_ARRINSERT && !json_parse_index(q, i++, &q->start))
        return false;
    for (q->argument.type = DOC_ARRAY; i < q->x->argc; i++)
        if (!json_parse_value(q, i, doc_array_push(&q->argument)))
            return false;
    return select_path(q, 2) && run_update(q, &u);
}
JSON_HANDLER(cmd_json_arrappend, array_insert)
JSON_HANDLER(cmd_json_arrinsert, array_insert)

/* ---- removing elements ---- */

/* 0 in an empty array. */
static uint64_t nearest_index(const struct doc_value *array, int64_t index)
{
    index = index < 0 ? index + array->len : MIN_OF(index, (int64_t)array->len - 1);
    return index < 0 ? 0 : (uint64_t)index;
}

static bool plan_runs(struct json_request *q, const struct doc_location *at, struct doc_value *runs,
                      uint32_t len)
{
    return len == 0 ||
           json_plan_edit(q, DOC_REMOVE, at, NULL, &(struct doc_value){DOC_ARRAY, .len = len, .items = runs});
}

static bool popped_element(struct json_request *q, const struct doc_value *v, struct doc_value *ret)
{
    *ret = v->len == 0 ? (struct doc_value){0} : v->items[nearest_index(v, q->start)];
    return true;
}

static bool plan_pop(struct json_request *q, const struct doc_location *at, const struct doc_value *result)
{
    struct doc_value run[] = {doc_unsigned(nearest_index(at->value, q->start)), doc_unsigned(1)};

    (void)result;
    return at->value->len == 0 || plan_runs(q, at, run, ARRAY_LEN(run));
}

static bool reply_popped(struct json_request *q, const struct doc_value *v, const struct doc_value *result)
{
    return v->len == 0 ? json_reply_null(q) : json_reply_value(q, result);
}

static bool array_pop(struct json_request *q)
{
    static const struct update u = {DOC_ARRAY, NO_ARRAY, popped_element, plan_pop, reply_popped};
    bool has_format = q->x->argc > 3 && exec_arg_is(q->x, 2, "format");
    uint32_t path_at = has_format ? 4 : 2;

    /* As in Redis, an index that is not a number means the last element. */
    if (path_at + 1 >= q->x->argc || !slice_to_i64(q->x->argv[path_at + 1], &q->start))
        q->start = -1;
    q->propagates_document = has_format; /* replication uses RESP2 */
    if ((has_format && !json_parse_format(q, 3, "strings")) || !select_path(q, path_at))
        return false;
    if (q->legacy && q->format != FORMAT_TEXT)
        return json_fail(q, "ERR Legacy paths are supported only with FORMAT STRINGS");
    return run_update(q, &u);
}
JSON_HANDLER(cmd_json_arrpop, array_pop)

static bool trimmed_length(struct json_request *q, const struct doc_value *v, struct doc_value *ret)
{
    uint64_t first = nearest_index(v, q->start), last = nearest_index(v, q->stop);

    *ret = doc_unsigned(v->len == 0 || q->start >= v->len || first > last ? 0 : last - first + 1);
    return true;
}

static bool plan_trim(struct json_request *q, const struct doc_location *at, const struct doc_value *result)
{
    uint64_t first = nearest_index(at->value, q->start), end = first + result->large;
    struct doc_value runs[4];
    uint32_t n = 0;

    if (first != 0) {
        runs[n++] = doc_unsigned(0);
        runs[n++] = doc_unsigned(first);
    }
    if (end != at->value->len) {
        runs[n++] = doc_unsigned(end);
        runs[n++] = doc_unsigned(at->value->len - end);
    }
    return plan_runs(q, at, runs, n);
}

static bool array_trim(struct json_request *q)
{
    static const struct update u = {DOC_ARRAY, NO_ARRAY, trimmed_length, plan_trim, NULL};

    return json_parse_index(q, 3, &q->start) && json_parse_index(q, 4, &q->stop) && select_path(q, 2) &&
           run_update(q, &u);
}
JSON_HANDLER(cmd_json_arrtrim, array_trim)
