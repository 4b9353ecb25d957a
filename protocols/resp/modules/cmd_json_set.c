/* The JSON commands that set or delete values of any type. */
#include <stdlib.h>

#include "base/mem.h"
#include "protocols/resp/modules/json_request.h"
#include "protocols/resp/replication/propagate.h"

/* ---- JSON.SET and JSON.MERGE ---- */

enum condition { ALWAYS, IF_MISSING, IF_PRESENT };

/* NULL unless every segment is a single name or index. */
static const struct path_node *last_static_segment(const struct path_node *segment)
{
    for (; (segment->kind == PATH_NAMES || segment->kind == PATH_INDEXES) && segment->value.len == 1;
         segment = segment->next)
        if (segment->next == NULL)
            return segment;
    return NULL;
}

static bool plan_new_member(struct json_request *q)
{
    const struct path_node *last = last_static_segment(q->path);

    if (last == NULL)
        return json_fail(q, "ERR wrong static path");
    if (q->matches.count != 0)
        return true;
    if (last->kind == PATH_INDEXES)
        return json_fail(q, "ERR array index out of range");
    if (!json_select(q, last))
        return false;
    if (q->matches.count == 0 || doc_match(&q->matches, 0)->value->type != DOC_OBJECT)
        return true;
    return json_plan_edit(q, DOC_PUT, doc_match(&q->matches, 0), &last->value.items[0], &q->argument);
}

static bool plan_root(struct json_request *q)
{
    int64_t old_bytes = q->document == NULL ? 0 : (int64_t)q->document->bytes;

    q->change =
        (struct json_change){true, q->argument, .growth = (int64_t)doc_bytes(&q->argument) - old_bytes};
    q->argument = (struct doc_value){0};
    return true;
}

/* For the path at argv[at] and the value after it. Plans nothing if the condition fails or the parent is missing. */
static bool plan_set(struct json_request *q, uint32_t at, enum doc_operation operation,
                     enum condition condition)
{
    doc_fini(&q->argument);
    if (!json_parse_value(q, at + 1, &q->argument) || !json_parse_path(q, at))
        return false;
    if (q->document == NULL)
        return condition == IF_PRESENT ||
               (q->path == NULL ? plan_root(q) : json_fail(q, "ERR new objects must be created at the root"));
    if (q->path == NULL && operation == DOC_PUT)
        return condition == IF_MISSING || plan_root(q);
    if (!json_select(q, NULL))
        return false;
    if (condition == IF_MISSING || (condition == ALWAYS && q->matches.count == 0))
        return plan_new_member(q);
    q->propagates_document = doc_matches_order_for_edit(&q->matches, operation == DOC_PUT);
    if (q->matches.count * doc_bytes(&q->argument) > DOC_BYTES_MAX)
        return json_fail(q, JSON_TOO_LARGE);
    for (uint32_t i = 0; i < q->matches.count; i++)
        if (!json_plan_edit(q, operation, doc_match(&q->matches, i), NULL, &q->argument))
            return false;
    return true;
}

static bool set_or_merge(struct json_request *q)
{
    struct exec *x = q->x;
    enum doc_operation operation = x->cmd->id == COMMAND_JSON_SET ? DOC_PUT : DOC_MERGE;
    enum condition condition = ALWAYS;

    for (uint32_t i = 4; i < x->argc; i++) {
        if (operation == DOC_PUT && condition == ALWAYS &&
            (exec_arg_is(x, i, "nx") || exec_arg_is(x, i, "xx")))
            condition = exec_arg_is(x, i, "nx") ? IF_MISSING : IF_PRESENT;
        else if (!exec_arg_is(x, i, "format") || ++i == x->argc)
            return json_fail(q, "ERR syntax error");
        else if (!slice_eq(x->argv[i], SLICE_LIT("JSON")) && !slice_eq(x->argv[i], SLICE_LIT("STRING")))
            return json_fail(q, "ERR wrong format");
    }
    if (!json_open_key(q, 1) || !plan_set(q, 2, operation, condition))
        return false;
    if (!q->change.sets_root && q->change.edits.len == 0)
        return json_reply_null(q);
    reply_ok(&x->r);
    return json_commit(q);
}
JSON_HANDLER(cmd_json_set, set_or_merge)
JSON_HANDLER(cmd_json_merge, set_or_merge)

/* ---- JSON.MSET ---- */

struct assignment {
    const struct slice *argv; /* key, path, value */
    struct json_change change;
};

static int by_position(const void *left, const void *right)
{
    const struct assignment *a = left, *b = right;

    return (a->argv > b->argv) - (a->argv < b->argv);
}

static int by_key(const void *left, const void *right)
{
    const struct assignment *a = left, *b = right;
    int order = slice_cmp(a->argv[0], b->argv[0]);

    return order != 0 ? order : by_position(a, b);
}

/* The key's next assignment must see this change but can still fail, so the change is applied to a copy. */
static bool apply_to_copy(struct json_request *q, struct kv_json *copy)
{
    if (q->change.sets_root || q->document != copy) {
        const struct doc_value *root = q->change.sets_root ? &q->change.root : &q->document->root;

        copy->bytes = doc_bytes(root);
        if (!exec_claim(q->x, copy->bytes))
            return false;
        doc_fini(&copy->root);
        copy->root = doc_clone(root);
        q->document = copy;
    }
    CHECK(doc_apply_edits(&copy->root, buf_slice(&q->change.edits), &copy->bytes, &(uint64_t){0}) == 0);
    return true;
}

