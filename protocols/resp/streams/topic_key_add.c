/* XADD and XTRIM on a topic-backed stream. Pipelined XADDs form one batch. In a replicated log the reply
 * waits for the commit regardless of kv.ack, because readers see nothing before it. */
#include "config/config.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/streams/stream_args_replies.h"
#include "protocols/resp/streams/topic_key_private.h"
#include "protocols/resp/wait.h"

enum {
    TRIM_MIN = 100,           /* MAXLEN ~ trims at least this many entries */
    PIPELINED_MAX = 64 << 10, /* size limit of a request that joins a batch */
};

void topic_key_offer(struct session *s, const struct request *pipelined, uint32_t n)
{
    s->topic_keys->pipelined = pipelined;
    s->topic_keys->offered = n;
}

uint32_t topic_key_taken(struct session *s)
{
    uint32_t taken = s->topic_keys->taken;

    s->topic_keys->offered = s->topic_keys->taken = 0;
    return taken;
}

/* ---- trimming ---- */

/* False: an error was written, or the command is parked. */
static bool prepare_trim(struct exec *x, struct topic_use *u, const struct kv_stream_trim *how)
{
    if (how->refs != KV_REFS_KEEP)
        return topic_key_refuse(x, x->argv[1], "trimming with DELREF or ACKED");
    if (how->by == KV_TRIM_ID && x->in_exec) /* finding the id may have to wait for the disk */
        return topic_key_refuse(x, x->argv[1], "MINID in a transaction");
    if (how->by == KV_TRIM_ID)
        return topic_use_fetch(
            x, u, &(struct entries_query){.kind = ENTRIES_SEEK, .from = how->id, .partial_ok = how->approx});
    /* Transaction markers and aborted records use offsets, so fewer entries than requested would remain. */
    if (how->length != 0 && stream_has_transactions(u->stream))
        return topic_key_refuse(x, x->argv[1], "MAXLEN together with Kafka transactions");
    return true;
}

/* MAXLEN finds the first entry to keep by subtracting offsets. If these are uneven, XTRIM fails, and XADD trims
 * nothing until enough entries have followed. False: as for prepare_trim. */
static bool check_offsets(struct exec *x, struct topic_use *u, const struct kv_stream_trim *how)
{
    int64_t to = stream_last_stable(u->stream) - (int64_t)how->length;

    if (how->by == KV_TRIM_ID || how->length == 0 || to <= stream_start(u->stream))
        return true;
    if (stream_entry_offsets(u->stream, to) == OFFSETS_UNEXAMINED &&
        !topic_use_fetch(x, u, &(struct entries_query){.kind = ENTRIES_EXAMINE, .from.seq = (uint64_t)to}))
        return false;
    return stream_entry_offsets(u->stream, to) != OFFSETS_UNEVEN ||
           topic_key_refuse(x, x->argv[1], "MAXLEN together with Kafka transactions or offset gaps");
}

/* A log's start offset is not in any batch. The next sync round stores it, so wait as for one more record. */
static void hold_for_start(struct exec *x, struct log *l)
{
    if (x->w->hold != NULL && !log_replicated(l))
        hold_add(x->w, l, log_end(l) + 1);
}

static int trim(struct exec *x, struct topic_use *u, const struct kv_stream_trim *how, int64_t *ret_count)
{
    int64_t start = stream_start(u->stream), end = stream_last_stable(u->stream);
    int64_t to = how->by == KV_TRIM_ID ? u->entries.sought : end - (int64_t)how->length;
    int err;

    *ret_count = to <= start || (how->approx && to - start < TRIM_MIN) ? 0 : to - start;
    if (how->by != KV_TRIM_ID && how->length != 0 && stream_entry_offsets(u->stream, to) != OFFSETS_EVEN)
        *ret_count = 0;
    if (how->limit != 0)
        *ret_count = MIN_OF(*ret_count, (int64_t)how->limit);
    if (*ret_count == 0)
        return 0;
    err = entries_trim(u->stream, start + *ret_count, &start);
    if (err == 0)
        hold_for_start(x, stream_log(u->stream));
    return err;
}

