/* Offsets by time, deletion and retention, and the upkeep of producers. */
#include "stream/stream_priv.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/topic_compaction.h"
#include "stream/redis_entries.h"
#include "stream/remote.h"

#define SNAPSHOT_EVERY_BYTES (32u << 20) /* what a restart after a crash reads again, at most and about */
#define SNAPSHOT_BYTES_MAX (256u << 20)
#define UNEVEN_MAGIC 0x474d5545u
#define UNEVEN_BYTES 12
#define DOUBTED_RECORDS 10000
#define OLD_WINDOW_BYTES (64u << 10)

/* Of the records that are left. */
static int64_t newest_time(struct log *l)
{
    size_t n = log_segments(l, NULL, 0);
    struct log_segment_info *segments = mem_calloc(n + 1, sizeof(*segments));
    int64_t newest = -1;

    n = MIN_OF(log_segments(l, segments, n), n);
    for (; n > 0; n--)
        newest = MAX_OF(newest, segments[n - 1].bytes == 0 ? -1 : segments[n - 1].max_timestamp);
    mem_free(segments);
    return newest;
}

/* The record of time `gone` was deleted, and the headers do not say which is the next newest: bisection. */
static int find_max_time_below(struct stream *s, int64_t gone, int64_t *ret_offset, int64_t *ret_timestamp)
{
    int err = stream_find_time(s, 0, ret_offset, ret_timestamp);

    while (err == 0 && *ret_timestamp < gone - 1) {
        int64_t middle = *ret_timestamp + (gone - *ret_timestamp) / 2;

        err = stream_find_time(s, middle, ret_offset, ret_timestamp);
        if (err == ERR_NOT_FOUND) {
            gone = middle;
            err = 0;
        }
    }
    return err;
}

int stream_find_max_time(struct stream *s, int64_t *ret_offset, int64_t *ret_timestamp)
{
    int64_t newest = log_cleaned(s->log) != 0 ? newest_time(s->log) : log_last_timestamp(s->log);
    struct remote_range remote;
    int err;

    if (stream_remote_range(s, &remote))
        newest = MAX_OF(newest, remote.max_timestamp);
    if (log_end(s->log) == stream_start(s) || newest < 0)
        return ERR_NOT_FOUND;
    err = stream_find_time(s, newest, ret_offset, ret_timestamp);
    return err == ERR_NOT_FOUND ? find_max_time_below(s, newest, ret_offset, ret_timestamp) : err;
}

int entries_trim(struct stream *s, int64_t offset, int64_t *ret_start)
{
    int err = 0;

    mutex_lock(&s->mu);
    if (s->closed)
        err = ERR_NOT_LEADER;
    else if (offset < 0 || offset > log_hw(s->log))
        err = ERR_OFFSET_RANGE;
    else if (offset > log_start(s->log))
        err = stream_advance_start(s, offset);
    if (err == 0 && offset > s->trimmed)
        s->trimmed = offset;
    *ret_start = stream_start(s);
    mutex_unlock(&s->mu);
    return err;
}

static void warn_if_unsaved(const struct stream *s, int err)
{
    if (err != 0)
        DIAG_EVERY(DIAG_WARN, "the producers' snapshot was not written", "topic=%s index=%u err=%s", s->topic,
                   s->index, err_name(err));
}

/* After a kill, producers are learnt from the snapshot and the batches behind it. So the snapshot is written
 * before batches that they may repeat go. They go without it, too: that may be what frees a full disk. */
static void save_producers_below(struct stream *s, int64_t start)
{
    bool needed;

    mutex_lock(&s->mu);
    needed = start > MAX_OF(log_start(s->log), s->saved_end) && start <= log_hw(s->log) &&
             producers_any_below(&s->producers, start);
    mutex_unlock(&s->mu);
    if (needed)
        warn_if_unsaved(s, stream_save_producers(s));
}

