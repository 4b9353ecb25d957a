/* XREAD and XREADGROUP: https://redis.io/commands/xread, https://redis.io/commands/xreadgroup
 *
 * Blocked clients are served in arrival order (blocked.h), under the lock of the partition that got an entry,
 * from all their streams in that partition. A blocked XREADGROUP also wakes when its stream or group is
 * deleted, and gets the reply that a new command would. With CLAIM, it is rechecked when the oldest pending
 * entry reaches the idle time. */
#include "base/memory_budget.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/streams/stream_args_replies.h"
#include "protocols/resp/streams/topic_key.h"

#define NO_LIMIT INT64_MAX /* the default of MAXCOUNT and MAXSIZE */

struct source {
    struct slice key;
    uint32_t index;            /* partition */
    bool again;                /* XREADGROUP: reread the consumer's pending entries after `after` */
    bool claims;               /* CLAIM: entries idle for idle_ms precede new ones */
    struct kv_stream_id after; /* unused for XREADGROUP with ">" */
};

struct reading {
    struct resp_front *front;
    struct slice group, consumer; /* NULL data: no group */
    bool no_ack;
    int64_t idle_ms;
    uint64_t count;                /* per stream */
    uint64_t max_count, max_bytes; /* of the whole reply */
    uint32_t n;
    struct source from[];
};

/* Whether the stream has entries for this reader. Errors as in kv_stream_has_new. */
static int check_ready(const struct reading *g, const struct source *s, struct kv_ctx *kv, bool *ret_ready)
{
    int err = kv_stream_has_new(kv, s->key, g->group, s->after, ret_ready);
    int64_t next_ms;
    uint64_t n;

    if (err == 0 && !*ret_ready && s->claims) {
        err = kv_stream_idle(kv, s->key, g->group, g->idle_ms, 1, &n, &next_ms);
        *ret_ready = n != 0;
    }
    return err;
}

/* Writes an error and returns true if the key has another type or the group is missing. */
static bool refuse(const struct reading *g, const struct source *s, struct kv_ctx *kv, struct reply *r)
{
    bool ready;
    int err = kv_stream_has_new(kv, s->key, g->group, s->after, &ready);

    if (err == ERR_WRONG_TYPE)
        reply_err(r, err);
    else if (err != 0 && g->group.data != NULL)
        reply_no_group(r, s->key, g->group, " in XREADGROUP with GROUP option");
    else
        return false;
    return true;
}

/* The reply so far, for MAXCOUNT and MAXSIZE. */
struct output {
    const struct reading *g;
    struct reply *r;
    size_t start;
    uint64_t entries;
    bool claims; /* of the current stream */
};

/* The first entry is always returned, so that a reader makes progress. */
static bool is_full(const struct output *out)
{
    return out->entries != 0 &&
           (out->entries >= out->g->max_count || out->r->out->len - out->start >= out->g->max_bytes);
}

static void write_entry(struct kv_stream_entry *e, void *arg)
{
    struct output *out = arg;

    if (out->claims)
        reply_stream_claimed(e, out->r);
    else
        reply_stream_entry(e, out->r);
    out->entries++;
    e->stop = is_full(out);
}

/* Writes one stream's part of the reply. Returns false if it has none. */
static bool read_one(const struct reading *g, const struct source *s, struct kv_ctx *kv, struct output *out)
{
    struct reply *r = out->r;
    struct kv_stream_id from = s->after;
    bool ready, made;
    size_t at;
    uint64_t n = 0;

    if (is_full(out) || check_ready(g, s, kv, &ready) != 0 || (!ready && g->group.data == NULL))
        return false;
    out->claims = s->claims;
    ready = ready || s->again;
    if (ready) {
        if (r->proto == 2)
            reply_array(r, 2);
        reply_bulk(r, s->key);
    }
    at = reply_deferred_begin(r);
    if (g->group.data != NULL) {
        /* The consumer is created even if there is nothing to read. */
        struct kv_deliver how = {.group = g->group,
                                 .consumer = g->consumer,
                                 .history = s->again,
                                 .after = s->after,
                                 .no_ack = g->no_ack,
                                 .count = ready ? g->count : 0,
                                 .claim = s->claims,
                                 .idle_ms = g->idle_ms};
        int err = kv_stream_deliver(kv, s->key, &how, write_entry, out, &n, &made);

        if (err == 0)
            stream_notify_consumer(g->front, kv, s->key, made);
    } else {
        kv_stream_id_next(&from);
        kv_stream_range(kv, s->key, from, KV_STREAM_ID_MAX, g->count, false, write_entry, out, &n);
    }
    if (ready)
        reply_deferred_array(r, at, n);
    return ready;
}