void topic_key_trim(struct exec *x, const struct kv_stream_trim *how)
{
    struct topic_use *u = topic_use_of(x, x->argv[1]);
    int64_t trimmed;
    int err;

    if (!prepare_trim(x, u, how) || !check_offsets(x, u, how))
        return;
    err = trim(x, u, how, &trimmed);
    if (err != 0)
        topic_key_fail(x, err);
    else
        reply_int(&x->r, trimmed);
}

/* ---- adding ---- */

static bool has_enough_replicas(const struct exec *x, const struct topic_use *u)
{
    const struct topo_partition *record =
        topo_partition_at(topology_view(x->w->front->o.topology), stream_partition(u->stream));

    return partition_quorum_ok(x->guards[0].p) &&
           (record == NULL ||
            topo_insync(record).count >= MIN_OF(topo_topic_number(u->topic, "min.insync.replicas", 1),
                                                (int64_t)record->replica_count));
}

/* A request with the same arguments before its fields would pass the same checks. */
static bool can_join(const struct exec *x, const struct request *q, uint32_t at)
{
    if (q->argc < at + 2 || (q->argc - at) % 2 != 0 || q->size >= PIPELINED_MAX)
        return false;
    for (uint32_t i = 0; i < at; i++)
        if (!slice_eq(q->argv[i], x->argv[i]))
            return false;
    return true;
}

/* Returns how many pipelined requests were added. Adds none during MONITOR, which must see each command. */
static uint32_t add_pipelined(const struct exec *x, struct topic_keys *all, uint32_t at, size_t max)
{
    enum { FRAMING = 128 }; /* a record is longer than its request by less than this */
    uint32_t n = 0;

    if (x->s->reply_off || x->s->reply_skip || __atomic_load_n(&x->w->front->look_ns, __ATOMIC_RELAXED) == 0)
        return 0;
    for (; n < all->offered; n++) {
        const struct request *q = &all->pipelined[n];

        if (!can_join(x, q, at) || all->batch.bytes.len + q->size + FRAMING > max)
            break;
        stream_entry_add(&all->batch, q->argv + at, (q->argc - at) / 2);
    }
    return n;
}

/* The database's ack level applies, not the topic's default. */
static void hold_for_entries(struct exec *x, struct log *l, int64_t end)
{
    const struct resp_front *f = x->w->front;

    if (hold_level(x->w) == CONFIG_ACK_SYNCED || log_store_sync_always(f->o.store))
        hold_add(x->w, l, end);
    else
        log_commit_add_quorum(&x->w->hold->commit, l, end);
}

static int append(struct exec *x, struct topic_use *u, struct kv_stream_id *ret_first)
{
    struct slice batch = batch_finish(&u->all->batch);
    struct log *l = stream_log(u->stream);
    struct stream_appended done;
    struct batch_header h;
    bool flushes;
    int err;

    CHECK(batch_header_read(batch.data, batch.len, &h) == 0);
    flushes = stream_reaches_flush(u->stream, topo_topic_flush_messages(u->topic), h.record_count);
    if (x->w->hold == NULL && (flushes || log_replicated(l)))
        hold_begin(x->s);
    err = stream_append(u->stream, u->all->batch.bytes.data, &h, exec_now_ms(x), NULL, &done);
    if (err != 0)
        return err;
    x->unknown = true; /* if unlocking the partition fails, the error must not imply "not done" */
    if (x->w->hold != NULL)
        hold_for_entries(x, l, done.next);
    if (flushes)
        log_commit_add_synced(&x->w->hold->commit, l, done.next);
    log_store_sync_within(x->w->front->o.store, topo_topic_flush_ms(u->topic));
    u->wrote = done.next;
    if (cluster_on(x->w->front))
        wait_note_entry(x->s, exec_index_of_key(x, u->topic->name), u->topic, done.next);
    metrics_add(METRIC_STREAM_MESSAGES_IN, (uint64_t)h.record_count);
    metrics_add(METRIC_STREAM_BYTES_IN, h.length);
    *ret_first = stream_entry_id(batch.data);
    return 0;
}

static void reply_pipelined(struct exec *x, struct topic_keys *all, uint32_t n, struct kv_stream_id id)
{
    struct exec other = *x;

    for (; all->taken < n; all->taken++) {
        size_t mark = x->r.out->len;

        id.seq++;
        reply_stream_id(&x->r, id);
        other.argv = all->pipelined[all->taken].argv;
        other.argc = all->pipelined[all->taken].argc;
        exec_count(&other, 0, mark);
    }
    __atomic_store_n(&x->w->commands, x->w->commands + n, __ATOMIC_RELAXED);
}

