#include "kafka_client.h"

#include <stdarg.h>

#include "base/mem.h"
#include "client_connection.h"
#include "log/batch.h"
#include "world.h"

enum { PORT = 9092, FETCH_BYTES = 256 << 10, WAIT_MS = 100 };

struct kafka {
    uint64_t timeout_ns;
    uint32_t correlation;
    unsigned host_index, unanswered; /* of kafka_call */
    bool logs_in;
    size_t taken; /* of the last answer, in the buffer still */
    struct link *last;
    struct link *link[MACHINES_MAX + 1];
};

struct kafka *kafka_new(uint64_t timeout_ms)
{
    struct kafka *k = mem_zalloc(sizeof(*k));

    k->timeout_ns = timeout_ms * 1000000;
    for (unsigned i = 0; i <= MACHINES_MAX; i++) {
        k->link[i] = mem_alloc(sizeof(struct link));
        k->link[i]->fd = -1;
    }
    return k;
}

void kafka_free(struct kafka *k)
{
    for (unsigned i = 0; i <= MACHINES_MAX; i++) {
        link_close(k->link[i]);
        mem_free(k->link[i]);
    }
    mem_free(k);
}

bool kafka_retriable(int error)
{
    static const int codes[] = {-1, 3, 5, 6, 7, 9, 13, 14, 15, 16, 19, 20, 56, 74, 75, 78};

    for (unsigned i = 0; i < ARRAY_LEN(codes); i++) {
        if (codes[i] == error)
            return true;
    }
    return false;
}

void kafka_put_string(struct buf *b, const char *s)
{
    buf_put_be16(b, (uint16_t)strlen(s));
    buf_put_str(b, s);
}

void kafka_use_login(struct kafka *k)
{
    k->logs_in = true;
}

static bool log_in(struct kafka *k, unsigned host)
{
    enum { SASL_HANDSHAKE = 17, SASL_AUTHENTICATE = 36 };
    struct buf mechanism = {0}, plain = {0};
    struct reader r;
    bool ok;

    kafka_put_string(&mechanism, "PLAIN");
    buf_put_be32(&plain, 8);
    buf_put(&plain, "\0rig\0rig", 8);
    ok = kafka_ask(k, host, SASL_HANDSHAKE, 1, &mechanism, &r) &&
         kafka_ask(k, host, SASL_AUTHENTICATE, 0, &plain, &r) && reader_be16(&r) == 0;
    if (ok)
        link_take(k->last, k->taken);
    else
        link_close(k->link[host]);
    k->last = NULL;
    buf_fini(&mechanism);
    buf_fini(&plain);
    return ok;
}

bool kafka_ask(struct kafka *k, unsigned host, int api, int version, const struct buf *body,
               struct reader *ret)
{
    uint64_t until = sched_now_ns() + k->timeout_ns;
    struct link *l = k->link[host];
    struct buf out = {0};
    size_t size;
    bool sent;

    if (k->last != NULL)
        link_take(k->last, k->taken);
    k->last = NULL;
    if (l->fd < 0 && (!link_open(l, host, PORT, NULL, until) || (k->logs_in && !log_in(k, host))))
        return false;
    buf_put_be32(&out, (uint32_t)(13 + body->len));
    buf_put_be16(&out, (uint16_t)api);
    buf_put_be16(&out, (uint16_t)version);
    buf_put_be32(&out, ++k->correlation);
    kafka_put_string(&out, "sim");
    buf_put_slice(&out, buf_slice(body));
    sent = link_send(l, out.data, out.len, until);
    buf_fini(&out);
    while (sent) {
        size = l->n < 4 ? 0 : be32_get(l->in);
        if (l->n >= 4 && l->n >= 4 + size) {
            if (be32_get(l->in + 4) != k->correlation)
                world_fail("n%u answers Kafka request %u with %u", host, k->correlation, be32_get(l->in + 4));
            k->taken = 4 + size;
            k->last = l;
            *ret = reader_of(slice_of(l->in + 8, size - 4));
            return true;
        }
        sent = link_fill(l, until);
    }
    link_close(l);
    return false;
}

static void skip_string(struct reader *r)
{
    uint16_t n = reader_be16(r);

    reader_take(r, n == UINT16_MAX ? 0 : n);
}