/* ---- memory checks: a delivery to a group cannot be undone ---- */

enum { COPIES = 2 };         /* the reply is reallocated as it grows */
enum { ENTRY_FRAMING = 32 }; /* bytes of an entry's id and headers in a reply */

struct tally {
    uint64_t n, max;
};

static void add_bytes(struct kv_stream_entry *e, void *arg)
{
    struct tally *bytes = arg;

    while (e->pairs > 0) {
        struct slice name, value;

        kv_stream_pair(e, &name, &value);
        bytes->n += name.len + value.len;
    }
    e->stop = bytes->n >= bytes->max;
}

static bool count_one(const struct kv_pending_info *p, void *arg)
{
    struct tally *t = arg;

    (void)p;
    return ++t->n < t->max;
}

/* Size of up to `count` entries not yet delivered to the group. */
static uint64_t bytes_of_new(const struct reading *g, const struct source *s, struct kv_ctx *kv,
                             uint64_t count)
{
    struct kv_group_info group;
    struct tally bytes = {.max = g->max_bytes};
    uint64_t n = 0;

    if (kv_group_info(kv, s->key, g->group, &group) == 0 && kv_stream_id_next(&group.last_id))
        kv_stream_range(kv, s->key, group.last_id, KV_STREAM_ID_MAX, count, false, add_bytes, &bytes, &n);
    return bytes.n + n * ENTRY_FRAMING;
}

/* How many of `n` entries of this size MAXSIZE allows. */
static uint64_t within_max_bytes(const struct reading *g, uint64_t n, uint64_t entry_bytes)
{
    return MIN_OF(n, g->max_bytes / (entry_bytes + 1) + 1);
}

/* Estimated size of the redelivered entries, from the average entry size. */
static uint64_t bytes_of_pending(const struct reading *g, const struct source *s, struct kv_ctx *kv)
{
    struct tally pending = {.max = g->count};
    struct kv_stream_info info;
    int64_t next_ms;
    uint64_t all, average;

    if (s->again)
        kv_pending_each(kv, s->key, g->group, g->consumer, s->after, KV_STREAM_ID_MAX, count_one, &pending);
    else if (s->claims)
        kv_stream_idle(kv, s->key, g->group, g->idle_ms, g->count, &pending.n, &next_ms);
    if (pending.n == 0 || kv_stream_info(kv, s->key, &info) != 0 || kv_key_bytes(kv, s->key, &all) != 0)
        return 0;
    average = all / MAX_OF(info.length, pending.n);
    return within_max_bytes(g, pending.n, average) * (average + ENTRY_FRAMING);
}

/* Checks the streams of one partition. A single entry may wake many groups at once. */
static bool has_memory_to_serve(const struct reading *g, uint32_t index, struct kv_ctx *kv)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < g->n && bytes < budget_limit(); i++)
        if (g->from[i].index == index)
            bytes += bytes_of_pending(g, &g->from[i], kv) + bytes_of_new(g, &g->from[i], kv, g->count);
    return COPIES * bytes < BUDGET_LARGE || budget_claim(COPIES * bytes);
}

/* ---- waiting ---- */

static const struct source *source_of(const struct reading *g, struct slice key)
{
    for (uint32_t i = 0; i < g->n; i++)
        if (slice_eq(g->from[i].key, key))
            return &g->from[i];
    UNREACHABLE();
}

