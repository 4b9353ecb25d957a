/* Appending what clients produce: the checks before the mutex, then sequence, log and news under it. */
#include "stream/stream_priv.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "log/topic_compaction.h"
#include "stream/import_check.h"

static enum stream_fault fault(enum stream_fault f, const char *phrase, const char **why)
{
    *why = phrase;
    return f;
}

static void set_max_time(uint8_t *data, struct batch_header *h, int64_t ms)
{
    h->max_timestamp = ms;
    be64_put(data + 35, (uint64_t)ms);
    h->crc = crc32c(0, data + 21, h->length - 21);
    be32_put(data + 17, h->crc);
}

bool stream_check_records(uint8_t *data, struct batch_header *h, struct slice records)
{
    int64_t newest = h->max_timestamp, next = h->base_offset;
    struct record_iter it;
    struct record rec;
    int32_t n = 0;
    int got;

    record_iter_init(&it, h, records);
    while ((got = record_iter_next(&it, &rec)) == 1) {
        if (!batch_accept_offset(h, rec.offset, &next))
            return false;
        n++;
        newest = MAX_OF(newest, rec.timestamp);
    }
    if (got != 0 || n != h->record_count)
        return false;
    if (newest != h->max_timestamp)
        set_max_time(data, h, newest);
    return true;
}

/* LogAppendTime: maximum timestamp and the type bit change, hence the CRC. The records' own deltas stay;
 * readers go by the maximum. */
static void stamp_append_time(uint8_t *data, struct batch_header *h, int64_t now_ms)
{
    h->attributes |= BATCH_ATTR_LOG_APPEND_TIME;
    be16_put(data + 21, h->attributes);
    set_max_time(data, h, now_ms);
}

static enum stream_fault check_framing(const uint8_t *data, size_t len, const struct stream_rules *rules,
                                       struct batch_header *h, const char **why)
{
    int err;

    if (len < 17)
        return fault(STREAM_FAULT_INVALID, "a partition's data holds no batch", why);
    if (data[16] < 2)
        return fault(STREAM_FAULT_FORMAT, "record batches must have magic 2", why);
    err = batch_header_read(data, len, h);
    if (err == ERR_MORE)
        return fault(STREAM_FAULT_CORRUPT, "the batch is shorter than its header", why);
    if (err != 0 && be32_get(data + 8) < BATCH_HEADER_SIZE - 12)
        return fault(STREAM_FAULT_CORRUPT, "the batch is shorter than its header", why);
    if (err != 0)
        return fault(STREAM_FAULT_INVALID, "the batch header is malformed", why);
    if (h->length > len)
        return fault(STREAM_FAULT_CORRUPT, "the batch is longer than the bytes sent", why);
    if (h->length < len)
        return fault(STREAM_FAULT_INVALID, "a partition's data must be exactly one batch", why);
    if (len > rules->max_batch_bytes)
        return fault(STREAM_FAULT_TOO_LARGE, "the batch is larger than max.message.bytes", why);
    if (!batch_crc_ok(data, h))
        return fault(STREAM_FAULT_CORRUPT, "the batch failed its checksum", why);
    return STREAM_OK;
}

static enum stream_fault check_header(const struct batch_header *h, const char **why)
{
    if (h->base_offset != 0)
        return fault(STREAM_FAULT_INVALID, "the base offset of a produced batch must be 0", why);
    if (h->record_count <= 0 || h->last_offset_delta != h->record_count - 1)
        return fault(STREAM_FAULT_INVALID, "the batch's record count and last offset differ", why);
    if (h->attributes & BATCH_ATTR_CONTROL)
        return fault(STREAM_FAULT_INVALID, "clients may not write control batches", why);
    if (h->attributes & (BATCH_ATTR_DELETE_HORIZON | BATCH_ATTR_PURGED))
        return fault(STREAM_FAULT_INVALID, "the batch has an attribute that only compaction sets", why);
    if ((h->attributes & BATCH_ATTR_TRANSACTIONAL) && h->producer_id < 0)
        return fault(STREAM_FAULT_INVALID, "a transactional batch requires a producer id", why);
    if ((h->attributes & BATCH_ATTR_CODEC) > BATCH_ZSTD)
        return fault(STREAM_FAULT_INVALID, "the batch names an unknown codec", why);
    if (h->producer_id >= STREAM_OWN_PRODUCERS)
        return fault(STREAM_FAULT_INVALID, "the producer id is outside the range assigned to clients", why);
    if (h->producer_id >= 0 && (h->base_sequence < 0 || h->producer_epoch < 0))
        return fault(STREAM_FAULT_INVALID, "a producer id requires an epoch and a sequence", why);
    return STREAM_OK;
}

static enum stream_fault check_imported_header(const struct batch_header *h, const char **why)
{
    if (!batch_is_imported(h) || h->base_sequence != -1 || h->attributes > BATCH_ZSTD)
        return fault(STREAM_FAULT_INVALID, "an imported batch may have a codec, but no other attribute and no sequence", why);
    if (h->last_offset_delta >= BATCH_IMPORT_OFFSETS_MAX || h->record_count - 1 > h->last_offset_delta)
        return fault(STREAM_FAULT_INVALID, "the imported batch covers too many or too few offsets", why);
    if (h->record_count == 0 &&
        (h->length != BATCH_HEADER_SIZE || h->attributes != 0 || h->base_timestamp != -1 || h->max_timestamp != -1))
        return fault(STREAM_FAULT_INVALID, "an imported batch without records must have no data, codec or timestamp", why);
    *why = NULL;
    return STREAM_OK;
}

