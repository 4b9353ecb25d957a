/* The JSON commands that only read. */
#include "protocols/resp/modules/json_request.h"

/* ---- JSON.GET and JSON.MGET ---- */

static bool print_matches(struct json_request *q, bool only_first)
{
    const struct doc_matches *m = &q->matches;

    if (only_first) {
        if (m->count == 0)
            return json_fail(q, JSON_NO_PATH);
        doc_print(&q->printer, doc_match(m, 0)->value);
        return json_within_steps(q);
    }
    doc_print_open(&q->printer, '[');
    for (uint32_t i = 0; i < m->count && q->printer.err == 0; i++) {
        doc_print_next(&q->printer, i);
        doc_print(&q->printer, doc_match(m, i)->value);
        if (!json_within_steps(q))
            return false;
    }
    doc_print_close(&q->printer, ']', m->count);
    return true;
}

/* Options and paths may come in any order. Sets q->argument to an object that maps each distinct path to its
 * position, and *ret_paths to the number of paths. */
static bool parse_get(struct json_request *q, uint32_t *ret_paths, bool *ret_legacy)
{
    struct exec *x = q->x;

    q->argument.type = DOC_OBJECT;
    for (uint32_t i = 2; i < x->argc; i++) {
        struct slice *layout = exec_arg_is(x, i, "indent")    ? &q->printer.indent
                               : exec_arg_is(x, i, "newline") ? &q->printer.newline
                               : exec_arg_is(x, i, "space")   ? &q->printer.space
                                                              : NULL;

        if (layout != NULL || exec_arg_is(x, i, "format")) {
            if (++i == x->argc)
                return json_fail_arity(q);
            if (layout != NULL)
                *layout = x->argv[i];
            else if (!json_parse_format(q, i, "string"))
                return false;
        } else if (!exec_arg_is(x, i, "noescape")) {
            if (x->argv[i].len > DOC_PATH_BYTES_MAX)
                return json_parse_path(q, i); /* reports the limit */
            *doc_object_put(&q->argument, x->argv[i]) = doc_unsigned(i);
            *ret_legacy &= doc_path_is_legacy(x->argv[i]);
            ++*ret_paths;
        }
    }
    if (*ret_paths == 0)
        *doc_object_put(&q->argument, SLICE_LIT(".")) = doc_unsigned(x->argc);
    return true;
}

static bool select_path(struct json_request *q, uint32_t i)
{
    return json_parse_path(q, (uint32_t)doc_child(&q->argument, i)->large) && json_select(q, NULL);
}

static bool reply_expanded(struct json_request *q)
{
    reply_array(&q->x->r, q->argument.len);
    for (uint32_t i = 0; i < q->argument.len; i++) {
        if (!select_path(q, i))
            return false;
        reply_array(&q->x->r, q->matches.count);
        for (uint32_t k = 0; k < q->matches.count; k++)
            if (!json_reply_value(q, doc_match(&q->matches, k)->value))
                return false;
    }
    return true;
}

static bool get(struct json_request *q)
{
    uint32_t paths = 0;
    bool legacy = true;

    if (!parse_get(q, &paths, &legacy) || !json_open_key(q, 1))
        return false;
    if (q->document == NULL)
        return json_reply_null(q);
    if (q->format != FORMAT_TEXT)
        return reply_expanded(q);
    if (paths <= 1)
        return select_path(q, 0) && print_matches(q, legacy) && json_reply_printed(q);
    doc_print_open(&q->printer, '{');
    for (uint32_t i = 0; i < q->argument.len; i++) {
        doc_print_next(&q->printer, i);
        doc_print_name(&q->printer, doc_name(&q->argument, i));
        if (!select_path(q, i) || !print_matches(q, legacy))
            return false;
    }
    doc_print_close(&q->printer, '}', paths);
    return json_reply_printed(q);
}
JSON_HANDLER(cmd_json_get, get)

static bool mget(struct json_request *q)
{
    struct exec *x = q->x;

    if (!json_parse_path(q, x->argc - 1))
        return false;
    reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 1; i < x->argc - 1; i++) {
        if (kv_json_get(exec_kv(x, x->argv[i]), x->argv[i], &q->document) == 0 && !json_select(q, NULL))
            return false;
        if (q->document == NULL || (q->legacy && q->matches.count == 0))
            reply_null(&x->r);
        else if (!print_matches(q, q->legacy) || !json_reply_printed(q))
            return false;
    }
    return true;
}
JSON_HANDLER(cmd_json_mget, mget)

/* ---- commands with one result per match ---- */

/* The texts are errors; NULL stands for a null reply. */
struct query {
    bool (*reply)(struct json_request *q, const struct doc_value *v);
    enum doc_type type; /* DOC_NULL: any */
    const char *no_key;
    const char *legacy_no_key, *legacy_no_match, *legacy_wrong_type;
};

static bool reply_absent(struct json_request *q, const char *error)
{
    return error != NULL ? json_fail(q, error) : json_reply_null(q);
}

static bool reply_match(struct json_request *q, const struct query *how, uint32_t i)
{
    const struct doc_value *v = doc_match(&q->matches, i)->value;

    if (how->type != DOC_NULL && v->type != how->type)
        return reply_absent(q, q->legacy ? how->legacy_wrong_type : NULL);
    return how->reply(q, v) && json_reply_fits(q);
}

static bool reply_matches(struct json_request *q, const struct query *how)
{
    if (q->document == NULL)
        return reply_absent(q, q->legacy ? how->legacy_no_key : how->no_key);
    if (!json_select(q, NULL))
        return false;
    if (q->legacy)
        return q->matches.count == 0 ? reply_absent(q, how->legacy_no_match) : reply_match(q, how, 0);
    reply_array(&q->x->r, q->matches.count);
    for (uint32_t i = 0; i < q->matches.count; i++)
        if (!reply_match(q, how, i))
            return false;
    return true;
}

