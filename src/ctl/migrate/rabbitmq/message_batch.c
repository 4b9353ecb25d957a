#include "ctl/migrate/rabbitmq/message_batch.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"

#define ID_FORM MOVED_ID_PREFIX "%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64
#define EXCHANGE_HEADER "x-moved-from-exchange"
#define CONSUMER "gomsgctl"

enum {
    CHANNEL = AMQP_LINK_CHANNEL,
    ID_TEXT = sizeof(MOVED_ID_PREFIX) + 50,
    HELD_MAX = 1 << 30,
    SURPLUS_MAX = 1 << 17
};

static uint64_t message_bytes(const struct moved_message *m)
{
    return m->key.len + m->properties.len + m->body.len;
}

static void message_fini(struct moved_message *m)
{
    buf_fini(&m->key);
    buf_fini(&m->exchange);
    buf_fini(&m->properties);
    buf_fini(&m->body);
}

void moved_batch_fini(struct moved_batch *p)
{
    for (size_t i = 0; i < p->n; i++)
        message_fini(&p->all[i]);
    mem_free(p->all);
    *p = (struct moved_batch){0};
}

/* ---- headers ---- */

static bool read_id(const struct amqp_value *v, struct moved_message_id *ret)
{
    const size_t prefix = sizeof(MOVED_ID_PREFIX) - 1;
    uint64_t *parts[] = {&ret->route, &ret->mark, &ret->serial};
    char text[ID_TEXT] = {0}, *at = text + prefix - 1;

    if (v->type != 'S' || v->bytes.len != ID_TEXT - 1 || memcmp(v->bytes.data, MOVED_ID_PREFIX, prefix) != 0)
        return false;
    memcpy(text, v->bytes.data, v->bytes.len);
    for (size_t i = 0; i < ARRAY_LEN(parts) && *at == '-'; i++)
        *parts[i] = strtoull(at + 1, &at, 16);
    return true;
}

/* Removes a header from *headers, which then points into `storage`. */
static bool remove_header(struct slice *headers, struct buf *storage, const char *name)
{
    struct buf rest = {0};
    struct amqp_value v;

    if (!amqp_table_find(*headers, name, &v))
        return false;
    amqp_table_copy_without(&rest, *headers, name);
    buf_fini(storage);
    *storage = rest;
    *headers = buf_slice(storage);
    return true;
}

bool moved_headers_are_task(struct slice headers)
{
    struct amqp_value v;

    return amqp_table_find(headers, "task", &v) && amqp_table_find(headers, "id", &v) &&
           amqp_table_find(headers, "lang", &v);
}

/* Strips the headers that vary, so that the hash is the same for every delivery and on both sides. */
static void read_headers(struct moved_message *m, struct amqp_properties *p, bool of_stream,
                         struct buf *storage)
{
    struct amqp_value v;

    if (of_stream && amqp_table_find(p->headers, "x-stream-offset", &v) && amqp_value_is_integer(&v))
        m->offset = v.i;
    m->partitioned = of_stream && amqp_table_find(p->headers, "x-stream-partition", &v);
    m->has_cc = amqp_table_find(p->headers, "CC", &v) || amqp_table_find(p->headers, "BCC", &v);
    m->task = !m->has_cc && !of_stream && moved_headers_are_task(p->headers);
    if (amqp_table_find(p->headers, MOVED_ID_HEADER, &v))
        m->own_id = !read_id(&v, &m->id);
    if (amqp_table_find(p->headers, EXCHANGE_HEADER, &v) && v.type == 'S' && v.bytes.len <= UINT8_MAX) {
        buf_clear(&m->exchange);
        buf_put_slice(&m->exchange, v.bytes);
        (void)remove_header(&p->headers, storage, EXCHANGE_HEADER);
    }
    if (!m->own_id)
        (void)remove_header(&p->headers, storage, MOVED_ID_HEADER);
    if (of_stream)
        (void)remove_header(&p->headers, storage, "x-stream-offset");
    (void)remove_header(&p->headers, storage, "x-delivery-count");
    (void)remove_header(&p->headers, storage, "x-acquired-count");
    if (p->headers.len == 0)
        p->flags &= (uint16_t)~AMQP_HAS_headers;
}

