/* Produced records that cannot be appended as they came: message sets of old clients (Produce 0 to 2), and
 * batches of topics with a compression.type of their own.
 *
 * A codec takes milliseconds, in which other connections of the worker would stand still. So they are made
 * anew on a background thread; then the request runs again (KAFKA_RETRY) and takes them from here. As in
 * Kafka, a batch that has the topic's codec already stays as it is, whatever its level.
 *
 * Compacted topics take no records without a key. To find those in a compressed batch takes a codec, too,
 * and so does the maximum timestamp of one whose client has not set it. */
#include "protocols/kafka/remake.h"

#include "base/budget.h"
#include "base/err.h"
#include "base/mem.h"
#include "log/message_set.h"
#include "protocols/kafka/config_table.h"

#define KEYLESS_MAX 1000 /* of a batch are named in its answer */

struct remade {
    unsigned part;
    bool old;      /* a message set */
    bool keep;     /* the producer's codec */
    uint8_t codec; /* else this one */
    bool keyed;    /* its topic is compacted */
    int level;
    struct buf in, out; /* owned */
    struct buf keyless; /* owned: be32 places of records without a key */
    int err;
};

struct kafka_remake {
    struct kafka_async async;
    struct bg_job job;
    size_t max_bytes;   /* that may come out of a compressed batch */
    struct remade *all; /* owned */
    unsigned count;
};

/* ---- what a topic wants -------------------------------------------------------------------------- */

static const struct {
    const char *name, *level;
} codecs[] = {
    [BATCH_NONE] = {"uncompressed", NULL},
    [BATCH_GZIP] = {"gzip", "compression.gzip.level"},
    [BATCH_SNAPPY] = {"snappy", NULL},
    [BATCH_LZ4] = {"lz4", "compression.lz4.level"},
    [BATCH_ZSTD] = {"zstd", "compression.zstd.level"},
};

static void choose_codec(const struct config *cfg, const struct topo_topic *t, struct remade *ret)
{
    struct slice type = t->configs.len == 0 ? SLICE_NONE : topo_topic_config(t, "compression.type");

    ret->keep = true;
    for (unsigned i = 0; i < ARRAY_LEN(codecs) && type.data != NULL; i++)
        if (slice_eq(type, slice_str(codecs[i].name))) {
            ret->keep = false;
            ret->codec = (uint8_t)i;
            ret->level = codecs[i].level == NULL ? BATCH_LEVEL_DEFAULT
                                                 : (int)kafka_topic_number(cfg, t, codecs[i].level);
        }
}

bool kafka_is_message_set(int version, struct slice records)
{
    return version < 3 && records.len > 16 && records.data[16] < 2;
}

bool kafka_lacks_max_time(struct slice records)
{
    struct batch_header h;

    return records.len >= BATCH_HEADER_SIZE && (records.data[22] & BATCH_ATTR_CODEC) != BATCH_NONE &&
           batch_header_read(records.data, records.len, &h) == 0 && h.length == records.len &&
           h.max_timestamp < h.base_timestamp;
}

/* Notes the first `max` records without a key. */
static int find_keyless(const struct batch_header *h, struct slice records, size_t max, struct buf *ret)
{
    struct record_iter it;
    struct record r;
    int rc;

    record_iter_init(&it, h, records);
    for (uint32_t n = 0; (rc = record_iter_next(&it, &r)) == 1; n++) {
        if (r.offset != h->base_offset + n)
            return ERR_MALFORMED;
        if (r.key.data == NULL && ret->len < max * sizeof(n))
            buf_put_be32(ret, n);
    }
    return rc == 0 ? 0 : ERR_MALFORMED;
}

/* An uncompressed batch whose records have keys, the usual case, needs no other thread. */
static bool may_lack_keys(struct slice batch)
{
    struct batch_header h;
    struct buf first = {0};
    bool lacks;

    if (batch_header_read(batch.data, batch.len, &h) != 0 || h.length != batch.len)
        return false;
    lacks = (h.attributes & BATCH_ATTR_CODEC) != BATCH_NONE ||
            (find_keyless(&h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE), 1,
                          &first) == 0 &&
             first.len != 0);
    buf_fini(&first);
    return lacks;
}

