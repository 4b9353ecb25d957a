#include "stream/remote.h"

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "stream/redis_entries.h"
#include "stream/stream_priv.h"

enum { SEARCH_BYTES = 8 << 20, PLAIN_MAX = 256 << 20 };

static struct remote_tier *tier_of(const struct stream *s)
{
    return stream_table_remote_tier(s->table);
}

bool stream_remote_range(const struct stream *s, struct remote_range *ret)
{
    return tier_of(s) != NULL && tier_of(s)->range(tier_of(s), s, ret);
}

int64_t stream_start(const struct stream *s)
{
    int64_t local = log_start(s->log); /* first, because it moves after the remote end */
    struct remote_range remote;
    int64_t start;

    if (GM_LIKELY(!stream_remote_range(s, &remote)))
        return local;
    start = MAX_OF(remote.start, atomic_load(&s->trimmed));
    return remote.end >= local || remote.may_be_outdated ? MIN_OF(local, start) : local;
}

/* Whether a shorter log restarts at the remote end. Otherwise the remote range is truncated to the log. */
static bool continues_after(const struct stream *s, const struct remote_range *remote)
{
    return !remote->inherited || log_end(s->log) == 0;
}

bool stream_is_behind_remote(const struct stream *s)
{
    struct remote_range remote;

    return stream_remote_range(s, &remote) && continues_after(s, &remote) && log_end(s->log) < remote.end;
}

int64_t stream_remote_older_end(struct stream *s, int64_t timestamp_ms)
{
    struct remote_expiry older = {timestamp_ms, INT64_MAX, INT64_MAX, INT64_MAX};

    return tier_of(s)->expired_end(tier_of(s), s, &older);
}

/* ---- reading ---- */

int stream_read_remote(struct stream *s, const struct remote_read *r, struct log_span *ret)
{
    *ret = (struct log_span){.fd = -1};
    if (r->offset >= log_start(s->log) || r->offset < stream_start(s))
        return ERR_OFFSET_RANGE;
    return tier_of(s)->read(tier_of(s), s, r, ret);
}

/* Returns 1 and the first record from `from` on that is not older, 0, or an error. */
static int search_span(const struct log_span *span, int64_t from, int64_t timestamp_ms, struct record *ret)
{
    struct buf plain = {0};
    struct batch_header h;
    struct record_iter it;
    int found = 0;

    for (size_t at = 0; at < span->len && found == 0; at += h.length) {
        CHECK(batch_header_read(span->data + at, span->len - at, &h) == 0);
        if (h.max_timestamp < timestamp_ms)
            continue;
        buf_clear(&plain);
        found = batch_decompress((enum batch_codec)(h.attributes & BATCH_ATTR_CODEC),
                                 slice_of(span->data + at + BATCH_HEADER_SIZE, h.length - BATCH_HEADER_SIZE),
                                 PLAIN_MAX, &plain);
        record_iter_init(&it, &h, buf_slice(&plain));
        while (found == 0 && (found = record_iter_next(&it, ret)) == 1)
            found = ret->offset >= from && ret->timestamp >= timestamp_ms;
    }
    buf_fini(&plain);
    return found;
}

static int search_remote(struct stream *s, int64_t end, int64_t timestamp_ms, struct record *ret)
{
    struct remote_read r = {.offset = stream_start(s),
                            .end = INT64_MAX,
                            .max_bytes = SEARCH_BYTES,
                            .may_wait = true,
                            .is_search = true};
    struct log_span span;
    int found = 0;

    while (found == 0 && r.offset < end) {
        found = tier_of(s)->skip_older(tier_of(s), s, timestamp_ms, &r.offset);
        if (found != 0 || r.offset >= end || (found = stream_read_remote(s, &r, &span)) != 0)
            break;
        found = search_span(&span, r.offset, timestamp_ms, ret);
        r.offset = span.next;
        log_span_release(&span);
    }
    return found;
}

int stream_find_time(struct stream *s, int64_t timestamp_ms, int64_t *ret_offset, int64_t *ret_timestamp)
{
    for (;;) {
        int64_t local = log_start(s->log), start = stream_start(s);
        struct record found;
        int err = search_remote(s, local, timestamp_ms, &found);

        if (err == 1) {
            *ret_offset = found.offset;
            *ret_timestamp = found.timestamp;
            return 0;
        }
        if (err == ERR_OFFSET_RANGE && stream_start(s) != start)
            continue;
        if (err != 0)
            return err;
        err = log_find_timestamp(s->log, timestamp_ms, ret_offset, ret_timestamp);
        if (log_start(s->log) == local ||
            stream_start(s) == log_start(s->log)) /* no record has changed tiers */
            return err;
    }
}

/* ---- uploads and retention ---- */

