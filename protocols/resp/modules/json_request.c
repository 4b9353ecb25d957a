#include "protocols/resp/modules/json_request.h"

#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/slow_command.h"

#define REPLY_TOO_LARGE "ERR the reply is larger than 512 MiB"
#define CHANGE_TOO_LARGE "ERR the command is larger than the limit for one write"
#define PATH_TOO_COSTLY "ERR the path is too expensive to evaluate"

enum { EFFECT_OVERHEAD = 128, TRIAL_STEPS_MAX = 200000, TRIAL_REPLY_BYTES_MAX = 512 << 10 };

void json_run(struct exec *x, bool (*command)(struct json_request *q))
{
    struct json_request q = {.x = x,
                             .reply_at = x->r.out->len,
                             .printer = {.out = &q.text, .meter = &q.output},
                             .input.max = DOC_BYTES_MAX,
                             .output.max = KV_SIZE_MAX,
                             .log.max = KV_SIZE_MAX};

    q.is_trial = x->cmd->first > 0 && slow_command_may_defer(x);
    if (q.is_trial) {
        q.matches.steps = DOC_PATH_STEPS_MAX - TRIAL_STEPS_MAX;
        q.output.max = TRIAL_REPLY_BYTES_MAX;
    }
    (void)command(&q);
    doc_path_free(q.path);
    doc_matches_fini(&q.matches);
    doc_fini(&q.argument);
    buf_fini(&q.text);
    json_change_fini(&q.change);
}

/* ---- errors ---- */

static struct reply *restart_reply(struct json_request *q)
{
    q->x->r.out->len = q->reply_at;
    return &q->x->r;
}

bool json_fail(struct json_request *q, const char *text)
{
    reply_error(restart_reply(q), text);
    return false;
}

bool json_fail_arity(struct json_request *q)
{
    reply_errorf(restart_reply(q), "ERR wrong number of arguments for '%s' command", q->x->cmd->fullname);
    return false;
}

/* Nothing has changed yet, so a trial can start over with the full limits. */
static bool fail_or_offload(struct json_request *q, const char *exceeded)
{
    if (!q->is_trial)
        return json_fail(q, exceeded);
    CHECK(slow_command_defers(q->x, SLOW_WORK));
    return false;
}

static bool check_limit(struct json_request *q, int err, const char *exceeded)
{
    return err == 0 || (err == ERR_NOMEM ? json_fail(q, reply_err_text(err)) : fail_or_offload(q, exceeded));
}

bool json_within_steps(struct json_request *q)
{
    return q->matches.steps + q->printer.values <= DOC_PATH_STEPS_MAX || fail_or_offload(q, PATH_TOO_COSTLY);
}

/* ---- arguments ---- */

bool json_open_key(struct json_request *q, uint32_t i)
{
    q->key = q->x->argv[i];
    return kv_json_get(exec_kv(q->x, q->key), q->key, &q->document) != ERR_WRONG_TYPE ||
           json_fail(q, "WRONGTYPE Existing key has wrong Redis type");
}

bool json_parse_path(struct json_request *q, uint32_t i)
{
    struct slice text = i < q->x->argc ? q->x->argv[i] : SLICE_LIT(".");
    struct doc_syntax_error why;

    doc_path_free(q->path);
    q->legacy = doc_path_is_legacy(text);
    if (doc_path_parse(text, &q->path, &why) == 0)
        return true;
    reply_errorf(restart_reply(q), "ERR Error occurred at position %zu of the path, %s", why.offset,
                 why.reason);
    return false;
}

bool json_parse_value(struct json_request *q, uint32_t i, struct doc_value *ret)
{
    struct slice text = q->x->argv[i];
    struct doc_syntax_error why;
    int err = doc_parse(text, &q->input, ret, &why);
    size_t line = 1, column = 0;

    if (err != ERR_SYNTAX)
        return check_limit(q, err, JSON_TOO_LARGE);
    for (size_t at = 0; at <= why.offset && at < text.len; at++) {
        line += text.data[at] == '\n';
        column = text.data[at] == '\n' ? 0 : column + 1;
    }
    reply_errorf(restart_reply(q), "ERR %s at line %zu column %zu", why.reason, line, column);
    return false;
}

bool json_parse_index(struct json_request *q, uint32_t i, int64_t *ret)
{
    return i >= q->x->argc || slice_to_i64(q->x->argv[i], ret) ||
           json_fail(q, "ERR Couldn't parse as integer");
}

bool json_parse_format(struct json_request *q, uint32_t i, const char *text_word)
{
    const char *const words[] = {
        [FORMAT_TEXT] = text_word, [FORMAT_EXPAND1] = "expand1", [FORMAT_EXPAND] = "expand"};

    if (q->x->r.proto != 3)
        return json_fail(q, "ERR FORMAT argument is not supported on RESP2");
    for (q->format = FORMAT_TEXT; q->format <= FORMAT_EXPAND; q->format++)
        if (exec_arg_is(q->x, i, words[q->format]))
            return true;
    return json_fail(q, "ERR wrong reply format");
}

bool json_select(struct json_request *q, const struct path_node *end)
{
    if (q->document == NULL)
        return json_fail(q, JSON_NO_KEY);
    return check_limit(q, doc_path_match(q->path, end, &q->document->root, &q->matches), PATH_TOO_COSTLY);
}

/* ---- replies ---- */

bool json_reply_null(struct json_request *q)
{
    reply_null(&q->x->r);
    return true;
}

bool json_reply_int(struct json_request *q, int64_t n)
{
    reply_int(&q->x->r, n);
    return true;
}

