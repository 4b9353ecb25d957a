/* Converts produced records that cannot be appended as received: legacy message sets (Produce 0 to 2), and
 * batches for topics with their own compression.type.
 *
 * A codec takes milliseconds, which would stall the worker's other connections. Conversion therefore runs on
 * a background thread; the request then reruns (KAFKA_RETRY) and picks up the result. As in Kafka, a batch
 * that already has the topic's codec is kept, regardless of its compression level.
 *
 * Every compressed batch is decompressed once, as in Kafka: its records must parse, have keys if the topic is
 * compacted, and be no newer than its header says. Small batches are checked on the worker. A batch with
 * wrong offset deltas is recompressed with correct ones. So is one with padding or several compressed
 * streams, which Kafka stores unchanged but which stops librdkafka consumers. */
#include "protocols/kafka/batch_convert.h"

#include "base/memory_budget.h"
#include "base/err.h"
#include "base/mem.h"
#include "log/imported_batch.h"
#include "log/legacy_message_set.h"
#include "protocols/kafka/config_table.h"

#define KEYLESS_MAX 1000       /* keyless records listed in the response, per batch */
#define CODEC_START_BYTES 1024 /* a codec's startup cost, in bytes decompressed */

struct conversion {
    unsigned part;
    bool old;          /* a message set */
    bool keep;         /* keep the producer's codec */
    uint8_t codec;     /* else this one */
    bool keyed;        /* its topic is compacted */
    bool limits_time;  /* its topic sets or inherits a timestamp limit */
    int64_t oldest_ms; /* the lowest timestamp allowed; INT64_MIN: any */
    int level;
    struct buf in, out; /* owned */
    struct buf keyless; /* owned: be32 indexes of records without a key */
    int err;
};

struct kafka_convert {
    struct kafka_async async;
    struct bg_job job;
    size_t max_bytes;       /* decompressed size limit per batch */
    struct conversion *all; /* owned */
    unsigned count;
};

/* ---- the topic's requirements ---- */

static const struct {
    const char *name, *level;
} codecs[] = {
    [BATCH_NONE] = {"uncompressed", NULL},
    [BATCH_GZIP] = {"gzip", "compression.gzip.level"},
    [BATCH_SNAPPY] = {"snappy", NULL},
    [BATCH_LZ4] = {"lz4", "compression.lz4.level"},
    [BATCH_ZSTD] = {"zstd", "compression.zstd.level"},
};

static void choose_codec(const struct config *cfg, const struct topo_topic *t, struct conversion *ret)
{
    struct slice type = topo_topic_is_plain(t) ? SLICE_NONE : topo_topic_config(t, "compression.type");

    ret->keep = true;
    for (unsigned i = 0; i < ARRAY_LEN(codecs) && type.data != NULL; i++)
        if (slice_eq(type, slice_str(codecs[i].name))) {
            ret->keep = false;
            ret->codec = (uint8_t)i;
            ret->level = codecs[i].level == NULL ? BATCH_LEVEL_DEFAULT
                                                 : (int)kafka_topic_number(cfg, t, codecs[i].level);
        }
}

static bool is_message_set(int version, struct slice records)
{
    return version < 3 && records.len > 16 && records.data[16] < 2;
}

static enum batch_codec codec_of(const uint8_t *batch)
{
    return (enum batch_codec)(batch[22] & BATCH_ATTR_CODEC);
}

/* Notes the first `max` records without a key. */
static int find_keyless(const struct batch_header *h, struct slice records, size_t max, struct buf *ret)
{
    struct record_iter it;
    struct record r;
    int64_t next = h->base_offset;
    int rc;

    record_iter_init(&it, h, records);
    for (uint32_t n = 0; (rc = record_iter_next(&it, &r)) == 1; n++) {
        if (!batch_accept_offset(h, r.offset, &next))
            return ERR_MALFORMED;
        if (r.key.data == NULL && ret->len < max * sizeof(n))
            buf_put_be32(ret, n);
    }
    return rc == 0 ? 0 : ERR_MALFORMED;
}

/* The header has no minimum timestamp. A timestamp of -1 means none. */
static bool has_older_record(const struct batch_header *h, struct slice records, int64_t oldest_ms)
{
    struct record_iter it;
    struct record r;

    record_iter_init(&it, h, records);
    while (record_iter_next(&it, &r) == 1)
        if (r.timestamp < oldest_ms && r.timestamp != -1)
            return true;
    return false;
}

/* Decompresses a batch with a valid CRC and raises its maximum timestamp to that of its records. If `keyless`
 * is set, adds the records without a key to it. *room limits the decompressed size and is reduced by it. */