uint64_t stream_bytes_from(struct stream *s, int64_t offset, bool only_sealed)
{
    struct log_segment_info *segments;
    size_t count = stream_segments(s, &segments);
    uint64_t bytes = 0;

    for (const struct log_segment_info *g = segments; g < segments + count; g++) {
        int64_t records = g->next - MAX_OF(g->base, offset);

        if (records > 0 && !(only_sealed && g->active))
            bytes += (uint64_t)((double)g->bytes * (double)records / (double)(g->next - g->base));
    }
    mem_free(segments);
    return bytes;
}

int64_t stream_upload_end(struct stream *s, const struct stream_retention *local, int64_t now_ms)
{
    int64_t stable = stream_last_stable(s), expired = stream_retained_start(s, local, now_ms, &(unsigned){0});
    int64_t end = MIN_OF(expired, stable), synced_end = -1;
    struct log_segment_info *segments;
    size_t count = stream_segments(s, &segments);

    for (size_t i = 0; i < count && !segments[i].active && segments[i].next <= stable; i++) {
        end = MAX_OF(end, segments[i].next);
        if (segments[i].next <= log_synced(s->log))
            synced_end = segments[i].next;
    }
    mem_free(segments);
    if (end <= log_start(s->log) || log_request_synced(s->log, end))
        return end;
    return MAX_OF(synced_end, MIN_OF(MIN_OF(expired, stable), log_synced(s->log)));
}

int64_t stream_object_end(struct stream *s, int64_t base, int64_t end)
{
    struct log_segment_info *segments;
    size_t count = stream_segments(s, &segments);

    for (size_t i = 0; i < count; i++)
        if (segments[i].next > base && !segments[i].active)
            end = MIN_OF(end, segments[i].next);
    mem_free(segments);
    return end;
}

int64_t stream_local_retention_start(struct stream *s, const struct stream_retention *local, int64_t now_ms)
{
    return stream_retained_start(s, local, now_ms, &(unsigned){0});
}

void stream_drop_uploaded(struct stream *s, int64_t start)
{
    struct remote_range remote;

    if (start > log_start(s->log) && stream_remote_range(s, &remote))
        (void)stream_drop_local(s, MIN_OF(start, remote.end));
}

void stream_retain_remote(struct stream *s, const struct stream_retention *r, int64_t now_ms)
{
    int64_t before_ms = r->max_age_ms < 0 ? INT64_MIN : now_ms - r->max_age_ms, start;
    struct remote_expiry e = {.before_ms = before_ms,
                              .uploaded_before_ms = r->ages_from_append ? before_ms : INT64_MAX,
                              .end = stream_age_limit_end(s, r),
                              .kept_bytes = INT64_MAX};
    struct remote_range remote;

    if (!stream_remote_range(s, &remote) || stream_start(s) >= remote.end)
        return;
    if (r->max_bytes >= 0)
        e.kept_bytes = r->max_bytes - (int64_t)stream_bytes_from(s, remote.end, false);
    start = (remote.max_timestamp < before_ms && !r->ages_from_append) || e.kept_bytes <= 0
                ? remote.end
                : tier_of(s)->expired_end(tier_of(s), s, &e);
    (void)stream_trim(s, start, &start);
}

int stream_store_start(struct stream *s)
{
    return stream_remote_range(s, &(struct remote_range){0}) ? tier_of(s)->store_start(tier_of(s), s) : 0;
}

/* ---- a log that is behind the remote tier ---- */

/* An open transaction may end differently here than in the cluster that uploaded it. */
static int64_t agreed_end(struct stream *s, const struct remote_range *remote) REQUIRES(s->mu)
{
    int64_t end = log_end(s->log);

    mutex_lock(&s->txn_mu);
    if (remote->inherited)
        end = MAX_OF(txn_index_stable(&s->txns, end), log_start(s->log));
    mutex_unlock(&s->txn_mu);
    return end;
}

bool stream_is_aligned(struct stream *s)
{
    struct remote_range remote;

    if (GM_UNLIKELY(!s->aligned))
        s->aligned =
            !s->restarting && (!stream_remote_range(s, &remote) || agreed_end(s, &remote) >= remote.end);
    return s->aligned;
}

/* Without the mutex: this waits for a sync round, which may wait for a worker. */
static void restart_at(struct stream *s, int64_t start)
{
    int err = log_restart_at(s->log, start);

    if (err == 0)
        err = stream_load_producers(s);
    diag_warn("a topic partition has lost local records and continues after those in the bucket",
              "topic=%s index=%u offset=%lld error=%s", s->topic, s->index, (long long)start,
              err == 0 ? "none" : err_name(err));
    mutex_lock(&s->mu);
    s->restarting = false;
    mutex_unlock(&s->mu);
}

int64_t stream_align_with_remote(struct stream *s)
{
    struct remote_range remote;
    int64_t end = INT64_MAX;
    bool restarts = false;

    mutex_lock(&s->mu);
    if (!s->closed && !stream_is_aligned(s) && stream_remote_range(s, &remote)) {
        restarts = s->restarting = continues_after(s, &remote);
        end = restarts ? end : agreed_end(s, &remote);
    }
    mutex_unlock(&s->mu);
    if (restarts)
        restart_at(s, remote.end);
    return end;
}