static bool may_add(struct exec *x, struct topic_use *u, const struct kv_stream_add *how)
{
    if (how->how != KV_ID_BY_TIME)
        return topic_key_refuse(x, x->argv[1], "an id other than *");
    if (how->trim.by != KV_TRIM_NONE &&
        (!topic_key_permits(x, u->topic, MAY_DELETE) || !prepare_trim(x, u, &how->trim)))
        return false;
    if (engine_budget_exhausted(ENGINE_TOPICS, ENGINE_DISK))
        return topic_key_fail(x, ERR_NOSPACE);
    return !log_replicated(stream_log(u->stream)) || has_enough_replicas(x, u) ||
           topic_key_fail(x, ERR_NO_REPLICAS);
}

static size_t bytes_of(const struct exec *x, uint32_t at)
{
    size_t bytes = 0;

    while (at < x->argc)
        bytes += x->argv[at++].len;
    return bytes;
}

/* False: an error was written. */
static bool add_entry(struct exec *x, struct batch_builder *b, uint32_t at, size_t max)
{
    bool fits = b->bytes.len + bytes_of(x, at) <= max;

    if (fits)
        stream_entry_add(b, x->argv + at, (x->argc - at) / 2);
    if (fits && b->bytes.len <= max)
        return true;
    reply_errorf(&x->r, "ERR the %s is larger than the topic's max.message.bytes, %zu",
                 x->in_exec ? "transaction" : "entry", max);
    return false;
}

/* A transaction applies only the trim that leaves the fewest entries. */
static void note_trim(struct topic_multi *m, struct kv_stream_trim how)
{
    how.length = MIN_OF(how.length + m->left, (uint64_t)INT64_MAX);
    if (how.by != KV_TRIM_NONE && (m->trim.by == KV_TRIM_NONE || how.length < m->trim.length))
        m->trim = how;
}

/* One XADD of a transaction (topic_key_multi.c). After a failure, `left` never reaches 0. */
static void add_queued(struct exec *x, struct topic_use *u, const struct kv_stream_add *how, uint32_t at,
                       size_t max)
{
    struct topic_multi *m = &u->all->multi;
    struct batch_builder *b = &u->all->batch;
    struct kv_stream_id id;
    int64_t trimmed;
    int err;

    if (!m->began)
        batch_begin(b, exec_now_ms(x));
    m->began = true;
    if (!may_add(x, u, how) || !add_entry(x, b, at, max))
        return;
    m->left--;
    note_trim(m, how->trim);
    if (m->left != 0)
        return;
    err = append(x, u, &id);
    m->appended = err == 0;
    if (err != 0) {
        topic_key_fail(x, err);
        return;
    }
    for (; id.seq < (uint64_t)u->wrote; id.seq++)
        reply_stream_id(&x->r, id);
    if (m->trim.by != KV_TRIM_NONE)
        (void)trim(x, u, &m->trim, &trimmed);
}

void topic_key_add(struct exec *x, const struct kv_stream_add *how, uint32_t at)
{
    struct topic_use *u = topic_use_of(x, x->argv[1]);
    struct batch_builder *b = &u->all->batch;
    size_t max = (size_t)topo_topic_number(u->topic, "max.message.bytes",
                                           CONFIG_GET(x->w->front->o.config, kafka_message_max_bytes));
    struct kv_stream_id id;
    uint32_t joined;
    int64_t trimmed;
    int err;

    if (x->in_exec) {
        add_queued(x, u, how, at, max);
        return;
    }
    batch_begin(b, exec_now_ms(x));
    if (!may_add(x, u, how) || !add_entry(x, b, at, max))
        return;
    joined = add_pipelined(x, u->all, at, max);
    err = append(x, u, &id);
    if (err != 0) {
        topic_key_fail(x, err);
        return;
    }
    reply_stream_id(&x->r, id);
    reply_pipelined(x, u->all, joined, id);
    if (how->trim.by != KV_TRIM_NONE)
        (void)trim(x, u, &how->trim, &trimmed); /* the entry is stored; the next XADD retries the trim */
}