/* Whether records have to be made anew: message sets, and whole batches in another codec than their topic's.
 * What is neither is refused where all batches are checked. */
static bool choose(const struct config *cfg, const struct topo_topic *t, int version, struct slice records,
                   struct remade *ret)
{
    unsigned codec;

    ret->old = kafka_is_message_set(version, records);
    if (!ret->old && (records.len < BATCH_HEADER_SIZE || records.data[16] != 2))
        return false;
    choose_codec(cfg, t, ret);
    ret->keyed = kafka_topic_cleanup(t).compact;
    if (ret->old)
        return true;
    codec = records.data[22] & BATCH_ATTR_CODEC;
    ret->keep = ret->keep || codec == ret->codec;
    return codec <= BATCH_ZSTD && (codec != BATCH_ZSTD || version >= 7) &&
           (!ret->keep || kafka_lacks_max_time(records) || (ret->keyed && may_lack_keys(records)));
}

struct kafka_remake *kafka_remake_add(struct kafka_remake *m, const struct kafka_session *s,
                                      const struct topo_topic *t, int version, unsigned part,
                                      struct slice records)
{
    struct remade r = {.part = part};

    if (!choose(s->front->options.config, t, version, records, &r))
        return m;
    if (m == NULL)
        m = mem_zalloc(sizeof(*m));
    buf_put_slice(&r.in, records);
    m->all = mem_realloc(m->all, (m->count + 1) * sizeof(*m->all));
    m->all[m->count++] = r;
    return m;
}

/* ---- the job ------------------------------------------------------------------------------------- */

static int from_message_set(struct remade *r, size_t max_bytes)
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

static int recode(struct remade *r, size_t max_bytes)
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

static int check_records(struct remade *r, size_t max_bytes)
{
    struct batch_header h;
    struct buf plain = {0};
    int err = batch_header_read(r->out.data, r->out.len, &h);

    if (err == 0)
        err = batch_decompress((enum batch_codec)(h.attributes & BATCH_ATTR_CODEC),
                               slice_of(r->out.data + BATCH_HEADER_SIZE, r->out.len - BATCH_HEADER_SIZE),
                               max_bytes, &plain);
    if (err == 0 && !stream_check_records(r->out.data, &h, buf_slice(&plain)))
        err = ERR_MALFORMED;
    if (err == 0 && r->keyed)
        err = find_keyless(&h, buf_slice(&plain), KEYLESS_MAX, &r->keyless);
    buf_fini(&plain);
    return err;
}

static void remake_run(struct bg_job *job)
{
    struct kafka_remake *m = CONTAINER_OF(job, struct kafka_remake, job);

    for (unsigned i = 0; i < m->count; i++) {
        struct remade *r = &m->all[i];

        r->err = r->old ? from_message_set(r, m->max_bytes) : recode(r, m->max_bytes);
        buf_fini(&r->in);
        if (r->err == 0 && (r->keyed || kafka_lacks_max_time(buf_slice(&r->out))))
            r->err = check_records(r, m->max_bytes);
        /* Much can come out of each of many small parts. */
        if (r->out.len >= BUDGET_LARGE && !budget_claim(r->out.len)) {
            buf_fini(&r->out);
            r->err = ERR_NOMEM;
        }
    }
}

static void remake_done(struct bg_job *job)
{
    struct kafka_remake *m = CONTAINER_OF(job, struct kafka_remake, job);

    if (m->async.session == NULL) {
        kafka_remake_free(m);
        return;
    }
    m->async.session->remade = m;
    kafka_retry(&m->async, 0);
}

int kafka_remake_start(struct kafka_session *s, struct kafka_remake *m)
{
    kafka_retry_later(s, &m->async);
    m->max_bytes = (size_t)KAFKA_CONFIG(s, kafka_max_request_bytes);
    m->job.reply_to = s->conn->worker;
    m->job.run = remake_run;
    m->job.done = remake_done;
    bg_submit(s->front->options.workers, BG_FREE, &m->job);
    return KAFKA_RETRY;
}

bool kafka_remade(const struct kafka_remake *m, unsigned part, struct buf **ret_batch,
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

void kafka_remake_free(struct kafka_remake *m)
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