int stream_trim(struct stream *s, int64_t offset, int64_t *ret_start)
{
    save_producers_below(s, offset);
    return entries_trim(s, offset, ret_start);
}

int stream_delete_records(struct stream *s, int64_t offset, int64_t *ret_start)
{
    int err = stream_trim(s, offset == -1 ? log_hw(s->log) : offset, ret_start);

    return err != 0 ? err : stream_store_start(s);
}

/* -1: the header does not tell. Records may have no timestamps, and earlier builds stored whatever maximum a
 * client had left in it. */
static int64_t batch_time(const struct batch_header *h)
{
    if (h->attributes & (BATCH_ATTR_LOG_APPEND_TIME | BATCH_ATTR_DELETE_HORIZON)) /* the server has set it */
        return h->max_timestamp;
    return h->base_timestamp < 0 || h->max_timestamp < h->base_timestamp ? -1 : h->max_timestamp;
}

struct old_batches {
    int64_t end;     /* of the last one */
    bool all;        /* nothing else lies below the limit */
    int64_t next_ms; /* of the batch that is not old; -1: not known */
};

/* Advances *from past a batch that is old or a filler. A filler counts only in front of an old batch: its
 * records may have been new, and a consumer that stands there must not fall out of the log. */
static bool pass_old_batch(struct old_batches *old, const struct batch_header *h, int64_t before_ms, int64_t *from)
{
    int64_t ms = batch_time(h);

    if (ms >= before_ms || (ms < 0 && h->record_count != 0)) {
        old->next_ms = ms;
        return false;
    }
    *from = h->base_offset + h->last_offset_delta + 1;
    if (ms >= 0)
        old->end = *from;
    return true;
}

/* The batches from `from` on that are known to be older than before_ms. */
static struct old_batches find_old_batches(struct log *l, int64_t from, int64_t limit, int64_t before_ms)
{
    struct old_batches old = {.end = from, .next_ms = -1};
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;

    log_cursor_init(&c, l, from, OLD_WINDOW_BYTES);
    while (from < limit && log_cursor_next(&c, &h, &batch) == 1 && h.base_offset + h.last_offset_delta < limit)
        if (!pass_old_batch(&old, &h, before_ms, &from))
            break;
    log_cursor_fini(&c);
    old.all = from >= limit;
    return old;
}

void stream_set_sink_progress(struct stream *s, int64_t offset)
{
    s->sink_progress = offset;
}

int64_t stream_age_limit_end(const struct stream *s, const struct stream_retention *r)
{
    return r->waits_for_sink ? s->sink_progress : INT64_MAX;
}

/* Returns the end of a segment's expired records. The file's modification time is not before any append, on any
 * replica or copy. It is the age of records without a timestamp, and with `ages_from_append` a bound for all. */
static int64_t expired_end(const struct stream *s, const struct log_segment_info *segment,
                           const struct stream_retention *r, int64_t before_ms)
{
    struct old_batches old;

    if (segment->max_timestamp >= before_ms || segment->next > stream_age_limit_end(s, r))
        return segment->base;
    if (log_segment_written_ms(s->log, segment->base) < before_ms)
        return segment->next;
    if (segment->max_timestamp < 0 || r->ages_from_append)
        return segment->base;
    old = find_old_batches(s->log, MAX_OF(segment->base, log_start(s->log)), segment->next, before_ms);
    return old.all ? segment->next : old.end;
}

/* The new start: behind the segments that are too old or too many bytes. The active segment goes, by age
 * only, when everything before it has gone: the start moves to the end, as Kafka rolls such a segment and
 * drops it. */