static uint64_t hash_buf(uint64_t hash, const struct buf *b)
{
    return siphash13(b->len == 0 ? (const uint8_t *)"" : b->data, b->len, hash, 0);
}

void moved_message_put(const struct moved_message *m, struct amqp_link *l, const char *exchange,
                       struct slice key, const struct moved_message_id *id)
{
    struct buf headers = {0}, raw = {0};
    struct amqp_properties p;
    char text[ID_TEXT];

    CHECK(amqp_properties_read(buf_slice(&m->properties), &p) == 0);
    buf_put_slice(&headers, p.headers);
    if (id != NULL) {
        snprintf(text, sizeof(text), ID_FORM, id->route, id->mark, id->serial);
        amqp_table_put_str(&headers, MOVED_ID_HEADER, slice_str(text));
    }
    if (!slice_eq(slice_str(exchange), buf_slice(&m->exchange)))
        amqp_table_put_str(&headers, EXCHANGE_HEADER, buf_slice(&m->exchange));
    p.headers = buf_slice(&headers);
    p.flags |= AMQP_HAS_headers;
    amqp_properties_write(&p, &raw);
    amqp_put_basic_publish(
        &l->wire.out, CHANNEL,
        &(struct amqp_basic_publish){.exchange = slice_str(exchange), .routing_key = key, .mandatory = true});
    amqp_put_content(&l->wire.out, CHANNEL, l->frame_max, buf_slice(&raw), buf_slice(&m->body));
    buf_fini(&headers);
    buf_fini(&raw);
}

/* ---- reading ---- */

static bool read_content(struct moved_message *m, struct amqp_link *l, bool of_stream)
{
    struct buf raw = {0}, storage = {0};
    struct amqp_properties p;
    bool ok = amqp_link_content(l, &raw, &m->body);

    if (ok && amqp_properties_read(buf_slice(&raw), &p) == 0) {
        read_headers(m, &p, of_stream, &storage);
        amqp_properties_write(&p, &m->properties);
        m->hash = hash_buf(hash_buf(m->task ? 0 : hash_buf(0, &m->key), &m->properties), &m->body);
    } else if (ok) {
        ok = amqp_link_fail(l, "the properties of a message are malformed");
    }
    buf_fini(&raw);
    buf_fini(&storage);
    return ok;
}

/* Parses basic.deliver and basic.get-ok by hand, because the codec requires UTF-8 routing keys. */
static bool read_one(struct moved_message *m, struct amqp_link *l, const struct amqp_received *h,
                     bool of_stream)
{
    struct reader r = reader_of(h->fields);

    if (h->id == AMQP_ID_basic_deliver)
        (void)reader_slice(&r, reader_u8(&r));
    m->offset = -1;
    m->tag = reader_be64(&r);
    m->redelivered = reader_u8(&r) & 1;
    buf_put_slice(&m->exchange, reader_slice(&r, reader_u8(&r)));
    buf_put_slice(&m->key, reader_slice(&r, reader_u8(&r)));
    if (r.bad)
        return amqp_link_fail(l, "a delivery is malformed");
    if (!read_content(m, l, of_stream))
        return false;
    return !of_stream || (m->offset >= 0 && m->offset != INT64_MAX) ||
           amqp_link_fail(l, "a stream message has no offset");
}

