/* Decides whether compaction keeps, rewrites or drops one batch.
 *
 * A batch keeps its offsets, epoch, producer, sequence and codec even when it loses records. Data to be
 * removed later (a tombstone, a marker whose transaction has no batch left, the header of a producer's last
 * batch) first gets a delete horizon. As in Kafka (KIP-534), the horizon is stored in the base timestamp, so
 * it survives restarts and does not depend on a client's clock. */
#include "base/crc32c.h"
#include "log/compaction_private.h"
#include "log/trimmed_outbox_dedup.h"

#define RETENTION_MAX_MS (1000ll * 365 * 86400000) /* record timestamps are deltas from the horizon */

void batch_header_write(uint8_t *data, const struct batch_header *h)
{
    batch_assign(data, h->base_offset, h->leader_epoch);
    be32_put(data + 8, h->length - 12);
    data[16] = 2;
    be16_put(data + 21, h->attributes);
    be32_put(data + 23, (uint32_t)h->last_offset_delta);
    be64_put(data + 27, (uint64_t)h->base_timestamp);
    be64_put(data + 35, (uint64_t)h->max_timestamp);
    be64_put(data + 43, (uint64_t)h->producer_id);
    be16_put(data + 51, (uint16_t)h->producer_epoch);
    be32_put(data + 53, (uint32_t)h->base_sequence);
    be32_put(data + 57, (uint32_t)h->record_count);
    be32_put(data + 17, crc32c(0, data + 21, h->length - 21));
}

/* ---- fillers ---- */

bool batch_is_filler(const struct batch_header *h)
{
    return h->length == BATCH_HEADER_SIZE && h->record_count == 0 && h->producer_id < 0;
}

bool batches_were_purged(struct slice batches)
{
    struct batch_header h;

    for (size_t at = 0; at < batches.len && batch_header_read(batches.data + at, batches.len - at, &h) == 0;
         at += h.length)
        if (h.attributes & BATCH_ATTR_PURGED)
            return true;
    return false;
}

void batches_begin_at(uint8_t *batches, size_t len, int64_t offset)
{
    struct batch_header h;

    if (batch_header_read(batches, len, &h) != 0 || !batch_is_filler(&h) || h.base_offset >= offset ||
        batch_next(&h) <= offset || !batch_crc_ok(batches, &h))
        return;
    h.last_offset_delta -= (int32_t)(offset - h.base_offset);
    h.base_offset = offset;
    batch_header_write(batches, &h);
}

/* ---- records ---- */

bool pass_records(struct pass *p, const struct batch_header *h, const uint8_t *data, struct slice *ret)
{
    enum batch_codec codec = (enum batch_codec)(h->attributes & BATCH_ATTR_CODEC);
    struct record_iter it;
    struct record r;
    int rc;

    *ret = slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE);
    if (codec != BATCH_NONE) {
        buf_clear(&p->plain);
        rc = batch_decompress(codec, *ret, CLEAN_PLAIN_MAX, &p->plain);
        p->opaque = p->opaque || rc == ERR_TOO_LARGE || rc == ERR_NOMEM;
        if (rc != 0)
            return false;
        *ret = buf_slice(&p->plain);
    }
    record_iter_init(&it, h, *ret);
    while ((rc = record_iter_next(&it, &r)) == 1)
        ;
    return rc == 0;
}

static int64_t length_of(struct slice s)
{
    return s.data == NULL ? -1 : (int64_t)s.len;
}

static void put_record(struct buf *b, const struct batch_header *h, const struct record *r)
{
    int64_t time = (int64_t)((uint64_t)r->timestamp - (uint64_t)h->base_timestamp);
    int64_t offset = r->offset - h->base_offset;

    buf_put_varint(b, (int64_t)(1 + varint_len(time) + varint_len(offset) + varint_len(length_of(r->key)) +
                                r->key.len + varint_len(length_of(r->value)) + r->value.len +
                                varint_len(r->header_count) + r->headers.len));
    buf_put_u8(b, 0);
    buf_put_varint(b, time);
    buf_put_varint(b, offset);
    buf_put_varint(b, length_of(r->key));
    buf_put_slice(b, r->key);
    buf_put_varint(b, length_of(r->value));
    buf_put_slice(b, r->value);
    buf_put_varint(b, r->header_count);
    buf_put_slice(b, r->headers);
}