static bool plan_assignments(struct json_request *q, struct assignment *all, uint32_t n)
{
    struct kv_json copy = {0};
    bool ok = true, same_key = false;

    qsort(all, n, sizeof(all[0]), by_key);
    for (uint32_t i = 0; i < n && ok; i++) {
        uint32_t at = (uint32_t)(all[i].argv - q->x->argv);

        ok = (same_key || json_open_key(q, at)) && plan_set(q, at + 1, DOC_PUT, ALWAYS) &&
             json_check_change(q);
        same_key = i + 1 < n && slice_eq(all[i + 1].argv[0], q->key);
        ok = ok && (!same_key || apply_to_copy(q, &copy));
        all[i].change = q->change;
        q->change = (struct json_change){0};
    }
    qsort(all, n, sizeof(all[0]), by_position);
    q->document = NULL;
    doc_fini(&copy.root);
    return ok;
}

/* Redis versions differ on a repeated key, so a replica gets single assignments. */
static void apply_assignment(struct exec *x, struct assignment *a)
{
    const struct slice argv[] = {SLICE_LIT("JSON.SET"), a->argv[0], a->argv[1], a->argv[2]};
    struct kv_ctx *kv = exec_kv(x, a->argv[0]);

    if (json_apply_change(x, a->argv[0], &a->change) && propagate_wanted(kv))
        propagate_as(kv, NULL, argv, ARRAY_LEN(argv));
}

static bool mset(struct json_request *q)
{
    uint32_t n = q->x->argc / 3;
    struct assignment *all;
    bool ok;

    if (q->x->argc % 3 != 1)
        return json_fail_arity(q);
    if (!exec_claim(q->x, n * sizeof(all[0])))
        return false;
    all = mem_calloc(n, sizeof(all[0]));
    for (uint32_t i = 0; i < n; i++)
        all[i].argv = &q->x->argv[1 + 3 * i];
    ok = plan_assignments(q, all, n);
    for (uint32_t i = 0; i < n; i++) {
        if (ok)
            apply_assignment(q->x, &all[i]);
        json_change_fini(&all[i].change);
    }
    mem_free(all);
    if (ok)
        reply_ok(&q->x->r);
    return ok;
}
JSON_HANDLER(cmd_json_mset, mset)

/* ---- JSON.DEL and JSON.CLEAR ---- */

static const struct doc_location *parent_of(const struct doc_matches *m, uint32_t i)
{
    return &m->locations[doc_match(m, i)->parent];
}

/* One edit removes all matches in the array of match *i, so that its elements move only once. */
static bool plan_removal_from_array(struct json_request *q, uint32_t *i)
{
    const struct doc_matches *m = &q->matches;
    const struct doc_location *array = parent_of(m, *i);
    struct doc_value runs = {.type = DOC_ARRAY};
    uint64_t end = UINT64_MAX;
    bool ok;

    for (; *i < m->count && parent_of(m, *i)->value == array->value; ++*i) {
        uint64_t index = (uint64_t)(doc_match(m, *i)->value - array->value->items);

        if (index != end) {
            *doc_array_push(&runs) = doc_unsigned(index);
            *doc_array_push(&runs) = doc_unsigned(0);
        }
        runs.items[runs.len - 1].large++;
        end = index + 1;
    }
    ok = json_plan_edit(q, DOC_REMOVE, array, NULL, &runs);
    doc_fini(&runs);
    return ok;
}

/* As in Redis, the key also goes with the last child of the root. */
static bool deletes_key(const struct json_request *q)
{
    const struct doc_matches *m = &q->matches;

    return q->path == NULL ||
           (m->count != 0 && m->count == q->document->root.len && doc_match(m, 0)->depth == 1);
}

static bool del(struct json_request *q)
{
    struct doc_matches *m = &q->matches;
    struct kv_ctx *kv = exec_kv(q->x, q->x->argv[1]);
    bool ok = true;

    if (!json_open_key(q, 1) || !json_parse_path(q, 2))
        return false;
    if (q->document == NULL)
        return json_reply_int(q, 0);
    if (!json_select(q, NULL))
        return false;
    q->propagates_document = doc_matches_order_for_edit(m, true);
    reply_int(&q->x->r, m->count);
    if (deletes_key(q)) {
        kv_key_del(kv, q->key);
        json_notify(q->x, q->key);
        if (propagate_wanted(kv))
            propagate_deleted(q->x->w->front, kv, q->key);
        return true;
    }
    for (uint32_t i = 0; i < m->count && ok;) {
        if (parent_of(m, i)->value->type == DOC_ARRAY)
            ok = plan_removal_from_array(q, &i);
        else
            ok = json_plan_edit(q, DOC_DELETE, doc_match(m, i++), NULL, &(struct doc_value){0});
    }
    return ok && json_commit(q);
}
JSON_HANDLER(cmd_json_del, del)

static bool clear(struct json_request *q)
{
    int64_t cleared = 0;

    if (q->x->argc > 3)
        return json_fail_arity(q);
    if (!json_open_key(q, 1) || !json_parse_path(q, 2) || !json_select(q, NULL))
        return false;
    q->propagates_document = doc_matches_order_for_edit(&q->matches, true);
    for (uint32_t i = 0; i < q->matches.count; i++) {
        const struct doc_value *v = doc_match(&q->matches, i)->value;
        struct doc_value empty = {.type = doc_is_number(v) ? DOC_INT : v->type};

        if (doc_is_number(v) ? doc_real(v) == 0 : doc_item_count(v) == 0)
            continue;
        if (!json_plan_edit(q, DOC_PUT, doc_match(&q->matches, i), NULL, &empty))
            return false;
        cleared++;
    }
    return json_reply_int(q, cleared) && json_commit(q);
}
JSON_HANDLER(cmd_json_clear, clear)