static int64_t retained_start(const struct stream *s, const struct log_segment_info *segments, size_t n,
                              const struct stream_retention *r, int64_t now_ms, unsigned *ret_dropped)
{
    uint64_t bytes = 0;
    int64_t start = -1;
    size_t i = 0;

    for (size_t k = 0; k < n; k++)
        bytes += segments[k].bytes;
    for (; i < n && segments[i].next != segments[i].base; i++) {
        bytes -= segments[i].bytes;
        if (r->max_bytes >= 0 && bytes >= (uint64_t)r->max_bytes && !segments[i].active)
            start = segments[i].next;
        else if (r->max_age_ms >= 0)
            start = expired_end(s, &segments[i], r, now_ms - r->max_age_ms);
        if (start < segments[i].next)
            break;
    }
    *ret_dropped = (unsigned)i;
    return start;
}

/* Deletes the records below an offset from both tiers. */
static int expire_below(struct stream *s, int64_t start)
{
    if (!stream_remote_range(s, &(struct remote_range){0}))
        return stream_drop_local(s, start);
    return start <= stream_start(s) || s->deleted ? 0 : stream_trim(s, start, &start);
}

/* Never waits: a block that is not cached is downloaded for a later call. All expired batches go, so that the
 * next download is not due for another segment.ms. */
static void drop_expired_remote(struct stream *s, int64_t before_ms)
{
    struct remote_read r = {.offset = stream_start(s), .end = INT64_MAX, .max_bytes = SIZE_MAX, .is_search = true};
    struct old_batches old = {.end = r.offset, .next_ms = -1};
    struct batch_header h;
    struct log_span span;
    bool more = true;

    while (more && stream_read_remote(s, &r, &span) == 0) {
        CHECK(span.len != 0);
        for (size_t at = 0; more && at < span.len; at += h.length) {
            CHECK(batch_header_read(span.data + at, span.len - at, &h) == 0);
            more = pass_old_batch(&old, &h, before_ms, &r.offset);
        }
        log_span_release(&span);
    }
    if (expire_below(s, old.end) == 0 && !more)
        s->oldest_ms = MAX_OF(old.next_ms, before_ms);
}

/* A segment or an object can span more than segment.ms, for example if that was lowered. The start then moves
 * past the batches that a timely roll would have let expire. */
static void drop_overdue(struct stream *s, const struct stream_retention *r, int64_t now_ms)
{
    int64_t before_ms, from = log_start(s->log);
    struct old_batches old;

    if (r->ages_from_append) /* the append times within a segment are unknown */
        return;
    if (r->max_age_ms < 0 || r->segment_ms == 0 || r->segment_ms >= now_ms - r->max_age_ms)
        return;
    before_ms = now_ms - r->max_age_ms - r->segment_ms;
    if (s->oldest_ms >= before_ms)
        return;
    if (stream_start(s) < from) {
        drop_expired_remote(s, now_ms - r->max_age_ms);
    } else if (from < log_end(s->log)) {
        old = find_old_batches(s->log, from, log_hw(s->log), before_ms);
        s->oldest_ms = old.next_ms;
        (void)expire_below(s, old.end);
    }
}

size_t stream_segments(struct stream *s, struct log_segment_info **ret)
{
    size_t n;

    mutex_lock(&s->mu);
    n = log_segments(s->log, NULL, 0);
    *ret = mem_calloc(n + 1, sizeof(**ret));
    n = MIN_OF(log_segments(s->log, *ret, n), n);
    mutex_unlock(&s->mu);
    return n;
}

int64_t stream_retained_start(struct stream *s, const struct stream_retention *r, int64_t now_ms, unsigned *ret_dropped)
{
    struct log_segment_info *segments;
    size_t n;
    int64_t start;

    *ret_dropped = 0;
    if ((r->max_age_ms < 0 && r->max_bytes < 0) || log_end(s->log) == log_start(s->log))
        return -1;
    n = stream_segments(s, &segments);
    start = retained_start(s, segments, n, r, now_ms, ret_dropped); /* may read much */
    mem_free(segments);
    return MIN_OF(start, log_hw(s->log));
}

int stream_drop_local(struct stream *s, int64_t start)
{
    int err = 0;

    save_producers_below(s, start);
    mutex_lock(&s->mu);
    start = MIN_OF(start, log_hw(s->log));
    if (start > log_start(s->log) && !s->deleted && !s->closed)
        err = stream_advance_start(s, start);
    mutex_unlock(&s->mu);
    return err;
}