/* RabbitMQ sends a stream in whole chunks, whatever the prefetch. What is dropped here is read again. */
static bool add_message(struct moved_batch *p, struct amqp_link *l, const struct amqp_received *h,
                        const struct moved_batch_request *wish)
{
    struct moved_message surplus = {0}, *m = p->n == p->cap ? &surplus : &p->all[p->n++];
    bool ok;

    if (m == &surplus && (wish->offset < 0 || p->dropped++ == SURPLUS_MAX))
        return amqp_link_fail(l, "received more messages than requested");
    ok = read_one(m, l, h, wish->offset >= 0);
    p->last_tag = m->tag;
    message_fini(&surplus);
    if (!ok || m == &surplus)
        return ok;
    p->bytes += message_bytes(m);
    if (p->bytes <= HELD_MAX)
        return true;
    snprintf(l->wire.why, sizeof(l->wire.why),
             "received more than 1 GiB at once"); /* the retry requests fewer */
    return false;
}

static bool unexpected(struct amqp_link *l, const struct amqp_received *h)
{
    return amqp_link_fail(l, "received method %u.%u, expected a message", h->id >> 16, h->id & 0xffff);
}

static bool read_by_get(struct moved_batch *p, struct amqp_link *l, const struct moved_batch_request *wish)
{
    struct amqp_received h;

    for (size_t i = 0; i < wish->max; i++)
        amqp_put_basic_get(&l->wire.out, CHANNEL, &(struct amqp_basic_get){.queue = wish->queue});
    for (size_t i = 0; i < wish->max; i++) {
        if (!amqp_link_recv(l, -1, &h))
            return false;
        if (h.id != AMQP_ID_basic_get_empty &&
            !(h.id == AMQP_ID_basic_get_ok ? add_message(p, l, &h, wish) : unexpected(l, &h)))
            return false;
    }
    return true;
}

static bool subscribe(struct amqp_link *l, const struct moved_batch_request *wish)
{
    struct buf arguments = {0};

    if (wish->offset >= 0)
        amqp_table_put_i64(&arguments, "x-stream-offset", wish->offset);
    amqp_put_basic_qos(&l->wire.out, CHANNEL,
                       &(struct amqp_basic_qos){.prefetch_count = (uint16_t)wish->max});
    amqp_put_basic_consume(&l->wire.out, CHANNEL,
                           &(struct amqp_basic_consume){.queue = wish->queue,
                                                        .consumer_tag = SLICE_LIT(CONSUMER),
                                                        .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    return amqp_link_expect(l, AMQP_ID_basic_qos_ok, NULL) &&
           amqp_link_expect(l, AMQP_ID_basic_consume_ok, NULL);
}

static bool read_by_consumer(struct moved_batch *p, struct amqp_link *l,
                             const struct moved_batch_request *wish)
{
    struct amqp_received h = {.id = AMQP_ID_basic_deliver};
    uint64_t until_us = UINT64_MAX;

    if (!subscribe(l, wish))
        return false;
    while (p->n < wish->max && h.id != 0 && clock_mono_us() < until_us) {
        if (!amqp_link_recv(l, wish->quiet_ms, &h))
            return false;
        if (h.id != 0 && !(h.id == AMQP_ID_basic_deliver ? add_message(p, l, &h, wish) : unexpected(l, &h)))
            return false;
        if (p->n == 1 && wish->offset >= 0) /* a trickle would hold up the other queues */
            until_us = clock_mono_us() + (uint64_t)wish->quiet_ms * 1000;
    }
    p->ended = h.id == 0;
    amqp_put_basic_cancel(&l->wire.out, CHANNEL,
                          &(struct amqp_basic_cancel){.consumer_tag = SLICE_LIT(CONSUMER)});
    while (amqp_link_recv(l, -1, &h)) {
        if (h.id == AMQP_ID_basic_cancel_ok)
            return true;
        p->ended = false;
        if (!(h.id == AMQP_ID_basic_deliver ? add_message(p, l, &h, wish) : unexpected(l, &h)))
            break;
    }
    return false;
}

bool moved_batch_read(struct moved_batch *p, struct amqp_link *l, const struct moved_batch_request *wish)
{
    CHECK(p->all == NULL && wish->max != 0);
    p->cap = wish->max;
    p->all = mem_calloc(p->cap, sizeof(p->all[0]));
    return wish->by_get ? read_by_get(p, l, wish) : read_by_consumer(p, l, wish);
}