static bool wants(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key)
{
    const struct reading *g = p->request;

    /* A stream may be named several times, with other ids. */
    for (const struct source *s = g->from; s < g->from + g->n; s++) {
        bool ready;

        if (slice_eq(s->key, key) && (check_ready(g, s, kv, &ready) == 0 ? ready : g->group.data != NULL))
            return true;
    }
    return false;
}

/* The time of the next check. An entry can become pending at any moment. */
static int64_t due(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key)
{
    enum { LEAST_MS = 100 };
    const struct reading *g = p->request;
    int64_t next_ms;
    uint64_t n;

    kv_stream_idle(kv, key, g->group, g->idle_ms, 1, &n, &next_ms);
    return MIN_OF(next_ms, kv->now_ms + MIN_OF(MAX_OF(g->idle_ms, LEAST_MS), INT64_MAX - kv->now_ms));
}

static bool take(const struct blocked_pop *p, struct kv_ctx *kv, struct slice key, struct kv_ctx *to,
                 struct reply *r)
{
    const struct reading *g = p->request;
    uint32_t index = source_of(g, key)->index;
    size_t at = reply_deferred_begin(r), n = 0;
    struct output out = {.g = g, .r = r, .start = r->out->len};

    (void)to;
    for (uint32_t i = 0; i < g->n; i++)
        if (g->from[i].index == index && refuse(g, &g->from[i], kv, r))
            return true;
    r->refusable = g->group.data == NULL;
    r->starved = !r->refusable && !has_memory_to_serve(g, index, kv);
    for (uint32_t i = 0; i < g->n && !r->starved; i++)
        n += g->from[i].index == index && read_one(g, &g->from[i], kv, &out);
    if (r->starved) {
        r->starved = false;
        r->out->len = at;
        reply_err(r, ERR_NOMEM);
    } else if (r->proto == 2) {
        reply_deferred_array(r, at, n);
    } else {
        reply_deferred_map(r, at, n);
    }
    return true;
}

/* Rewrites the XREAD with "$" and "+" resolved to ids. */
static void reword(const struct blocked_pop *p, uint64_t timeout_ms, struct reply *r)
{
    const struct reading *g = p->request;
    bool limited = g->max_count != NO_LIMIT || g->max_bytes != NO_LIMIT;

    reply_array(r, (limited ? 10 : 6) + 2 * (size_t)g->n);
    reply_bulk_str(r, "XREAD");
    if (limited) {
        reply_bulk_str(r, "MAXCOUNT");
        reply_bulk_int(r, (int64_t)g->max_count);
        reply_bulk_str(r, "MAXSIZE");
        reply_bulk_int(r, (int64_t)g->max_bytes);
    }
    reply_bulk_str(r, "COUNT");
    reply_bulk_int(r, g->count == UINT64_MAX ? 0 : (int64_t)g->count);
    reply_bulk_str(r, "BLOCK");
    reply_bulk_int(r, (int64_t)timeout_ms);
    reply_bulk_str(r, "STREAMS");
    for (uint32_t i = 0; i < g->n; i++)
        reply_bulk(r, g->from[i].key);
    for (uint32_t i = 0; i < g->n; i++)
        reply_stream_id(r, g->from[i].after);
}

static struct slice keep(uint8_t **to, struct slice s)
{
    uint8_t *at = *to;

    if (s.data == NULL)
        return s;
    if (s.len != 0)
        memcpy(at, s.data, s.len);
    *to += s.len;
    return slice_of(at, s.len);
}

/* Makes a deep copy, because argv does not outlive the call. */
static struct reading *reading_dup(const struct reading *g)
{
    size_t size = sizeof(*g) + sizeof(g->from[0]) * g->n, names = g->group.len + g->consumer.len;
    struct reading *kept;
    uint8_t *to;

    for (uint32_t i = 0; i < g->n; i++)
        names += g->from[i].key.len;
    kept = mem_alloc(size + names);
    memcpy(kept, g, size);
    to = (uint8_t *)kept + size;
    kept->group = keep(&to, g->group);
    kept->consumer = keep(&to, g->consumer);
    for (uint32_t i = 0; i < g->n; i++)
        kept->from[i].key = keep(&to, g->from[i].key);
    return kept;
}

/* ---- the commands ---- */