/* Whether a later record with the same key supersedes it. Keyless records predate the compact policy and are
 * dropped, as in Kafka. */
static bool is_obsolete(const struct pass *p, const struct record *r)
{
    return r->offset < p->mapped && (r->key.data == NULL || key_map_get(&p->keys, r->key) > r->offset);
}

/* Encodes header `to` and the surviving records of `h` into p->batch. */
static int encode(struct pass *p, const struct batch_header *h, struct slice records, struct batch_header *to,
                  bool purge)
{
    struct record_iter it;
    struct record r;
    int err = 0;

    buf_clear(&p->records);
    record_iter_init(&it, h, records);
    for (bool first = true; to->record_count != 0 && record_iter_next(&it, &r) == 1;) {
        if (!(h->attributes & BATCH_ATTR_CONTROL) && (is_obsolete(p, &r) || (purge && r.value.data == NULL)))
            continue;
        to->max_timestamp = first ? r.timestamp : MAX_OF(to->max_timestamp, r.timestamp);
        first = false;
        put_record(&p->records, to, &r);
    }
    if (h->producer_id >= LOG_RELAY_ID_MIN) /* else a retry of a removed record would appear new */
        to->max_timestamp = h->max_timestamp;
    buf_clear(&p->batch);
    (void)buf_reserve(&p->batch, BATCH_HEADER_SIZE);
    buf_advance(&p->batch, BATCH_HEADER_SIZE);
    if (to->record_count == 0)
        to->attributes &= (uint16_t)~BATCH_ATTR_CODEC;
    else
        err = batch_compress((enum batch_codec)(to->attributes & BATCH_ATTR_CODEC), BATCH_LEVEL_DEFAULT,
                             buf_slice(&p->records), &p->batch);
    if (err == 0 && p->batch.len > BATCH_BYTES_MAX)
        err = ERR_TOO_LARGE;
    to->length = (uint32_t)p->batch.len;
    if (err == 0)
        batch_header_write(p->batch.data, to);
    return err;
}

/* ---- horizons ---- */

static bool has_horizon(const struct batch_header *h)
{
    return (h->attributes & BATCH_ATTR_DELETE_HORIZON) != 0;
}

static void set_horizon(const struct pass *p, struct batch_header *h, int64_t retention_ms)
{
    h->attributes |= BATCH_ATTR_DELETE_HORIZON;
    h->base_timestamp = p->rules->now_ms + MIN_OF(retention_ms, (int64_t)RETENTION_MAX_MS);
}

/* The log's last batch keeps its tombstones, as in Kafka's active segment: kafkajs refetches an empty batch
 * endlessly while nothing follows it. */
static bool is_kept_for_now(const struct pass *p, const struct batch_header *h)
{
    return p->opaque || batch_next(h) >= p->survey.stable;
}

static void await_horizon(struct pass *p, const struct batch_header *h)
{
    p->waits = true;
    if (!is_kept_for_now(p, h))
        p->due_ms = MIN_OF(p->due_ms, h->base_timestamp);
}

/* The horizon may have been set by another replica, so also require that this one has cleaned the batch. */
static bool may_purge(const struct pass *p, const struct batch_header *h)
{
    return has_horizon(h) && h->base_timestamp <= p->rules->now_ms && batch_next(h) <= p->cleaned &&
           !is_kept_for_now(p, h) && !purges_are_deferred(p->log);
}

/* ---- batches ---- */

/* A marker is kept as long as any batch of its transaction. A producer's last marker carries its epoch. */
static int filter_marker(struct pass *p, struct writer *w, const struct batch_header *h, const uint8_t *data,
                         struct filter_result *ret)
{
    bool last = w->last == h->base_offset;
    struct batch_header to = *h;
    struct slice records;