bool json_reply_fits(struct json_request *q)
{
    uint64_t written = q->x->r.out->len - q->reply_at, uncounted = written - MIN_OF(written, q->output.bytes);

    q->matches.steps++;
    return json_within_steps(q) &&
           check_limit(q, q->x->r.starved ? ERR_NOMEM : doc_meter_add(&q->output, uncounted),
                       REPLY_TOO_LARGE);
}

bool json_reply_printed(struct json_request *q)
{
    if (!json_within_steps(q) || !check_limit(q, q->printer.err, REPLY_TOO_LARGE))
        return false;
    reply_bulk(&q->x->r, buf_slice(&q->text));
    buf_clear(&q->text);
    return true;
}

void json_reply_scalar(struct reply *r, const struct doc_value *v)
{
    if (v->type == DOC_NULL)
        reply_null(r);
    else if (v->type == DOC_BOOL)
        reply_bool(r, v->integer != 0);
    else if (v->type == DOC_INT)
        reply_int(r, v->integer);
    else if (v->type == DOC_STRING)
        reply_bulk(r, doc_text(v));
    else
        reply_double(r, doc_real(v));
}

bool json_reply_value(struct json_request *q, const struct doc_value *v)
{
    if (q->format == FORMAT_TEXT || (q->format == FORMAT_EXPAND1 && v->type >= DOC_STRING)) {
        doc_print(&q->printer, v);
        return json_reply_printed(q);
    }
    if (doc_is_container(v))
        (v->type == DOC_ARRAY ? reply_array : reply_map)(&q->x->r, v->len);
    else
        json_reply_scalar(&q->x->r, v);
    for (size_t i = 0; i < doc_item_count(v); i++)
        if (!json_reply_value(q, &v->items[i]))
            return false;
    return json_reply_fits(q);
}

/* ---- writes ---- */

static int64_t growth_of(enum doc_operation operation, const struct doc_value *target,
                         const struct doc_value *last, const struct doc_value *argument)
{
    if (operation == DOC_DELETE || operation == DOC_REMOVE)
        return 0;
    if (operation == DOC_APPEND)
        return argument->len;
    if (operation != DOC_PUT)
        return (int64_t)doc_bytes(argument);
    if (last != NULL)
        return (int64_t)(doc_bytes(argument) + doc_bytes(last) + 2 * sizeof(*last));
    return (int64_t)doc_bytes(argument) - (int64_t)doc_bytes(target);
}

bool json_plan_edit(struct json_request *q, enum doc_operation operation, const struct doc_location *at,
                    const struct doc_value *last, const struct doc_value *argument)
{
    struct json_change *c = &q->change;
    size_t before = c->edits.len;

    if (at->depth + (operation == DOC_PUT && last != NULL) + doc_depth(argument) > DOC_DEPTH_MAX)
        return json_fail(q, "ERR recursion limit exceeded");
    c->growth += growth_of(operation, at->value, last, argument);
    if (c->growth > 0 && q->document->bytes + (uint64_t)c->growth > DOC_BYTES_MAX)
        return json_fail(q, JSON_TOO_LARGE);
    doc_edit_write(&c->edits, operation, &q->matches, at, last, argument);
    if (q->is_trial && c->edits.len >= SLOW_WORK)
        return fail_or_offload(q, CHANGE_TOO_LARGE);
    return check_limit(q, doc_meter_add(&q->log, c->edits.len - before), CHANGE_TOO_LARGE);
}

bool json_check_change(struct json_request *q)
{
    const struct json_change *c = &q->change;
    struct exec *x = q->x;

    if (!check_limit(q, doc_meter_add(&q->log, doc_bytes(&c->root) + 2 * q->key.len + EFFECT_OVERHEAD),
                     CHANGE_TOO_LARGE))
        return false;
    if (q->log.bytes > exec_room(x, q->key))
        return json_fail(q, CHANGE_TOO_LARGE);
    if (c->edits.len != 0 &&
        !exec_claim(x, c->edits.len + kv_json_copy_bytes(exec_kv(x, q->key), q->document)))
        return json_fail(q, reply_err_text(ERR_NOMEM));
    return c->growth <= 0 || exec_claim_length(x, 0, (uint64_t)c->growth) ||
           json_fail(q, reply_err_text(ERR_NOMEM));
}

void json_notify(struct exec *x, struct slice key)
{
    notify(x->w->front, exec_kv(x, key), NOTIFY_MODULE,
           x->cmd->id == COMMAND_JSON_FORGET ? "json.del" : x->cmd->name, key);
}

void json_change_fini(struct json_change *change)
{
    doc_fini(&change->root);
    buf_fini(&change->edits);
    *change = (struct json_change){0};
}

bool json_apply_change(struct exec *x, struct slice key, struct json_change *change)
{
    if (change->sets_root)
        kv_json_set_take(exec_kv(x, key), key, &change->root);
    else if (change->edits.len != 0)
        kv_json_edit(exec_kv(x, key), key, buf_slice(&change->edits));
    else
        return false;
    json_change_fini(change);
    json_notify(x, key);
    return true;
}

static void propagate_document(struct json_request *q, struct kv_ctx *kv)
{
    struct slice argv[] = {SLICE_LIT("JSON.SET"), q->key, SLICE_LIT("$"), SLICE_NONE};

    CHECK(kv_json_get(kv, q->key, &q->document) == 0);
    doc_put_text(&q->text, &q->document->root);
    argv[3] = buf_slice(&q->text);
    propagate_as(kv, NULL, argv, ARRAY_LEN(argv));
}

bool json_commit(struct json_request *q)
{
    struct kv_ctx *kv = exec_kv(q->x, q->key);

    if (!json_check_change(q))
        return false;
    if (json_apply_change(q->x, q->key, &q->change) && q->propagates_document && propagate_wanted(kv))
        propagate_document(q, kv);
    return true;
}