unsigned stream_retain(struct stream *s, const struct stream_retention *r, int64_t now_ms)
{
    struct stream_retention local = *r;
    int64_t local_start, start;
    unsigned dropped;

    stream_retain_remote(s, r, now_ms);
    local_start = log_start(s->log);
    if (stream_start(s) < local_start) /* local records stay as long as earlier ones do, however old they are */
        local.max_age_ms = -1;
    start = stream_retained_start(s, &local, now_ms, &dropped);
    /* The local retention may have moved the first segments to the remote tier meanwhile. */
    if (start < 0 || (log_start(s->log) != local_start && stream_start(s) < log_start(s->log)) || expire_below(s, start) != 0)
        dropped = 0;
    drop_overdue(s, r, now_ms);
    return dropped;
}

/* ---- producers ---------------------------------------------------------------------------------------- */

static char *snapshot_path(const struct stream *s)
{
    return mem_printf("%s/%s/" LOG_PRODUCERS_FILE, stream_table_data_dir(s->table), log_dir(s->log));
}

int stream_table_forget(struct stream_table *t, uint32_t partition, const struct log *l)
{
    char *path = mem_printf("%s/%s/" LOG_PRODUCERS_FILE, stream_table_data_dir(t), log_dir(l));
    int err;

    stream_table_close_partition(t, partition);
    err = file_remove(path);
    mem_free(path);
    return err;
}

/* Was the log, as the snapshot saw it, a part of what it is now? A crash or a truncation may have taken its end away, and others may have written there since. */
static bool snapshot_fits(struct stream *s, int64_t at, int32_t epoch)
{
    int32_t known;
    int64_t end;

    if (at < log_cleaned(s->log))
        return false; /* what ended its transactions may be gone; the log has all that still counts */
    return at <= log_end(s->log) && log_epoch_end(s->log, epoch, &known, &end) == 0 && (known == epoch || at <= log_start(s->log)) && at <= end;
}

/* The snapshot of a Redis stream may have a prefix: be32 "GMUE" | be64 uneven_end | be32 CRC32C. */
static void put_uneven_end(const struct stream *s, struct buf *out)
{
    if (!s->has_ids || s->uneven_end == 0 || !stream_stores_trimmed_state(s))
        return;
    buf_put_be32(out, UNEVEN_MAGIC);
    buf_put_be64(out, (uint64_t)s->uneven_end);
    buf_put_be32(out, crc32c(0, out->data + out->len - UNEVEN_BYTES, UNEVEN_BYTES));
}

/* Returns the rest of the snapshot. */
static struct slice read_uneven_end(struct slice bytes, int64_t *ret)
{
    struct reader r = reader_of(bytes);
    uint32_t magic = reader_be32(&r);
    int64_t end = (int64_t)reader_be64(&r);

    if (reader_be32(&r) != crc32c(0, bytes.data, MIN_OF(bytes.len, (size_t)UNEVEN_BYTES)) || r.bad || magic != UNEVEN_MAGIC)
        return bytes;
    *ret = end;
    return reader_slice(&r, reader_left(&r));
}

/* *ret_at: the offset as of which it is; 0 when there is none. */
static int read_snapshot(struct stream *s, struct producers *ps, struct txn_index *x, int64_t *ret_at)
{
    char *path = snapshot_path(s);
    struct buf bytes = {0};
    int64_t at = 0, uneven_end = 0;
    int32_t epoch = -1;
    int err = 0;

    if (file_read(path, SNAPSHOT_BYTES_MAX, &bytes) == 0 &&
        txn_index_decode(x, ps, read_uneven_end(buf_slice(&bytes), &uneven_end), &at, &epoch) == 0 && !snapshot_fits(s, at, epoch)) {
        producers_fini(ps);
        txn_index_fini(x);
        err = file_remove(path); /* it would fit again when the log has grown */
        at = 0;
    }
    buf_fini(&bytes);
    mem_free(path);
    s->uneven_end = MAX_OF((int64_t)s->uneven_end, MIN_OF(uneven_end, at));
    *ret_at = at;
    return err;
}