static bool run_query(struct json_request *q, const struct query *how)
{
    return json_open_key(q, 1) && json_parse_path(q, 2) && reply_matches(q, how);
}

static bool reply_length(struct json_request *q, const struct doc_value *v)
{
    return json_reply_int(q, v->len);
}

static bool string_length(struct json_request *q)
{
    return run_query(q, &(struct query){reply_length, DOC_STRING, .no_key = JSON_NO_KEY,
                                        .legacy_no_match = JSON_NO_PATH,
                                        .legacy_wrong_type = JSON_EXPECTED("string")});
}
JSON_HANDLER(cmd_json_strlen, string_length)

static bool array_length(struct json_request *q)
{
    return run_query(q, &(struct query){reply_length, DOC_ARRAY, .no_key = JSON_NO_KEY,
                                        .legacy_no_match = JSON_NO_PATH,
                                        .legacy_wrong_type = JSON_NO_PATH " or not an array"});
}
JSON_HANDLER(cmd_json_arrlen, array_length)

static bool object_length(struct json_request *q)
{
    return run_query(q, &(struct query){reply_length, DOC_OBJECT, .no_key = JSON_NO_PATH " or not an object",
                                        .legacy_wrong_type = JSON_EXPECTED("object")});
}
JSON_HANDLER(cmd_json_objlen, object_length)

static bool reply_names(struct json_request *q, const struct doc_value *v)
{
    q->matches.steps += v->len;
    if (!json_within_steps(q))
        return false;
    reply_array(&q->x->r, v->len);
    for (uint32_t i = 0; i < v->len; i++)
        reply_bulk(&q->x->r, doc_name(v, i));
    return true;
}

static bool object_names(struct json_request *q)
{
    return run_query(q, &(struct query){reply_names, DOC_OBJECT, .no_key = JSON_NO_KEY,
                                        .legacy_wrong_type = JSON_NO_PATH " or not an object"});
}
JSON_HANDLER(cmd_json_objkeys, object_names)

static bool reply_type(struct json_request *q, const struct doc_value *v)
{
    static const char *const names[] = {
        [DOC_NULL] = "null",     [DOC_BOOL] = "boolean",  [DOC_INT] = "integer", [DOC_UINT] = "integer",
        [DOC_DOUBLE] = "number", [DOC_STRING] = "string", [DOC_ARRAY] = "array", [DOC_OBJECT] = "object"};

    reply_bulk_str(&q->x->r, names[v->type]);
    return true;
}

static bool type(struct json_request *q)
{
    if (q->x->r.proto == 3)
        reply_array(&q->x->r, 1);
    return run_query(q, &(struct query){.reply = reply_type});
}
JSON_HANDLER(cmd_json_type, type)

static bool reply_nested(struct json_request *q, const struct doc_value *v)
{
    struct reply *r = &q->x->r;

    if (doc_is_container(v)) {
        reply_array(r, 1 + doc_item_count(v));
        reply_simple(r, v->type == DOC_ARRAY ? "[" : "{");
    } else if (v->type == DOC_BOOL) {
        reply_simple(r, v->integer != 0 ? "true" : "false");
    } else {
        json_reply_scalar(r, v);
    }
    for (size_t i = 0; i < doc_item_count(v); i++)
        if (!reply_nested(q, &v->items[i]))
            return false;
    return json_reply_fits(q);
}

static bool resp(struct json_request *q)
{
    return run_query(q, &(struct query){reply_nested, .legacy_no_match = JSON_NO_PATH});
}
JSON_HANDLER(cmd_json_resp, resp)

/* The stop is exclusive, and 0 means the end. */
static bool reply_index(struct json_request *q, const struct doc_value *v)
{
    int64_t len = v->len, start = q->start < 0 ? len + q->start : MIN_OF(q->start, len - 1);
    int64_t stop = q->stop <= 0 ? len + q->stop : MIN_OF(q->stop, len);

    for (int64_t i = MAX_OF(start, (int64_t)0); i < stop; i++) {
        if (doc_equal(&v->items[i], &q->argument, &q->matches.steps))
            return json_reply_int(q, i);
        if (!json_within_steps(q))
            return false;
    }
    return json_reply_int(q, -1);
}

static bool array_index(struct json_request *q)
{
    static const struct query how = {reply_index,  DOC_ARRAY,    JSON_NO_PATH,
                                     JSON_NO_PATH, JSON_NO_PATH, JSON_EXPECTED("array")};

    if (q->x->argc > 6)
        return json_fail_arity(q);
    return json_parse_index(q, 4, &q->start) && json_parse_index(q, 5, &q->stop) &&
           json_parse_value(q, 3, &q->argument) && run_query(q, &how);
}
JSON_HANDLER(cmd_json_arrindex, array_index)

static bool reply_memory(struct json_request *q, const struct doc_value *v)
{
    uint64_t bytes = sizeof(*v) + doc_bytes(v);

    q->matches.steps += bytes / (2 * sizeof(*v));
    return json_reply_int(q, (int64_t)bytes);
}

static bool memory(struct json_request *q)
{
    if (!json_open_key(q, 2) || !json_parse_path(q, 3))
        return false;
    if (q->document != NULL)
        return reply_matches(q, &(struct query){reply_memory, .legacy_no_match = JSON_NO_PATH});
    if (q->legacy)
        return json_reply_int(q, 0);
    reply_array(&q->x->r, 0);
    return true;
}
JSON_HANDLER(cmd_json_debug_memory, memory)