    if (w->kept_open || (last && w->kept) || !pass_records(p, h, data, &records))
        return 0;
    if (may_purge(p, h)) {
        *ret = (struct filter_result){.action = FILTER_DROP, .purged = true};
        return 0;
    }
    if (!has_horizon(h))
        set_horizon(p, &to, MAX_OF(p->rules->delete_retention_ms, last ? p->rules->producer_idle_ms : 0));
    await_horizon(p, &to);
    if (has_horizon(h))
        return 0;
    ret->action = FILTER_REWRITE;
    return encode(p, h, records, &to, false);
}

/* Handles a batch with no records left. The header of a producer's last batch carries its sequence. It is
 * kept while the producer may return (an outbox always may), or while an earlier batch would give a wrong
 * sequence. */
static int filter_empty(struct pass *p, const struct writer *w, const struct batch_header *h,
                        struct batch_header *to, struct filter_result *ret)
{
    bool needed = (w != NULL && w->kept) || h->producer_id >= LOG_OUTBOX_ID_MIN;

    if (h->producer_id < 0 || (w != NULL && w->last_data > h->base_offset) ||
        (!needed && h->record_count == 0 && h->base_timestamp <= p->rules->now_ms)) {
        ret->action = FILTER_DROP;
        return 0;
    }
    if (h->record_count != 0)
        set_horizon(p, to, p->rules->producer_idle_ms);
    if (!needed)
        await_horizon(p, to);
    if (h->record_count == 0)
        return 0;
    ret->action = FILTER_REWRITE;
    return encode(p, h, SLICE_NONE, to, false);
}

static int filter_data(struct pass *p, const struct writer *w, const struct batch_header *h,
                       const uint8_t *data, struct filter_result *ret)
{
    struct batch_header to = *h;
    struct slice records = SLICE_NONE;
    int32_t tombstones = 0;
    struct record_iter it;
    struct record r;

    to.record_count = 0;
    if (h->record_count != 0 && !survey_is_aborted(&p->survey, h)) {
        if (!pass_records(p, h, data, &records))
            return 0;
        for (record_iter_init(&it, h, records); record_iter_next(&it, &r) == 1;) {
            if (is_obsolete(p, &r))
                continue;
            to.record_count++;
            tombstones += r.value.data == NULL;
        }
    }
    ret->purged = tombstones != 0 && may_purge(p, h);
    if (ret->purged) {
        to.record_count -= tombstones;
        to.attributes |= BATCH_ATTR_PURGED;
    } else if (tombstones != 0 && batch_next(h) <= p->mapped) {
        if (!has_horizon(h))
            set_horizon(p, &to, p->rules->delete_retention_ms);
        await_horizon(p, &to);
    }
    ret->removed = h->record_count - to.record_count;
    if (to.record_count == 0)
        return filter_empty(p, w, h, &to, ret);
    if (ret->removed == 0 && to.attributes == h->attributes)
        return 0;
    ret->action = FILTER_REWRITE;
    return encode(p, h, records, &to, ret->purged);
}

int pass_filter(struct pass *p, const struct batch_header *h, const uint8_t *data, struct filter_result *ret)
{
    struct writer *w = survey_writer(&p->survey, h->producer_id);
    bool control = (h->attributes & BATCH_ATTR_CONTROL) != 0;
    int err = 0;

    *ret = (struct filter_result){.action = batch_next(h) <= p->start ? FILTER_DROP : FILTER_KEEP};
    if (ret->action == FILTER_DROP || h->base_offset >= p->mapped)
        return 0;
    if (!control)
        err = filter_data(p, w, h, data, ret);
    else if (w != NULL)
        err = filter_marker(p, w, h, data, ret);
    if (w != NULL && ret->action != FILTER_DROP) {
        w->kept = true;
        w->kept_open = !control && (w->kept_open || (h->attributes & BATCH_ATTR_TRANSACTIONAL));
    }
    return err;
}