void stream_replay_batch(struct stream *s, struct txn_index *x, const struct batch_header *h, struct slice batch, int64_t hw)
{
    /* Not the batch's timestamp: that is the client's, who may send again what is years old. */
    stream_note_batch(s, h, PRODUCER_LOADED);
    if ((h->attributes & BATCH_ATTR_TRANSACTIONAL) && h->producer_id >= 0) {
        mutex_lock(&s->txn_mu);
        s->transactional = true;
        stream_replay_txn(&s->producers, x, h, batch);
        txn_index_trim(x, log_start(s->log), hw);
        mutex_unlock(&s->txn_mu);
    }
    s->producers_end = h->base_offset + h->last_offset_delta + 1;
    s->bytes_since_snapshot += h->length;
}

/* The log from producers_end on, into `x`, which readers may be looking at. */
static int read_log(struct stream *s, struct txn_index *x, int64_t hw) REQUIRES(s->mu)
{
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;
    int64_t start = log_start(s->log);
    int got;

    if (s->producers_end < start) {
        mutex_lock(&s->txn_mu);
        txn_index_forget_open(x, &s->producers);
        mutex_unlock(&s->txn_mu);
        producers_note_gap(&s->producers);
        if (!stream_recall_trimmed(s, start))
            producers_note_gap(&s->producers); /* also for those that it has added */
        s->producers_end = start;
    }
    if (s->producers_end >= log_end(s->log))
        return 0;
    log_cursor_init(&c, s->log, s->producers_end, 1u << 20);
    while ((got = log_cursor_next(&c, &h, &batch)) == 1) {
        if (s->followed && stream_table_is_stopping(s->table)) {
            got = ERR_CANCELLED;
            break;
        }
        stream_replay_batch(s, x, &h, batch, hw);
    }
    log_cursor_fini(&c);
    return got;
}

/* The first release also wrote snapshots on a former leader, without the batches that had come since. So what lies
 * behind the newest batch that a snapshot knows is read again, within a bound; usually that is nothing. */
static void doubt_snapshot(struct stream *s) REQUIRES(s->mu)
{
    int64_t known = producers_known_end(&s->producers);
    int64_t from = MAX_OF(s->producers_end - DOUBTED_RECORDS, MAX_OF(log_start(s->log), log_cleaned(s->log)));

    if (known >= 0 && !s->transactional) /* it had no transactions */
        s->producers_end = MIN_OF(s->producers_end, MAX_OF(known, from));
}

/* All from the beginning. Readers go on with the index that was until the new one is whole. */
static int read_again(struct stream *s, int64_t hw) REQUIRES(s->mu)
{
    struct txn_index x = {0}, old;
    int64_t start;
    int err;

    producers_fini(&s->producers);
    s->saved_end = 0;
    /* Also of an empty log: the file may be from before a power cut that took all. */
    err = read_snapshot(s, &s->producers, &x, &s->producers_end);
    for (uint32_t i = 0; i < s->producers.bucket_count; i++)
        for (const struct producer *p = s->producers.buckets[i]; p != NULL; p = p->next)
            if (p->decided_ms != 0)
                s->transactional = true;
    if (x.unstable.count + x.aborted.count != 0)
        s->transactional = true;
    if (s->transactional && s->uneven_end == 0) /* the snapshot does not say where they ended */
        s->uneven_end = s->producers_end;
    doubt_snapshot(s);
    start = log_start(s->log);
    if (s->producers_end >= start) /* otherwise read_log does it */
        (void)stream_recall_trimmed(s, start);
    stream_recall_outboxes(s);
    if (err == 0)
        err = read_log(s, &x, hw);
    if (err == 0) {
        mutex_lock(&s->txn_mu);
        old = s->txns;
        s->txns = x;
        mutex_unlock(&s->txn_mu);
        x = old;
    }
    txn_index_fini(&x);
    s->load_failed = err != 0;
    return err;
}