struct options {
    bool waits;
    uint64_t timeout_ms;
    int64_t count, max_count, max_bytes;
    bool no_ack, claims;
    int64_t idle_ms;
    uint32_t group;   /* argument; 0: none */
    uint32_t streams; /* the first key */
};

static bool parse_timeout(struct exec *x, uint32_t i, struct options *o)
{
    o->waits = blocked_parse_timeout_ms(x, i, &o->timeout_ms);
    return o->waits;
}

static bool only_of_group(struct exec *x, bool group, const char *word)
{
    if (!group)
        reply_errorf(&x->r, "ERR The %s option is only supported by XREADGROUP. You called XREAD instead.",
                     word);
    return group;
}

static bool parse_idle(struct exec *x, uint32_t i, struct options *o)
{
    o->claims = slice_to_i64(x->argv[i], &o->idle_ms);
    if (!o->claims)
        reply_error(&x->r, "ERR min-idle-time is not an integer or out of range");
    else if (o->idle_ms < 0)
        reply_error(&x->r, "ERR min-idle-time must be a positive integer");
    return o->claims && o->idle_ms >= 0;
}

static bool parse_limit(struct exec *x, uint32_t i, const char *name, int64_t *ret)
{
    if (slice_to_i64(x->argv[i], ret) && *ret > 0)
        return true;
    reply_errorf(&x->r, "ERR %s must be a positive integer", name);
    return false;
}

