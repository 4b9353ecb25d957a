/* XINFO STREAM, GROUPS and CONSUMERS: https://redis.io/commands/?group=stream&name=xinfo */
#include "base/err.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/streams/stream_args_replies.h"
#include "protocols/resp/streams/topic_key.h"

struct full {
    struct exec *x;
    struct kv_ctx *kv;
    uint64_t count;     /* limit on pending entries per group or consumer */
    struct slice group; /* the group being listed */
    uint64_t n;
    bool of_consumer;
};

static void put_int(struct reply *r, const char *name, int64_t v)
{
    reply_bulk_str(r, name);
    reply_int(r, v);
}

static void put_id(struct reply *r, const char *name, struct kv_stream_id id)
{
    reply_bulk_str(r, name);
    reply_stream_id(r, id);
}

static void put_known(struct reply *r, const char *name, int64_t v, int64_t unknown)
{
    reply_bulk_str(r, name);
    if (v == unknown)
        reply_null(r);
    else
        reply_int(r, v);
}

/* True: it is a stream; else the error was written. */
static bool is_stream(struct exec *x, struct kv_ctx *kv, struct kv_stream_info *ret)
{
    int err = kv_stream_info(kv, x->argv[2], ret);

    if (err != 0)
        reply_err(&x->r, err);
    return err == 0;
}

/* ---- XINFO STREAM ---- */

static void put_edge(struct exec *x, struct kv_ctx *kv, const char *name, bool last)
{
    uint64_t n;

    reply_bulk_str(&x->r, name);
    kv_stream_range(kv, x->argv[2], KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, 1, last, reply_stream_entry, &x->r,
                    &n);
    if (n == 0)
        reply_null(&x->r);
}

static bool put_pending(const struct kv_pending_info *p, void *arg)
{
    struct full *f = arg;
    struct reply *r = &f->x->r;

    reply_array(r, f->of_consumer ? 3 : 4);
    reply_stream_id(r, p->id);
    if (!f->of_consumer)
        reply_bulk(r, p->consumer);
    reply_int(r, p->delivered_ms);
    reply_int(r, (int64_t)p->deliveries);
    return ++f->n != f->count;
}

static void put_pendings(const struct full *f, struct slice group, struct slice consumer)
{
    struct full some = {f->x, f->kv, f->count, group, 0, consumer.data != NULL};
    size_t at;

    reply_bulk_str(&f->x->r, "pending");
    at = reply_deferred_begin(&f->x->r);
    kv_pending_each(f->kv, f->x->argv[2], group, consumer, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, put_pending,
                    &some);
    reply_deferred_array(&f->x->r, at, some.n);
}

static void put_consumer_full(const struct kv_consumer_info *c, void *arg)
{
    const struct full *f = arg;
    struct reply *r = &f->x->r;

    reply_map(r, 5);
    reply_bulk_str(r, "name");
    reply_bulk(r, c->name);
    put_int(r, "seen-time", c->seen_ms);
    put_int(r, "active-time", c->active_ms);
    put_int(r, "pel-count", (int64_t)c->pending);
    put_pendings(f, f->group, c->name);
}

static void put_group_full(const struct kv_group_info *g, void *arg)
{
    struct full *f = arg;
    struct reply *r = &f->x->r;

    reply_map(r, 7);
    reply_bulk_str(r, "name");
    reply_bulk(r, g->name);
    put_id(r, "last-delivered-id", g->last_id);
    put_known(r, "entries-read", g->entries_read, KV_ENTRIES_UNKNOWN);
    put_known(r, "lag", g->lag, KV_LAG_UNKNOWN);
    put_int(r, "pel-count", (int64_t)g->pending);
    put_pendings(f, g->name, SLICE_NONE);
    reply_bulk_str(r, "consumers");
    reply_array(r, g->consumers);
    f->group = g->name;
    kv_consumer_each(f->kv, f->x->argv[2], g->name, put_consumer_full, f);
}

/* Nothing, FULL or FULL COUNT n from argv[3] on; false: an error was written. */
static bool parse_full(struct exec *x, int64_t *ret_count)
{
    if (x->argc == 3)
        return true;
    if ((x->argc != 4 && x->argc != 6) || !exec_arg_is(x, 3, "full") ||
        (x->argc == 6 && !exec_arg_is(x, 4, "count"))) {
        reply_errorf(&x->r, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try XINFO HELP.",
                     (int)MIN_OF(x->argv[1].len, (size_t)128), (const char *)x->argv[1].data);
        return false;
    }
    if (x->argc == 6 && !exec_arg_int(x, 5, ret_count))
        return false;
    if (*ret_count < 0)
        *ret_count = 10;
    return true;
}