static enum stream_fault check_content(uint8_t *data, size_t len, const struct stream_rules *rules, int64_t now_ms,
                                       struct batch_header *h, const char **why)
{
    if ((h->attributes & BATCH_ATTR_CODEC) == BATCH_NONE &&
        !stream_check_records(data, h, slice_of(data + BATCH_HEADER_SIZE, len - BATCH_HEADER_SIZE)))
        return fault(STREAM_FAULT_INVALID, "the batch's records do not parse", why);
    if (rules->log_append_time)
        stamp_append_time(data, h, now_ms);
    else if (rules->timestamp_after_max_ms != INT64_MAX && h->max_timestamp > now_ms &&
             h->max_timestamp - now_ms > rules->timestamp_after_max_ms)
        return fault(STREAM_FAULT_TIMESTAMP, "a timestamp is too far in the future", why);
    else if (rules->bounds_age && h->base_timestamp >= 0 && now_ms - h->base_timestamp > rules->timestamp_before_max_ms)
        return fault(STREAM_FAULT_TIMESTAMP, "a timestamp is too far in the past", why);
    *why = NULL;
    return STREAM_OK;
}

enum stream_fault stream_check(uint8_t *data, size_t len, const struct stream_rules *rules, int64_t now_ms,
                               struct batch_header *ret, const char **why)
{
    enum stream_fault f = check_framing(data, len, rules, ret, why);

    if (f == STREAM_OK)
        f = check_header(ret, why);
    return f != STREAM_OK ? f : check_content(data, len, rules, now_ms, ret, why);
}

enum stream_fault stream_check_imported(uint8_t *data, size_t len, const struct stream_rules *rules, int64_t now_ms,
                                        struct batch_header *ret, const char **why)
{
    enum stream_fault f = check_framing(data, len, rules, ret, why);

    if (f == STREAM_OK)
        f = check_imported_header(ret, why);
    return f != STREAM_OK || ret->record_count == 0 ? f : check_content(data, len, rules, now_ms, ret, why);
}

/* Checks an imported batch's position, and removes its producer id. */
static int admit_imported(struct stream *s, uint8_t *data, struct batch_header *h) REQUIRES(s->mu)
{
    if (h->base_offset != log_end(s->log))
        return ERR_OUT_OF_ORDER;
    h->producer_id = BATCH_NO_PRODUCER;
    batch_header_write(data, h);
    return 0;
}

static int append_locked(struct stream *s, uint8_t *data, const struct batch_header *h, int64_t voucher, int64_t now_ms,
                         struct log_commit *commit, struct stream_appended *ret) REQUIRES(s->mu)
{
    const struct producer_batch *repeated = NULL;
    struct batch_header appended = *h;
    int err = 0;

    ret->append_time = h->attributes & BATCH_ATTR_LOG_APPEND_TIME ? h->max_timestamp : -1;
    ret->duplicate = false;
    if (s->deleted)
        return ERR_NOT_FOUND;
    if (s->closed || !stream_table_admits(s->table, s->partition) || !stream_is_aligned(s))
        return ERR_NOT_LEADER;
    if (GM_UNLIKELY(batch_is_imported(h)))
        err = admit_imported(s, data, &appended);
    else if (h->producer_id >= 0)
        err = producers_check(&s->producers, h, &repeated);
    if (err == ERR_DUPLICATE) {
        ret->base = repeated->base_offset;
        ret->next = producer_batch_end(repeated);
        if (ret->append_time >= 0)
            ret->append_time = repeated->timestamp;
        ret->duplicate = true;
    } else if (err != 0) {
        return err;
    } else {
        if (s->has_ids) {
            stream_keep_time(s, data, &appended, now_ms);
            ret->append_time = ret->append_time < 0 ? -1 : appended.max_timestamp;
        }
        if (GM_UNLIKELY(h->attributes & BATCH_ATTR_TRANSACTIONAL))
            err = stream_append_txn_batch(s, data, h, voucher, &ret->base);
        else
            err = log_append_encoded(s->log, data, h->length, &ret->base);
        if (err != 0)
            return err;
        ret->next = ret->base + h->last_offset_delta + 1;
        appended.base_offset = ret->base;
        stream_note_batch(s, &appended, now_ms);
        if (s->producers_end == ret->base)
            s->producers_end = ret->next;
        s->bytes_since_snapshot += h->length;
        if (!log_replicated(s->log)) /* else when the high watermark moves */
            stream_notify(s);
    }
    ret->start = stream_start(s);
    if (commit != NULL)
        log_commit_add(commit, s->log, ret->next);
    return 0;
}

bool stream_reaches_flush(const struct stream *s, int64_t most, int64_t records)
{
    return most != INT64_MAX && log_end(s->log) - log_synced(s->log) + records >= most;
}

int stream_append_vouched(struct stream *s, uint8_t *data, const struct batch_header *h, int64_t voucher,
                          int64_t now_ms, struct log_commit *commit, struct stream_appended *ret)
{
    int err;

    MAGIC_CHECK(s, STREAM_MAGIC);
    mutex_lock(&s->mu);
    err = append_locked(s, data, h, voucher, now_ms, commit, ret);
    mutex_unlock(&s->mu);
    return err;
}