int kafka_create_topic(struct kafka *k, unsigned host, const char *name, unsigned partitions)
{
    struct buf body = {0};
    struct reader r;
    int error = -1;

    buf_put_be32(&body, 1);
    kafka_put_string(&body, name);
    buf_put_be32(&body, partitions);
    buf_put_be16(&body, UINT16_MAX); /* the cluster's replication factor */
    buf_put_be64(&body, 0);          /* no assignments, no configs */
    buf_put_be32(&body, 5000);
    buf_put_u8(&body, 0);
    if (kafka_ask(k, host, 19, 2, &body, &r)) {
        reader_take(&r, 8);
        skip_string(&r);
        error = (int16_t)reader_be16(&r);
    }
    buf_fini(&body);
    return error;
}

int kafka_producer_id(struct kafka *k, unsigned host, int64_t *ret_id, int16_t *ret_epoch)
{
    struct buf body = {0};
    struct reader r;
    int error = -1;

    buf_put_be16(&body, 0xffff);
    buf_put_be32(&body, 60000);
    if (kafka_ask(k, host, 22, 0, &body, &r)) {
        reader_take(&r, 4);
        error = (int16_t)reader_be16(&r);
        *ret_id = (int64_t)reader_be64(&r);
        *ret_epoch = (int16_t)reader_be16(&r);
    }
    buf_fini(&body);
    return error;
}

int kafka_produce(struct kafka *k, unsigned host, const char *topic, unsigned partition, struct slice batch,
                  int64_t *ret_offset)
{
    struct buf body = {0};
    struct reader r;
    int error = -1;

    buf_put_be16(&body, 0xffff); /* no transaction */
    buf_put_be16(&body, 0xffff); /* acks=all */
    buf_put_be32(&body, (uint32_t)(k->timeout_ns / 1000000));
    buf_put_be32(&body, 1);
    kafka_put_string(&body, topic);
    buf_put_be32(&body, 1);
    buf_put_be32(&body, partition);
    buf_put_be32(&body, (uint32_t)batch.len);
    buf_put_slice(&body, batch);
    if (kafka_ask(k, host, 0, 3, &body, &r)) {
        reader_take(&r, 4);
        skip_string(&r);
        reader_take(&r, 8);
        error = (int16_t)reader_be16(&r);
        *ret_offset = (int64_t)reader_be64(&r);
    }
    buf_fini(&body);
    return error;
}

static bool aborted_starts_within(struct slice aborted, int64_t first, int64_t last)
{
    for (struct reader r = reader_of(aborted); reader_left(&r) > 0;) {
        int64_t start;

        kafka_skip(&r, "q");
        start = (int64_t)reader_be64(&r);
        if (start >= first && start <= last)
            return true;
    }
    return false;
}

int64_t kafka_each_record(struct slice data, struct slice aborted, int64_t from, kafka_record_fn *each,
                          void *arg)
{
    int64_t after_marker = 0;
    struct batch_header h;

    /* The last batch may be cut off. */
    while (batch_header_read(data.data, data.len, &h) == 0 && h.length <= data.len) {
        struct record_iter it;
        struct record rec;

        if (!batch_crc_ok(data.data, &h)) {
            if (!world.topic_is_corrupt)
                world_fail("a batch at offset %lld has a wrong checksum", (long long)h.base_offset);
            world_sleep_ms(WAIT_MS); /* Fetch does not verify batches, so the scrub must find this one */
            break;
        }
        record_iter_init(&it, &h, slice_of(data.data + BATCH_HEADER_SIZE, h.length - BATCH_HEADER_SIZE));
        while (record_iter_next(&it, &rec) == 1) {
            if (h.attributes & BATCH_ATTR_CONTROL)
                after_marker = rec.offset + 1;
            else if (rec.offset >= from && !aborted_starts_within(aborted, after_marker, rec.offset))
                each(arg, &rec);
        }
        from = MAX_OF(from, h.base_offset + h.last_offset_delta + 1);
        data = slice_of(data.data + h.length, data.len - h.length);
    }
    return from;
}