bool stream_must_reload(const struct stream *s)
{
    return s->load_failed || log_txn_news(s->log) / LOG_NEWS_CUT != s->news_seen / LOG_NEWS_CUT;
}

/* `again`: what is known is not to be built on. */
static int learn(struct stream *s, bool again) NO_THREAD_SAFETY_ANALYSIS
{
    int64_t hw;
    uint64_t news;
    uint32_t purges;
    int err;

    mutex_lock(&s->mu);
    hw = log_hw(s->log);
    news = log_txn_news(s->log);
    do {
        int64_t start = log_start(s->log);

        /* The marker of a transaction that is open here may be purged by now, or while the log is read. */
        purges = log_purges(s->log);
        if (again || stream_must_reload(s) || s->producers_end < log_cleaned(s->log))
            err = read_again(s, hw);
        else
            err = read_log(s, &s->txns, hw);
        again = err == 0 && log_purges(s->log) != purges;
        if (again)
            log_defer_purges(s->log);
        again |= err == ERR_OFFSET_RANGE && log_start(s->log) != start; /* a follower's moves without `mu` */
    } while (again);
    if (err == 0) {
        stream_recall_replaced(s);
        s->known_hw = hw;
        s->news_seen = news;
    }
    mutex_unlock(&s->mu);
    return err;
}

int stream_load_producers(struct stream *s)
{
    return learn(s, true);
}

int stream_read_new_batches(struct stream *s)
{
    return learn(s, false);
}

/* After a failure it is still behind, and the next reader has it tried again. */
void stream_catch_up(struct stream *s)
{
    int err = learn(s, false);

    s->catching_up = false;
    if (err == 0)
        stream_notify(s);
}

void stream_refresh_stable(struct stream *s)
{
    if (log_txn_news(s->log) != s->news_seen && learn(s, false) == 0)
        stream_notify(s);
}

/* Only the format with transactions stores this flag. */
static bool any_has_gap(const struct producers *ps)
{
    for (uint32_t i = 0; i < ps->bucket_count; i++)
        for (const struct producer *p = ps->buckets[i]; p != NULL; p = p->next)
            if (p->gap)
                return true;
    return false;
}

static void encode_snapshot(struct stream *s, struct buf *out) REQUIRES(s->mu) NO_THREAD_SAFETY_ANALYSIS
{
    if (s->load_failed || log_txn_news(s->log) != s->news_seen)
        return;
    put_uneven_end(s, out);
    if (s->transactional || any_has_gap(&s->producers)) /* whoever changes the index holds `mu`, too */
        txn_index_encode(&s->txns, &s->producers, s->producers_end, log_last_epoch(s->log), out);
    else
        producers_encode(&s->producers, s->producers_end, log_last_epoch(s->log), out);
}

/* Not of a stream that was read on a follower while its log grew: the snapshot would vouch for batches that these
 * producers never saw, and their repeats would be taken for new ones or refused. */
static void take_snapshot(struct stream *s) REQUIRES(s->save_mu)
{
    uint64_t since;

    buf_fini(&s->unsaved.bytes);
    mutex_lock(&s->mu);
    since = s->bytes_since_snapshot;
    s->unsaved = (struct producer_snapshot){.end = s->producers_end, .cuts = s->news_seen / LOG_NEWS_CUT, .covered_bytes = since};
    if (since != 0 && !s->deleted && !s->closed && log_failed(s->log) == 0 && s->producers_end == log_end(s->log))
        encode_snapshot(s, &s->unsaved.bytes);
    mutex_unlock(&s->mu);
}