static bool parse_options(struct exec *x, bool group, struct options *o)
{
    for (uint32_t i = 1; i < x->argc && o->streams == 0; i++) {
        uint32_t more = x->argc - i - 1;

        if (more > 0 && exec_arg_is(x, i, "block")) {
            if (!parse_timeout(x, ++i, o))
                return false;
        } else if (more > 0 && exec_arg_is(x, i, "count")) {
            if (!exec_arg_int(x, ++i, &o->count))
                return false;
        } else if (more > 0 && exec_arg_is(x, i, "maxcount")) {
            if (!parse_limit(x, ++i, "MAXCOUNT", &o->max_count))
                return false;
        } else if (more > 0 && exec_arg_is(x, i, "maxsize")) {
            if (!parse_limit(x, ++i, "MAXSIZE", &o->max_bytes))
                return false;
        } else if (more > 0 && exec_arg_is(x, i, "streams")) {
            o->streams = i + 1;
        } else if (more > 1 && exec_arg_is(x, i, "group")) {
            if (!only_of_group(x, group, "GROUP"))
                return false;
            o->group = i + 1;
            i += 2;
        } else if (more > 0 && exec_arg_is(x, i, "claim")) {
            if (!only_of_group(x, group, "CLAIM") || !parse_idle(x, ++i, o))
                return false;
        } else if (exec_arg_is(x, i, "noack")) {
            if (!only_of_group(x, group, "NOACK"))
                return false;
            o->no_ack = true;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    if (o->streams == 0)
        exec_syntax_error(x);
    else if ((x->argc - o->streams) % 2 != 0)
        reply_errorf(
            &x->r,
            "ERR Unbalanced '%s' list of streams: for each stream key an ID or '%c' must be specified.",
            x->cmd->fullname, group ? '>' : '$');
    else if (group && o->group == 0)
        reply_error(&x->r, "ERR Missing GROUP option for XREADGROUP");
    else if (o->max_count < o->count)
        reply_error(&x->r, "ERR MAXCOUNT must be greater than or equal to COUNT");
    else
        return true;
    return false;
}

/* The id before the last entry; 0-0 if there are no entries. */
static struct kv_stream_id before_last(const struct kv_stream_info *info)
{
    /* A topic-backed stream has no entries loaded yet, and its last id always belongs to an entry. */
    bool unread = info->length != 0 && kv_stream_id_cmp(info->last, KV_STREAM_ID_MIN) == 0;
    struct kv_stream_id id = unread ? info->last_id : info->last;

    kv_stream_id_prev(&id);
    return id;
}

/* "$" and ">" mean new entries, "+" the last entry (Redis 7.4). */
static bool parse_id(struct exec *x, uint32_t i, bool group, struct kv_ctx *kv, struct source *s)
{
    bool last = slice_eq(x->argv[i], SLICE_LIT("+"));
    struct kv_stream_info info;

    if (last || slice_eq(x->argv[i], SLICE_LIT("$"))) {
        if (group)
            reply_errorf(
                &x->r,
                "ERR The %c ID is meaningless in the context of XREADGROUP: you want to read the history "
                "of this consumer by specifying a proper ID, or use the > ID to get new messages. The %c "
                "ID would just return an empty result set.",
                x->argv[i].data[0], x->argv[i].data[0]);
        else if (kv_stream_info(kv, s->key, &info) == 0)
            s->after = last ? before_last(&info) : info.last_id;
        return !group;
    }
    if (slice_eq(x->argv[i], SLICE_LIT(">"))) {
        if (!group)
            reply_error(&x->r,
                        "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
                        "<consumer> option.");
        return group;
    }
    if (!stream_arg_id(x, i, &s->after))
        return false;
    s->again = group && kv_stream_id_cmp(s->after, KV_STREAM_ID_MAX) != 0; /* Redis treats that id as ">" */
    return true;
}

static bool parse_sources(struct exec *x, const struct options *o, struct reading *g)
{
    bool claims = o->claims;

    for (uint32_t i = 0; i < g->n; i++) {
        struct source *s = &g->from[i];
        struct kv_ctx *kv;

        *s = (struct source){.key = x->argv[o->streams + i]};
        s->index = exec_index_of_key(x, s->key);
        kv = exec_kv(x, s->key);
        if (refuse(g, s, kv, &x->r) || !parse_id(x, o->streams + g->n + i, o->group != 0, kv, s))
            return false;
        if (topic_key_used(x))
            topic_key_keep_id(x, i, &s->after);
        claims = claims && !s->again; /* as in Redis, later streams do not claim either */
        s->claims = claims;
    }
    return true;
}

/* ---- memory checks for an immediate reply ---- */

/* Returns false after writing an error. Scans the entries only if the reply may be large. */
static bool has_memory(struct exec *x, const struct reading *g, const struct source *s)
{
    enum { SCAN_FROM = 1 << 20 };
    struct kv_ctx *kv = exec_kv(x, s->key);
    struct tally pending = {0};
    struct kv_stream_info info;
    uint64_t all, idle = 0;
    int64_t next_ms;

    if (kv_stream_info(kv, s->key, &info) != 0 || info.length == 0 || kv_key_bytes(kv, s->key, &all) != 0 ||
        (double)all / (double)info.length * (double)MIN_OF(g->count, info.length) < SCAN_FROM)
        return true;
    pending.max = within_max_bytes(g, g->count, all / info.length);
    if (s->again) {
        kv_pending_each(kv, s->key, g->group, g->consumer, s->after, KV_STREAM_ID_MAX, count_one, &pending);
        return exec_may_take(&x->r, kv, s->key, MIN_OF(pending.n, info.length), info.length, COPIES);
    }
    if (s->claims) {
        kv_stream_idle(kv, s->key, g->group, g->idle_ms, pending.max, &idle, &next_ms);
        if (!exec_may_take(&x->r, kv, s->key, idle, info.length, COPIES))
            return false;
    }
    return exec_claim(x, COPIES * bytes_of_new(g, s, kv, g->count - idle));
}

/* A stream that is listed several times returns its pending entries each time, so small parts add up. */
static bool has_memory_for_pending(struct exec *x, const struct reading *g)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < g->n && bytes < budget_limit(); i++)
        bytes += bytes_of_pending(g, &g->from[i], exec_kv(x, g->from[i].key));
    return exec_claim(x, COPIES * bytes);
}

/* False: an error was written, or the command is parked. */
static bool load_topic_entries(struct exec *x, const struct reading *g)
{
    for (const struct source *s = g->from; s < g->from + g->n; s++) {
        struct kv_deliver how = {.group = g->group,
                                 .consumer = g->consumer,
                                 .history = s->again,
                                 .after = s->after,
                                 .count = g->count,
                                 .claim = s->claims};

        if (!topic_key_for_read(x, s->key, &how))
            return false;
    }
    return true;
}