static int check_records(uint8_t *batch, struct batch_header *h, int64_t oldest_ms, size_t *room,
                         struct buf *keyless)
{
    struct slice records = slice_of(batch + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE);
    struct buf plain = {0};
    int err = 0;

    if (codec_of(batch) != BATCH_NONE) {
        err = batch_decompress_one(codec_of(batch), records, *room, &plain);
        records = buf_slice(&plain);
        *room -= MIN_OF(*room, plain.len + CODEC_START_BYTES);
        if (err == 0 && !stream_check_records(batch, h, records))
            err = ERR_MALFORMED;
    }
    if (err == 0 && oldest_ms != INT64_MIN && has_older_record(h, records, oldest_ms))
        err = ERR_RANGE;
    if (err == 0 && keyless != NULL)
        err = find_keyless(h, records, KEYLESS_MAX, keyless);
    buf_fini(&plain);
    return err;
}

/* Returns false if the batch is invalid or too large to decompress on the worker. */
static bool check_inline(uint8_t *batch, struct batch_header *h, const struct conversion *r, size_t *room)
{
    struct buf keyless = {0};
    bool passes;

    if (codec_of(batch) != BATCH_NONE && (h->length > *room || !batch_crc_ok(batch, h)))
        return false;
    passes = check_records(batch, h, r->oldest_ms, room, r->keyed ? &keyless : NULL) == 0 && keyless.len == 0;
    buf_fini(&keyless);
    return passes;
}

static void choose_time_limits(const struct kafka_session *s, const struct topo_topic *t,
                               struct conversion *ret)
{
    int64_t max_age_ms;

    ret->oldest_ms = INT64_MIN;
    if (!kafka_topic_may_limit_age(s->front->options.config, t) || kafka_topic_is_log_append_time(t))
        return;
    max_age_ms = kafka_topic_timestamp_limit(s->front->options.config, t, "message.timestamp.before.max.ms");
    if (max_age_ms != INT64_MAX)
        ret->oldest_ms = worker_wall_ms(s->conn->worker) - max_age_ms;
    ret->limits_time = max_age_ms != INT64_MAX ||
                       topo_topic_number(t, "message.timestamp.after.max.ms", INT64_MAX) != INT64_MAX;
}

static void choose(const struct kafka_session *s, const struct topo_topic *t, int version,
                   struct slice records, struct conversion *ret)
{
    unsigned codec;

    choose_codec(s->front->options.config, t, ret);
    choose_time_limits(s, t, ret);
    ret->keyed = topo_topic_is_compacted(t);
    ret->old = is_message_set(version, records);
    if (ret->old)
        return;
    codec = codec_of(records.data);
    ret->keep = ret->keep || codec == ret->codec;
}

/* Input that is neither a message set nor exactly one batch is rejected by the general batch validation. */
bool kafka_needs_conversion(const struct kafka_session *s, const struct topo_topic *t, int version,
                            uint8_t *records, size_t len, size_t *room)
{
    struct conversion r = {0};
    struct batch_header h;

    if (is_message_set(version, slice_of(records, len)))
        return true;
    if (len < BATCH_HEADER_SIZE || (codec_of(records) == BATCH_NONE && topo_topic_is_plain(t) &&
                                    !kafka_topic_may_limit_age(s->front->options.config, t)))
        return false;
    if (batch_header_read(records, len, &h) != 0 || h.length != len || codec_of(records) > BATCH_ZSTD ||
        (codec_of(records) == BATCH_ZSTD && version < 7))
        return false;
    if (batch_is_imported(&h) && h.record_count == 0) /* a filler is never compressed */
        return false;
    choose(s, t, version, slice_of(records, len), &r);
    return !r.keep || !check_inline(records, &h, &r, room);
}

struct kafka_convert *kafka_convert_add(struct kafka_convert *m, const struct kafka_session *s,
                                        const struct topo_topic *t, int version, unsigned part,
                                        struct slice records)
{
    struct conversion r = {.part = part};

    choose(s, t, version, records, &r);
    if (m == NULL)
        m = mem_zalloc(sizeof(*m));
    buf_put_slice(&r.in, records);
    m->all = mem_realloc(m->all, (m->count + 1) * sizeof(*m->all));
    m->all[m->count++] = r;
    return m;
}

/* ---- the job ------------------------------------------------------------------------------------- */

static int from_message_set(struct conversion *r, size_t max_bytes)
{
    struct batch_builder b = {0};
    enum batch_codec codec;
    struct batch_header h;
    struct slice batch;
    int err;

    batch_begin(&b, -1);
    err = message_set_read(buf_slice(&r->in), max_bytes, &b, &codec);
    if (err == 0) {
        batch = batch_finish(&b);
        if (r->keep) {
            r->codec = (uint8_t)codec;
            r->level = BATCH_LEVEL_DEFAULT;
        }
        if (r->codec == BATCH_NONE)
            buf_put_slice(&r->out, batch);
        else if ((err = batch_header_read(batch.data, batch.len, &h)) == 0)
            err = batch_recode(batch.data, &h, (enum batch_codec)r->codec, r->level, batch.len, &r->out);
    }
    batch_builder_fini(&b);
    return err;
}

