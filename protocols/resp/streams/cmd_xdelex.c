/* XDELEX and XACKDEL, which delete stream entries and handle their pending references:
 * https://redis.io/commands/xdelex, https://redis.io/commands/xackdel */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/streams/stream_args_replies.h"

struct options {
    enum kv_refs refs;
    uint32_t first, n; /* the ids */
};

/* "IDS numids id …" at argv[i]; false: an error was written. */
static bool parse_ids(struct exec *x, uint32_t i, struct options *o)
{
    int64_t n;

    if (i + 1 >= x->argc) {
        exec_syntax_error(x);
        return false;
    }
    if (!slice_to_i64(x->argv[i + 1], &n) || n <= 0) {
        reply_error(&x->r, "ERR Number of IDs must be a positive integer");
        return false;
    }
    if (n > (int64_t)x->argc - i - 2) {
        reply_error(&x->r, "ERR The `numids` parameter must match the number of arguments");
        return false;
    }
    o->first = i + 2;
    o->n = (uint32_t)n;
    return true;
}

/* Parses KEEPREF, DELREF or ACKED, and IDS, in any order from argv[i]. */
static bool parse_options(struct exec *x, uint32_t i, struct options *o)
{
    bool has_refs = false;

    for (; i < x->argc; i++) {
        if (!has_refs && stream_refs_option(x, i, &o->refs)) {
            has_refs = true;
        } else if (o->n == 0 && exec_arg_is(x, i, "ids")) {
            if (!parse_ids(x, i, o))
                return false;
            i = o->first + o->n - 1;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    if (o->n == 0)
        exec_syntax_error(x);
    return o->n != 0;
}

/* `group` has NULL data for XDELEX. Options follow at argv[at]. */
static void release(struct exec *x, struct slice group, uint32_t at)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct options o = {.refs = KV_REFS_KEEP};
    struct kv_stream_id *ids = NULL;
    struct kv_stream_info info;
    uint64_t removed = 0;
    int8_t *results;
    int err = kv_stream_info(kv, x->argv[1], &info);

    if (err != 0 && err != ERR_NOT_FOUND) {
        reply_err(&x->r, err);
        return;
    }
    if (!parse_options(x, at, &o))
        return;
    if (err == 0 && group.data != NULL)
        err = kv_group_find(kv, x->argv[1], group);
    if (err == 0 && (ids = stream_arg_ids(x, o.first, o.first + o.n)) == NULL)
        return;
    results = mem_alloc(o.n);
    memset(results, KV_RELEASE_MISSING, o.n);
    if (err == 0)
        kv_stream_release(kv, x->argv[1], group, o.refs, ids, o.n, results, &removed);
    if (removed != 0)
        notify(x->w->front, kv, NOTIFY_STREAM, "xdel", x->argv[1]);
    reply_array(&x->r, o.n);
    for (uint32_t i = 0; i < o.n; i++)
        reply_int(&x->r, results[i]);
    mem_free(results);
    mem_free(ids);
}

void cmd_xackdel(struct exec *x)
{
    release(x, x->argv[2], 3);
}

void cmd_xdelex(struct exec *x)
{
    release(x, SLICE_NONE, 2);
}