void cmd_xinfo_stream(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    struct full f = {.x = x, .kv = kv};
    struct reply *r = &x->r;
    struct kv_stream_info i;
    int64_t count = 10;
    uint64_t n;
    size_t at;

    if (!is_stream(x, kv, &i) || !parse_full(x, &count))
        return;
    f.count = count != 0 ? (uint64_t)count : UINT64_MAX;
    if (slow_command_defers_elements(x, x->argv[2],
                                     MIN_OF(f.count, i.length) * (1 + i.groups) * (x->argc != 3)))
        return;
    if (topic_key_used(x) && !(x->argc == 3 ? topic_key_for_ends(x, x->argv[2])
                                            : topic_key_for_range(x, x->argv[2], KV_STREAM_ID_MIN,
                                                                  KV_STREAM_ID_MAX, f.count, false)))
        return;
    if (topic_key_used(x))
        i.last_id = topic_key_last_generated(x, x->argv[2], i.last_id);
    reply_map(r, x->argc == 3 ? 10 : 9);
    put_int(r, "length", (int64_t)i.length);
    put_int(r, "radix-tree-keys", (int64_t)i.nodes);
    put_int(r, "radix-tree-nodes", (int64_t)i.nodes + 1);
    put_id(r, "last-generated-id", i.last_id);
    put_id(r, "max-deleted-entry-id", i.max_deleted);
    put_int(r, "entries-added", (int64_t)i.entries_added);
    put_id(r, "recorded-first-entry-id", i.first);
    if (x->argc == 3) {
        put_int(r, "groups", (int64_t)i.groups);
        put_edge(x, kv, "first-entry", false);
        put_edge(x, kv, "last-entry", true);
        return;
    }
    reply_bulk_str(r, "entries");
    at = reply_deferred_begin(r);
    kv_stream_range(kv, x->argv[2], KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, f.count, false, reply_stream_entry, r,
                    &n);
    reply_deferred_array(r, at, n);
    reply_bulk_str(r, "groups");
    reply_array(r, i.groups);
    kv_group_each(kv, x->argv[2], put_group_full, &f);
}

/* ---- XINFO GROUPS, CONSUMERS ---- */

static void put_group(const struct kv_group_info *g, void *arg)
{
    struct reply *r = arg;

    reply_map(r, 6);
    reply_bulk_str(r, "name");
    reply_bulk(r, g->name);
    put_int(r, "consumers", (int64_t)g->consumers);
    put_int(r, "pending", (int64_t)g->pending);
    put_id(r, "last-delivered-id", g->last_id);
    put_known(r, "entries-read", g->entries_read, KV_ENTRIES_UNKNOWN);
    put_known(r, "lag", g->lag, KV_LAG_UNKNOWN);
}

void cmd_xinfo_groups(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    struct kv_stream_info i;

    if (!is_stream(x, kv, &i))
        return;
    reply_array(&x->r, i.groups);
    kv_group_each(kv, x->argv[2], put_group, &x->r);
}

static void put_consumer(const struct kv_consumer_info *c, void *arg)
{
    const struct full *f = arg;
    struct reply *r = &f->x->r;
    int64_t now = f->kv->now_ms;

    reply_map(r, 4);
    reply_bulk_str(r, "name");
    reply_bulk(r, c->name);
    put_int(r, "pending", (int64_t)c->pending);
    put_int(r, "idle", MAX_OF(kv_ms_since(c->seen_ms, now), 0));
    put_int(r, "inactive", c->active_ms == -1 ? -1 : kv_ms_since(c->active_ms, now));
}

void cmd_xinfo_consumers(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    struct full f = {.x = x, .kv = kv};
    struct kv_stream_info i;
    struct kv_group_info g;

    if (!is_stream(x, kv, &i))
        return;
    if (kv_group_info(kv, x->argv[2], x->argv[3], &g) != 0) {
        reply_errorf(&x->r, "NOGROUP No such consumer group '%.*s' for key name '%.*s'",
                     (int)MIN_OF(x->argv[3].len, (size_t)128), (const char *)x->argv[3].data,
                     (int)MIN_OF(x->argv[2].len, (size_t)128), (const char *)x->argv[2].data);
        return;
    }
    reply_array(&x->r, g.consumers);
    kv_consumer_each(kv, x->argv[2], x->argv[3], put_consumer, &f);
}