static int write_snapshot(struct stream *s) REQUIRES(s->save_mu)
{
    char *path;
    int err;

    if (s->unsaved.bytes.len == 0)
        return 0;
    path = snapshot_path(s);
    err = file_replace(path, s->unsaved.bytes.data, s->unsaved.bytes.len);
    mem_free(path);
    buf_fini(&s->unsaved.bytes);
    if (err != 0)
        return err;
    mutex_lock(&s->mu);
    s->bytes_since_snapshot -= s->unsaved.covered_bytes;
    s->saved_end = s->unsaved.end;
    mutex_unlock(&s->mu);
    return 0;
}

/* A truncation would invalidate a snapshot of uncommitted batches, and the whole log would have to be read.
 * Such a snapshot therefore stays in memory until a later call. */
static int save_when_committed(struct stream *s)
{
    int err = 0;

    mutex_lock(&s->save_mu);
    if (s->unsaved.bytes.len == 0 || s->deleted || s->closed || s->unsaved.cuts != log_txn_news(s->log) / LOG_NEWS_CUT)
        take_snapshot(s);
    if (s->unsaved.end <= log_hw(s->log))
        err = write_snapshot(s);
    mutex_unlock(&s->save_mu);
    return err;
}

/* Compaction invalidates an older snapshot, and a follower's start moves without save_producers_below. */
bool stream_snapshot_is_due(struct stream *s)
{
    int64_t cleaned = log_cleaned(s->log), start = log_start(s->log);
    bool due;

    mutex_lock(&s->mu);
    due = s->bytes_since_snapshot >= SNAPSHOT_EVERY_BYTES ||
          (s->bytes_since_snapshot != 0 &&
           (s->saved_end < cleaned || (s->saved_end < start && producers_any_below(&s->producers, start))));
    mutex_unlock(&s->mu);
    return due;
}

int stream_save_producers(struct stream *s)
{
    int err;

    mutex_lock(&s->save_mu);
    take_snapshot(s);
    err = write_snapshot(s);
    mutex_unlock(&s->save_mu);
    return err;
}

void stream_tend_producers(struct stream *s, int64_t now_ms, int64_t max_idle_ms)
{
    int64_t cleaned = log_cleaned(s->log), gone_below = MAX_OF(log_start(s->log), cleaned);

    if (s->followed && !atomic_exchange(&s->catching_up, true)) /* a batch may have arrived as the last catch-up ended */
        stream_catch_up(s);
    mutex_lock(&s->mu);
    (void)producers_expire(&s->producers, now_ms - max_idle_ms, now_ms);
    stream_forget_trimmed(s);
    mutex_lock(&s->txn_mu);
    txn_index_trim(&s->txns, gone_below, s->known_hw);
    mutex_unlock(&s->txn_mu);
    mutex_unlock(&s->mu);
    if (stream_snapshot_is_due(s))
        warn_if_unsaved(s, save_when_committed(s));
}

size_t stream_producer_count(struct stream *s)
{
    size_t n;

    mutex_lock(&s->mu);
    n = s->producers.count;
    mutex_unlock(&s->mu);
    return n;
}

void stream_each_producer(struct stream *s, void (*fn)(const struct stream_producer *p, void *arg), void *arg)
{
    mutex_lock(&s->mu);
    for (uint32_t i = 0; i < s->producers.bucket_count; i++)
        for (const struct producer *p = s->producers.buckets[i]; p != NULL; p = p->next) {
            const struct producer_batch *last = p->count == 0 ? NULL : &p->batches[p->count - 1];
            struct stream_producer told = {
                .id = p->id,
                .epoch = p->epoch,
                .last_sequence = last == NULL ? -1 : last->last_sequence,
                .last_timestamp = last == NULL ? -1 : last->timestamp,
                .coordinator_epoch = p->coordinator_epoch,
                .txn_first = p->txn_first,
            };

            if (p->epoch >= 0)
                fn(&told, arg);
        }
    mutex_unlock(&s->mu);
}