static int recode(struct conversion *r, size_t max_bytes)
{
    struct batch_header h;
    int err = batch_header_read(r->in.data, r->in.len, &h);

    if (err != 0 || h.length != r->in.len)
        return ERR_MALFORMED;
    if (!batch_crc_ok(r->in.data, &h))
        return ERR_CORRUPT;
    if (!r->keep)
        return batch_recode(r->in.data, &h, (enum batch_codec)r->codec, r->level, max_bytes, &r->out);
    r->out = r->in;
    r->in = (struct buf){0};
    return 0;
}

static int check_converted(struct conversion *r, size_t max_bytes)
{
    struct batch_header h;
    int err = batch_header_read(r->out.data, r->out.len, &h);

    if (err == 0)
        err = check_records(r->out.data, &h, r->oldest_ms, &max_bytes, r->keyed ? &r->keyless : NULL);
    /* Kafka has no such limit, so accept a plausible header without validating the records. */
    if (err == ERR_TOO_LARGE && !r->keyed && !r->limits_time && h.max_timestamp >= h.base_timestamp)
        return 0;
    return err;
}

/* A batch that was to be kept unchanged failed validation; batch_recode may repair it. */
static int recompress(struct conversion *r, size_t max_bytes)
{
    int err;

    r->in = r->out;
    r->out = (struct buf){0};
    r->keep = false;
    r->codec = (uint8_t)codec_of(r->in.data);
    r->level = BATCH_LEVEL_DEFAULT;
    err = recode(r, max_bytes);
    buf_fini(&r->in);
    return err != 0 ? err : check_converted(r, max_bytes);
}

static void convert_run(struct bg_job *job)
{
    struct kafka_convert *m = CONTAINER_OF(job, struct kafka_convert, job);

    for (unsigned i = 0; i < m->count; i++) {
        struct conversion *r = &m->all[i];

        r->err = r->old ? from_message_set(r, m->max_bytes) : recode(r, m->max_bytes);
        buf_fini(&r->in);
        if (r->err == 0 && (r->keyed || r->limits_time || !r->old))
            r->err = check_converted(r, m->max_bytes);
        if (r->err == ERR_MALFORMED && r->keep && r->out.len != 0 && codec_of(r->out.data) != BATCH_NONE)
            r->err = recompress(r, m->max_bytes);
        /* Many small parts can each expand to a large size. */
        if (r->out.len >= BUDGET_LARGE && !budget_claim(r->out.len)) {
            buf_fini(&r->out);
            r->err = ERR_NOMEM;
        }
    }
}

static void convert_done(struct bg_job *job)
{
    struct kafka_convert *m = CONTAINER_OF(job, struct kafka_convert, job);

    if (m->async.session == NULL) {
        kafka_convert_free(m);
        return;
    }
    m->async.session->remade = m;
    kafka_retry(&m->async, 0);
}

int kafka_convert_start(struct kafka_session *s, struct kafka_convert *m)
{
    kafka_retry_later(s, &m->async);
    m->max_bytes = (size_t)KAFKA_CONFIG(s, kafka_max_request_bytes);
    m->job.reply_to = s->conn->worker;
    m->job.run = convert_run;
    m->job.done = convert_done;
    bg_submit(s->front->options.workers, BG_PRODUCE, &m->job);
    return KAFKA_RETRY;
}

bool kafka_converted(const struct kafka_convert *m, unsigned part, struct buf **ret_batch,
                     struct slice *ret_keyless, int *ret_err)
{
    unsigned low = 0, high = m->count; /* they were added in order */

    while (low < high) {
        unsigned mid = (low + high) / 2;

        if (m->all[mid].part < part)
            low = mid + 1;
        else
            high = mid;
    }
    if (low == m->count || m->all[low].part != part)
        return false;
    *ret_batch = &m->all[low].out;
    *ret_keyless = buf_slice(&m->all[low].keyless);
    *ret_err = m->all[low].err;
    return true;
}

void kafka_convert_free(struct kafka_convert *m)
{
    if (m == NULL)
        return;
    for (unsigned i = 0; i < m->count; i++) {
        buf_fini(&m->all[i].in);
        buf_fini(&m->all[i].out);
        buf_fini(&m->all[i].keyless);
    }
    mem_free(m->all);
    mem_free(m);
}
