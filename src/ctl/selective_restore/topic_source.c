/* A transaction's outcome follows its records, so each log is read twice. The first pass finds the aborted
 * transactions, and any corruption before the cluster is changed. */
#include "ctl/selective_restore/topic_source.h"

#include "base/check.h"
#include "base/mem.h"
#include "cluster/backup/offline_topics.h"
#include "ctl/backup_remote.h"
#include "ctl/progress.h"
#include "stream/txn_coordinator.h"

static bool read_remote(const struct topic_source *s, uint32_t index, object_batches_fn *fn, void *arg)
{
    const struct remote_reading how = {
        .downloads = true, .topic_id = s->topic->id, .index = index, .fn = fn, .arg = arg};
    struct buf why = {0};

    return s->partitions[index].remote_end == 0 ||
           backup_reader_check(backup_read_tiered(&s->backup->manifest, how, &why), &why, "a remote object");
}

/* ---- transactions that have no marker in the backup ---- */

struct decisions {
    struct topic_source *source;
    struct kv_ctx coordinator;
    int64_t producer; /* of the transaction whose targets are visited */
};

static void commit_target(const struct txn_target *target, void *arg)
{
    const struct decisions *d = arg;
    struct source_partition *p;

    if (target->topic_id != d->source->topic->id || target->index >= d->source->topic->partitions)
        return;
    p = &d->source->partitions[target->index];
    /* In the older copy of an offline partition, it may be an earlier transaction of that producer. */
    for (size_t i = 0; !p->offline && i < p->txns.unstable.count; i++)
        if (p->txns.unstable.rows[i].producer_id == d->producer)
            txn_index_end(&p->txns, p->txns.unstable.rows[i].first, p->end, true);
}

static void commit_if_decided(struct slice id, int64_t due_ms, void *arg)
{
    struct decisions *d = arg;
    struct txn t;

    (void)due_ms;
    if (txn_load(&d->coordinator, id, INT64_MAX, &t) && t.state == TXN_PREPARE_COMMIT) {
        d->producer = t.marked.id;
        txn_each_target(&d->coordinator, &t, commit_target, d);
    }
}

/* A commit is acknowledged before its markers are written, so only the coordinators know its outcome. */
static bool apply_decisions(struct topic_source *s)
{
    struct effects fx = {.now_ms = s->backup->manifest.time_ms};
    struct decisions d = {
        .source = s, .coordinator = {.fx = &fx, .db = KV_DB_INTERNAL, .now_ms = fx.now_ms, .spares = true}};

    for (uint32_t i = 0; i < s->backup->manifest.partitions; i++) {
        d.coordinator.kv = backup_reader_keyspace(s->backup, i, false);
        if (d.coordinator.kv == NULL)
            return false;
        txn_each_incomplete(&d.coordinator, commit_if_decided, &d);
        kv_free(d.coordinator.kv);
    }
    return true;
}

static void abort_undecided(struct source_partition *p)
{
    for (size_t i = 0; i < p->txns.unstable.count; i++)
        if (p->txns.unstable.rows[i].marker == INT64_MAX)
            txn_index_end(&p->txns, p->txns.unstable.rows[i].first, p->end, false);
}

/* ---- the first pass ---- */

struct scan {
    struct source_partition *partition;
    struct producers producers;
    struct progress progress;
    uint64_t bytes;
    int64_t records; /* outside transactions */
    int64_t oldest_ms;
};

static int count_batch(void *arg, const struct batch_header *h, struct slice batch)
{
    struct scan *scan = arg;

    if (!(h->attributes & BATCH_ATTR_TRANSACTIONAL))
        scan->records += h->record_count;
    if (h->record_count != 0 && h->max_timestamp >= 0)
        scan->oldest_ms = MIN_OF(scan->oldest_ms, h->max_timestamp);
    scan->bytes += batch.len;
    progress_update(&scan->progress, scan->bytes, 0);
    return 0;
}

static int scan_batch(void *arg, const struct batch_header *h, struct slice batch)
{
    struct scan *scan = arg;

    if ((h->attributes & BATCH_ATTR_TRANSACTIONAL) && h->producer_id >= 0) {
        stream_replay_txn(&scan->producers, &scan->partition->txns, h, batch);
        txn_index_trim(&scan->partition->txns, 0, h->base_offset + h->last_offset_delta + 1);
    }
    return count_batch(scan, h, batch);
}

/* An object lists its own aborted transactions. */
static int scan_remote(void *arg, struct slice batches, struct slice aborted)
{
    (void)aborted;
    return batches_each(batches, count_batch, arg);
}

static bool scan_partition(struct topic_source *s, uint32_t index, struct scan *scan)
{
    struct source_partition *p = scan->partition = &s->partitions[index];
    uint64_t bytes_before = scan->bytes;
    bool ok;

    scan->records = 0;
    ok = read_remote(s, index, scan_remote, scan) &&
         (p->log == NULL || backup_reader_batches(s->backup, p->log, p->log->start, scan_batch, scan));
    p->has_gaps = p->start != 0 || scan->records != p->end;
    s->oldest_ms = scan->oldest_ms;
    s->largest_bytes = MAX_OF(s->largest_bytes, scan->bytes - bytes_before);
    producers_fini(&scan->producers);
    scan->producers = (struct producers){0};
    return ok;
}

