/* XPENDING, XCLAIM and XAUTOCLAIM: list and claim delivered but unacknowledged entries
 * (https://redis.io/commands/xpending). */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/streams/stream_args_replies.h"
#include "protocols/resp/streams/topic_key.h"

/* ---- XPENDING ---- */

struct query {
    struct kv_stream_id from, to;
    int64_t count, idle_ms;
    struct slice consumer; /* NULL data: all */
};

/* [IDLE ms] start end count [consumer] from argv[3] on; false: an error was written. */
static bool parse_query(struct exec *x, struct query *q)
{
    uint32_t i = 3;

    if (exec_arg_is(x, i, "idle")) {
        if (!exec_arg_int(x, 4, &q->idle_ms))
            return false;
        if (x->argc < 8) {
            exec_syntax_error(x);
            return false;
        }
        i += 2;
    }
    if (!exec_arg_int(x, i + 2, &q->count) || !stream_arg_bound(x, i, false, &q->from) ||
        !stream_arg_bound(x, i + 1, true, &q->to))
        return false;
    if (i + 3 < x->argc)
        q->consumer = x->argv[i + 3];
    return true;
}

struct output {
    struct reply *r;
    const struct query *q;
    int64_t now_ms;
    int64_t n;
};

static bool put_pending(const struct kv_pending_info *p, void *arg)
{
    struct output *a = arg;
    int64_t idle = kv_ms_since(p->delivered_ms, a->now_ms);

    if (a->q->idle_ms != 0 && idle < a->q->idle_ms)
        return true;
    reply_array(a->r, 4);
    reply_stream_id(a->r, p->id);
    reply_bulk(a->r, p->consumer);
    reply_int(a->r, MAX_OF(idle, 0));
    reply_int(a->r, (int64_t)p->deliveries);
    return ++a->n < a->q->count;
}

static void put_consumer(const struct kv_consumer_info *c, void *arg)
{
    struct output *a = arg;

    if (c->pending == 0)
        return;
    reply_array(a->r, 2);
    reply_bulk(a->r, c->name);
    reply_bulk_int(a->r, (int64_t)c->pending);
    a->n++;
}

static void summary(struct exec *x, struct kv_ctx *kv, const struct kv_group_info *g)
{
    struct output a = {.r = &x->r};
    size_t at;

    reply_array(&x->r, 4);
    reply_int(&x->r, (int64_t)g->pending);
    if (g->pending == 0) {
        reply_null(&x->r);
        reply_null(&x->r);
        reply_null_array(&x->r);
        return;
    }
    reply_stream_id(&x->r, g->first_pending);
    reply_stream_id(&x->r, g->last_pending);
    at = reply_deferred_begin(&x->r);
    kv_consumer_each(kv, x->argv[1], x->argv[2], put_consumer, &a);
    reply_deferred_array(&x->r, at, (size_t)a.n);
}

void cmd_xpending(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct query q = {.count = 0};
    struct output a = {.r = &x->r, .q = &q, .now_ms = kv->now_ms};
    struct kv_group_info g;
    size_t at;
    int err;

    if (x->argc != 3 && (x->argc < 6 || x->argc > 9)) {
        exec_syntax_error(x);
        return;
    }
    if (x->argc != 3 && !parse_query(x, &q))
        return;
    err = kv_group_info(kv, x->argv[1], x->argv[2], &g);
    if (err == 0 && q.count > 0 &&
        slow_command_defers_elements(x, x->argv[1], MIN_OF((uint64_t)q.count, g.pending)))
        return;
    if (err == ERR_NOT_FOUND) {
        reply_no_group(&x->r, x->argv[1], x->argv[2], "");
    } else if (err != 0) {
        reply_err(&x->r, err);
    } else if (x->argc == 3) {
        summary(x, kv, &g);
    } else {
        at = reply_deferred_begin(&x->r);
        if (q.count > 0)
            kv_pending_each(kv, x->argv[1], x->argv[2], q.consumer, q.from, q.to, put_pending, &a);
        reply_deferred_array(&x->r, at, (size_t)a.n);
    }
}

/* ---- XCLAIM ---- */

/* False: an error was written. */
static bool has_group(struct exec *x, struct kv_ctx *kv)
{
    int err = kv_group_find(kv, x->argv[1], x->argv[2]);

    if (err == ERR_NOT_FOUND)
        reply_no_group(&x->r, x->argv[1], x->argv[2], "");
    else if (err != 0)
        reply_err(&x->r, err);
    return err == 0;
}

static bool parse_idle(struct exec *x, uint32_t i, const char *words, int64_t *ret)
{
    if (slice_to_i64(x->argv[i], ret))
        return true;
    reply_errorf(&x->r, "ERR Invalid %s", words);
    return false;
}

/* From argv[i] on; false: an error was written. */
static bool parse_claim(struct exec *x, uint32_t i, int64_t now_ms, struct kv_claim *c)
{
    c->delivered_ms = -1;
    for (; i < x->argc; i++) {
        bool more = i + 1 < x->argc;

        if (exec_arg_is(x, i, "force")) {
            c->force = true;
        } else if (exec_arg_is(x, i, "justid")) {
            c->just_ids = true;
        } else if (more && exec_arg_is(x, i, "idle")) {
            if (!parse_idle(x, ++i, "IDLE option argument for XCLAIM", &c->delivered_ms))
                return false;
            c->delivered_ms = (int64_t)((uint64_t)now_ms - (uint64_t)c->delivered_ms);
        } else if (more && exec_arg_is(x, i, "time")) {
            if (!parse_idle(x, ++i, "TIME option argument for XCLAIM", &c->delivered_ms))
                return false;
        } else if (more && exec_arg_is(x, i, "retrycount")) {
            if (!parse_idle(x, ++i, "RETRYCOUNT option argument for XCLAIM", &c->deliveries))
                return false;
        } else if (more && exec_arg_is(x, i, "lastid")) {
            if (!stream_arg_id(x, ++i, &c->last_id))
                return false;
        } else {
            reply_errorf(&x->r, "ERR Unrecognized XCLAIM option '%.*s'",
                         (int)MIN_OF(x->argv[i].len, (size_t)128), (const char *)x->argv[i].data);
            return false;
        }
    }
    /* Clients compute these times, so replace an impossible one with now. */
    if (c->delivered_ms < 0 || c->delivered_ms > now_ms)
        c->delivered_ms = now_ms;
    return true;
}