int kafka_fetch(struct kafka *k, unsigned host, const char *topic, unsigned partition, int64_t offset,
                int64_t *ret_hw, kafka_record_fn *each, void *arg)
{
    struct buf body = {0};
    struct reader r;
    int error = -1;

    buf_put_be32(&body, UINT32_MAX);
    buf_put_be32(&body, WAIT_MS);
    buf_put_be32(&body, 1);
    buf_put_be32(&body, FETCH_BYTES);
    buf_put_u8(&body, 0);
    buf_put_be32(&body, 1);
    kafka_put_string(&body, topic);
    buf_put_be32(&body, 1);
    buf_put_be32(&body, partition);
    buf_put_be64(&body, (uint64_t)offset);
    buf_put_be32(&body, FETCH_BYTES);
    if (kafka_ask(k, host, 1, 4, &body, &r)) {
        uint32_t aborted, size;

        reader_take(&r, 8);
        skip_string(&r);
        reader_take(&r, 8);
        error = (int16_t)reader_be16(&r);
        *ret_hw = (int64_t)reader_be64(&r);
        reader_take(&r, 8);
        aborted = reader_be32(&r);
        reader_take(&r, aborted == UINT32_MAX ? 0 : 16 * (size_t)aborted);
        size = reader_be32(&r);
        if (error == 0 && size != UINT32_MAX && size > 0)
            kafka_each_record(reader_slice(&r, size), SLICE_NONE, offset, each, arg);
    }
    buf_fini(&body);
    return error;
}

/* ---- requests described by a layout ---- */

static void put_field(struct buf *b, char kind, va_list *ap)
{
    struct slice bytes;

    switch (kind) {
    case 'b':
        buf_put_u8(b, (uint8_t)va_arg(*ap, int));
        break;
    case 'h':
        buf_put_be16(b, (uint16_t)va_arg(*ap, int));
        break;
    case 'i':
        buf_put_be32(b, (uint32_t)va_arg(*ap, int));
        break;
    case 'q':
        buf_put_be64(b, (uint64_t)va_arg(*ap, int64_t));
        break;
    case 's':
        kafka_put_string(b, va_arg(*ap, const char *));
        break;
    case 'S':
    case 'Y':
        bytes = kind == 'Y' ? va_arg(*ap, struct slice) : slice_str(va_arg(*ap, const char *));
        buf_put_uvarint(b, bytes.len + 1);
        buf_put_slice(b, bytes);
        break;
    case 'y':
        bytes = va_arg(*ap, struct slice);
        buf_put_be32(b, (uint32_t)bytes.len);
        buf_put_slice(b, bytes);
        break;
    case 'r':
        buf_put_slice(b, va_arg(*ap, struct slice));
        break;
    case '1':
        buf_put_be32(b, 1);
        break;
    case '+':
        buf_put_u8(b, 2);
        break;
    case '-':
        buf_put_u8(b, 1);
        break;
    default:
        CHECK(kind == '.');
        buf_put_u8(b, 0);
    }
}

struct slice kafka_compact_bytes(struct reader *r)
{
    uint64_t n = reader_uvarint(r);

    return reader_slice(r, n == 0 ? 0 : n - 1);
}

void kafka_skip(struct reader *r, const char *layout)
{
    static const char integers[] = "bhiq";

    for (; *layout != '\0' && *layout != '|'; layout++) {
        if (*layout == 's')
            skip_string(r);
        else if (*layout == 'S')
            kafka_compact_bytes(r);
        else if (*layout == 'v' || *layout == '.')
            reader_uvarint(r);
        else
            reader_take(r, 1u << (strchr(integers, *layout) - integers));
    }
}

static int read_error(const struct kafka_api *api, struct reader *r)
{
    const char *rest = strchr(api->response, '|');
    struct reader ahead;
    int error;

    kafka_skip(r, api->response);
    if (rest != NULL) {
        ahead = *r;
        r = &ahead;
        kafka_skip(r, rest + 1);
    }
    error = (int16_t)reader_be16(r);
    if (r->bad)
        world_fail("the response of Kafka API %d is too short", api->key);
    return error;
}

int kafka_call(struct kafka *k, const struct kafka_api *api, struct reader *ret, ...)
{
    unsigned attempts = api->attempts == KAFKA_ONCE ? 1 : 2 * world.machines;
    struct buf body = {0};
    struct reader r = {0};
    int error = -1;
    va_list ap;

    va_start(ap, ret);
    for (const char *kind = api->request; *kind != '\0'; kind++)
        put_field(&body, *kind, &ap);
    va_end(ap);
    while (attempts-- > 0) {
        unsigned host = 1 + k->host_index % world.machines;

        error = kafka_ask(k, host, api->key, api->version, &body, &r) ? read_error(api, &r) : -1;
        sched_note("Kafka API %d at n%u: error %d", api->key, host, error);
        if (!kafka_retriable(error))
            break;
        k->unanswered += error == -1;
        k->host_index++;
    }
    buf_fini(&body);
    if (ret != NULL)
        *ret = r;
    return error;
}

unsigned kafka_unanswered(const struct kafka *k)
{
    return k->unanswered;
}