static bool find_offsets(struct topic_source *s)
{
    struct buf entries = {0}, why = {0};
    int err = backup_remote_entries(&s->backup->manifest, &entries, &why);
    struct claim_entry e;

    for (uint32_t i = 0; i < s->topic->partitions; i++) {
        struct source_partition *p = &s->partitions[i];

        p->log = manifest_find(&s->backup->manifest, LOG_TOPIC, backup_topic_log_id(s->topic->id, i));
        if (p->log != NULL) {
            p->start = p->log->start;
            p->end = p->log->end;
        }
    }
    for (struct reader r = reader_of(buf_slice(&entries)); claim_next_entry(&r, &e);) {
        if (e.topic.id == s->topic->id && e.index < s->topic->partitions && e.from < e.to) {
            struct source_partition *p = &s->partitions[e.index];

            p->start = e.from;
            p->remote_end = e.to;
            p->end = MAX_OF(p->end, e.to);
        }
    }
    buf_fini(&entries);
    return backup_reader_check(err, &why, "the list of remote records");
}

static void mark_offline(const struct offline_log *l, void *arg)
{
    const struct topic_source *s = arg;

    if (slice_eq(l->topic, s->topic->name))
        s->partitions[l->index].offline = true;
}

bool topic_source_open(struct topic_source *s, struct backup_reader *b, const struct topo_topic *t)
{
    struct scan scan = {.oldest_ms = INT64_MAX};
    bool ok = true, has_open = false;

    *s = (struct topic_source){.backup = b, .topic = t, .oldest_ms = INT64_MAX};
    if (t->partitions == 0 || t->partitions > backup_topic_log_id(1, 0))
        return restore_fail("the backup's topology contains an invalid topic");
    s->partitions = mem_calloc(t->partitions, sizeof(*s->partitions));
    if (!find_offsets(s))
        return false;
    manifest_each_offline_log(&b->manifest, mark_offline, s);
    progress_begin(&scan.progress, "verify", 0);
    for (uint32_t i = 0; ok && i < t->partitions; i++) {
        ok = scan_partition(s, i, &scan);
        has_open |= s->partitions[i].txns.unstable.count != 0;
    }
    progress_end(&scan.progress);
    if (!ok || (has_open && !apply_decisions(s)))
        return false;
    for (uint32_t i = 0; i < t->partitions; i++)
        abort_undecided(&s->partitions[i]);
    return true;
}

void topic_source_close(struct topic_source *s)
{
    for (uint32_t i = 0; s->partitions != NULL && i < s->topic->partitions; i++)
        txn_index_fini(&s->partitions[i].txns);
    mem_free(s->partitions);
}

/* ---- the second pass ---- */

struct reading {
    const struct source_partition *partition;
    topic_chunk_fn *fn;
    void *arg;
    int64_t base, end;  /* of the current chunk */
    struct buf aborted; /* its struct stream_txn */
};

static int extend_range(void *arg, const struct batch_header *h, struct slice batch)
{
    struct reading *r = arg;

    (void)batch;
    r->base = MIN_OF(r->base, h->base_offset);
    r->end = h->base_offset + h->last_offset_delta + 1;
    return 0;
}

static void collect_aborted(const struct stream_txn *t, void *aborted)
{
    buf_put(aborted, t, sizeof(*t));
}

static int pass_chunk(const struct reading *r, struct slice batches, struct slice aborted)
{
    const struct topic_chunk chunk = {batches, r->end, (const void *)aborted.data,
                                      aborted.len / sizeof(struct stream_txn)};

    return r->fn(r->arg, &chunk) ? 0 : ERR_CANCELLED;
}

static int pass_remote_chunk(void *arg, struct slice batches, struct slice aborted)
{
    (void)batches_each(batches, extend_range, arg);
    return pass_chunk(arg, batches, aborted);
}

static int pass_segment_chunk(void *arg, struct slice batches)
{
    struct reading *r = arg;

    if (batches.len == 0)
        return 0;
    r->base = INT64_MAX;
    (void)batches_each(batches, extend_range, r);
    buf_clear(&r->aborted);
    txn_index_each_aborted(&r->partition->txns, r->base, r->end, collect_aborted, &r->aborted);
    return pass_chunk(r, batches, buf_slice(&r->aborted));
}

bool topic_source_read(struct topic_source *s, uint32_t index, int64_t from, topic_chunk_fn *fn, void *arg)
{
    struct reading r = {.partition = &s->partitions[index], .fn = fn, .arg = arg};
    const struct backup_log *l = r.partition->log;
    bool ok = (from >= r.partition->remote_end || read_remote(s, index, pass_remote_chunk, &r)) &&
              (l == NULL || backup_reader_chunks(s->backup, l, from, pass_segment_chunk, &r));

    buf_fini(&r.aborted);
    return ok;
}