/* Reserves memory for a reply of up to n entries before they change owner. Returns false after writing an
 * error. */
static bool may_claim(struct exec *x, struct kv_ctx *kv, uint64_t n, bool just_ids)
{
    enum { COPIES = 3 }; /* the reply, its reallocation, and XAUTOCLAIM's staging buffer */
    struct kv_stream_info info;

    return just_ids || kv_stream_info(kv, x->argv[1], &info) != 0 ||
           exec_may_take(&x->r, kv, x->argv[1], MIN_OF(n, info.length), info.length, COPIES);
}

void cmd_xclaim(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_claim c = {.group = x->argv[2], .consumer = x->argv[3], .deliveries = -1};
    struct kv_stream_id *ids;
    uint32_t options = 5;
    uint64_t n = 0;
    bool made;
    size_t at;
    int err;

    if (!has_group(x, kv) || !parse_idle(x, 4, "min-idle-time argument for XCLAIM", &c.idle_ms))
        return;
    c.idle_ms = MAX_OF(c.idle_ms, 0);
    ids = mem_alloc(sizeof(ids[0]) * (x->argc - 5));
    while (options < x->argc && stream_id_parse(x->argv[options], 0, &ids[options - 5]))
        options++;
    if (parse_claim(x, options, kv->now_ms, &c) && may_claim(x, kv, options - 5, c.just_ids) &&
        (!topic_key_used(x) || topic_key_for_claim(x, x->argv[1], ids, options - 5))) {
        at = reply_deferred_begin(&x->r);
        err = kv_stream_claim(kv, x->argv[1], &c, ids, options - 5,
                              c.just_ids ? reply_stream_entry_id : reply_stream_entry, &x->r, &n, &made);
        if (err != 0) {
            reply_err(&x->r, err);
        } else {
            reply_deferred_array(&x->r, at, n);
            stream_notify_consumer(x->w->front, kv, x->argv[1], made);
        }
    }
    mem_free(ids);
}

/* ---- XAUTOCLAIM ---- */

struct claimed {
    struct reply *r;
    bool just_ids;
    struct buf gone; /* encoded ids of deleted entries */
    uint64_t gone_n;
};

static void put_claimed(struct kv_stream_entry *e, void *arg)
{
    const struct claimed *c = arg;

    (c->just_ids ? reply_stream_entry_id : reply_stream_entry)(e, c->r);
}

static void put_deleted(struct kv_stream_id id, void *arg)
{
    struct claimed *c = arg;

    reply_stream_id(&(struct reply){.out = &c->gone, .proto = c->r->proto}, id);
    c->gone_n++;
}

void cmd_xautoclaim(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_claim c = {
        .group = x->argv[2], .consumer = x->argv[3], .deliveries = -1, .delivered_ms = kv->now_ms};
    struct claimed out = {.r = &x->r};
    struct kv_stream_id from;
    struct kv_group_info group;
    struct buf entries = {0}, *output = x->r.out;
    int64_t count = 100;
    uint64_t n;
    bool made;
    int err;

    if (!parse_idle(x, 4, "min-idle-time argument for XAUTOCLAIM", &c.idle_ms) ||
        !stream_arg_bound(x, 5, false, &from))
        return;
    c.idle_ms = MAX_OF(c.idle_ms, 0);
    for (uint32_t i = 6; i < x->argc; i++) {
        if (i + 1 < x->argc && exec_arg_is(x, i, "count")) {
            if (!slice_to_i64(x->argv[++i], &count) || count < 1 || count > INT64_MAX / 16) {
                reply_error(&x->r, "ERR COUNT must be > 0");
                return;
            }
        } else if (exec_arg_is(x, i, "justid")) {
            c.just_ids = true;
        } else {
            exec_syntax_error(x);
            return;
        }
    }
    if (!has_group(x, kv) || kv_group_info(kv, x->argv[1], c.group, &group) != 0 ||
        slow_command_defers_elements(x, x->argv[1], MIN_OF((uint64_t)count, group.pending)) ||
        !may_claim(x, kv, MIN_OF((uint64_t)count, group.pending), c.just_ids))
        return;
    if (topic_key_used(x) && !topic_key_for_claim_any(x, x->argv[1], &c, from, (uint64_t)count))
        return;
    out.just_ids = c.just_ids;
    x->r.out = &entries; /* the next cursor precedes the entries */
    err = kv_stream_autoclaim(kv, x->argv[1], &c, &from, (uint64_t)count, put_claimed, put_deleted, &out, &n,
                              &made);
    x->r.out = output;
    if (err != 0) {
        reply_err(&x->r, err);
    } else {
        reply_array(&x->r, 3);
        reply_stream_id(&x->r, from);
        reply_array(&x->r, n);
        buf_put_slice(output, buf_slice(&entries));
        reply_array(&x->r, out.gone_n);
        buf_put_slice(output, buf_slice(&out.gone));
        stream_notify_consumer(x->w->front, kv, x->argv[1], made);
    }
    buf_fini(&entries);
    buf_fini(&out.gone);
}