/* A deferred read has entries to return, so it does not block. */
static bool defers(struct exec *x, const struct reading *g, const struct source *s)
{
    struct kv_group_info group = {.last_id = s->after};

    if (g->group.data != NULL && !s->again &&
        kv_group_info(exec_kv(x, s->key), s->key, g->group, &group) != 0)
        return false;
    return stream_defers_range(x, s->key, group.last_id, KV_STREAM_ID_MAX, g->count);
}

static void read_or_wait(struct exec *x, const struct options *o, struct reading *g)
{
    struct output out = {.g = g, .r = &x->r, .start = x->r.out->len};
    struct command_keys keys;
    size_t at, n = 0;

    if (topic_key_used(x) && !load_topic_entries(x, g))
        return;
    for (uint32_t i = 0; i < g->n && g->count >= STREAM_DEFER_COUNT_MIN; i++)
        if (defers(x, g, &g->from[i]))
            return;
    for (uint32_t i = 0; i < g->n && g->group.data != NULL; i++)
        if (!has_memory(x, g, &g->from[i]))
            return;
    if (g->group.data != NULL && g->n > 1 && !has_memory_for_pending(x, g))
        return;
    at = reply_deferred_begin(&x->r);
    for (uint32_t i = 0; i < g->n && !x->r.starved; i++)
        n += read_one(g, &g->from[i], exec_kv(x, g->from[i].key), &out);
    if (n != 0 && x->r.proto == 2) {
        reply_deferred_array(&x->r, at, n);
    } else if (n != 0) {
        reply_deferred_map(&x->r, at, n);
    } else if (!o->waits || x->in_exec) {
        reply_null_array(&x->r);
    } else if (topic_key_used(x)) {
        topic_key_wait(x, o->timeout_ms);
    } else {
        struct blocked_pop pop = {.type = KV_STREAM,
                                  .take = take,
                                  .wants = wants,
                                  .due = o->claims ? due : NULL,
                                  .reword = g->group.data == NULL ? reword : NULL,
                                  .when_gone = g->group.data != NULL,
                                  .request = reading_dup(g)};

        CHECK(command_keys(x->cmd, x->argv, x->argc, &keys));
        blocked_wait(x, &keys, &pop, o->timeout_ms);
    }
}

/* The limits of the reply also bound what is loaded from a topic or scanned for a memory check. */
static uint64_t count_per_stream(const struct options *o)
{
    enum { ENTRY_BYTES_MIN = 16 }; /* a deleted entry in RESP3 */
    int64_t count = o->count > 0 ? o->count : o->max_count;

    if (o->max_bytes != NO_LIMIT)
        count = MIN_OF(count, o->max_bytes / ENTRY_BYTES_MIN + 1);
    return count == NO_LIMIT ? UINT64_MAX : (uint64_t)count;
}

static void read_streams(struct exec *x, bool group)
{
    struct options o = {.max_count = NO_LIMIT, .max_bytes = NO_LIMIT};
    struct reading *g;
    uint32_t n;

    if (!parse_options(x, group, &o))
        return;
    n = (x->argc - o.streams) / 2;
    g = mem_alloc(sizeof(*g) + sizeof(g->from[0]) * n);
    *g = (struct reading){.front = x->w->front,
                          .no_ack = o.no_ack,
                          .idle_ms = o.idle_ms,
                          .count = count_per_stream(&o),
                          .max_count = (uint64_t)o.max_count,
                          .max_bytes = (uint64_t)o.max_bytes,
                          .n = n};
    if (group) {
        g->group = x->argv[o.group];
        g->consumer = x->argv[o.group + 1];
    }
    if (g->group.len + g->consumer.len > KV_SIZE_MAX / 2)
        reply_err(&x->r, ERR_TOO_LARGE);
    else if (parse_sources(x, &o, g))
        read_or_wait(x, &o, g);
    mem_free(g);
}

void cmd_xread(struct exec *x)
{
    read_streams(x, false);
}

void cmd_xreadgroup(struct exec *x)
{
    read_streams(x, true);
}
