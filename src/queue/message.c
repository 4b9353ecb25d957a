#include "queue/message.h"

#include "base/check.h"
#include "base/err.h"

/* Up to the length of the properties; returns its end. */
static inline __attribute__((always_inline)) uint8_t *put_head(uint8_t *head, const struct queue_message *m, int64_t now_ms)
{
    const struct slice exchange = m->exchange, routing_key = m->routing_key;
    uint8_t *p = head + 1;
    uint8_t flags = 0;

    CHECK(exchange.len <= 255 && routing_key.len <= 255);
    if (m->persistent)
        flags |= QUEUE_MESSAGE_PERSISTENT;
    if (m->died)
        flags |= QUEUE_MESSAGE_DIED;
    if (m->expiration_ms >= 0) {
        flags |= QUEUE_MESSAGE_EXPIRES;
        p += uvarint_put(p, (uint64_t)now_ms + (uint64_t)m->expiration_ms);
    }
    if (m->priority != 0) {
        flags |= QUEUE_MESSAGE_PRIORITY;
        *p++ = m->priority;
    }
    if (m->blind_keys.len != 0) {
        flags |= QUEUE_MESSAGE_BLIND;
        p += uvarint_put(p, m->blind_keys.len);
    }
    if (GM_UNLIKELY(m->failures != 0)) {
        flags |= QUEUE_MESSAGE_FAILURES;
        p += uvarint_put(p, m->failures);
    }
    if (GM_UNLIKELY(m->shared.size != 0))
        flags |= QUEUE_MESSAGE_SHARED;
    head[0] = flags;
    p = slice_copy(p + uvarint_put(p, exchange.len), exchange);
    p = slice_copy(p + uvarint_put(p, routing_key.len), routing_key);
    return p + uvarint_put(p, m->properties.len);
}

size_t queue_message_encode(const struct queue_message *m, int64_t now_ms,
                            uint8_t head[QUEUE_MESSAGE_HEAD_MAX], struct slice *parts)
{
    size_t n = 0;

    parts[n++] = slice_of(head, (size_t)(put_head(head, m, now_ms) - head));
    if (m->properties.len != 0)
        parts[n++] = m->properties;
    if (m->blind_keys.len != 0)
        parts[n++] = m->blind_keys;
    for (size_t i = 0; i < m->body_count; i++)
        parts[n++] = m->body[i];
    return n;
}

static inline size_t lslice_size(struct slice s)
{
    return (GM_LIKELY(s.len < 0x80) ? 1 : uvarint_len(s.len)) + s.len;
}

static void add_with_reference(struct effects *fx, enum effect_kind kind, const struct queue_message *m)
{
    uint8_t head[QUEUE_MESSAGE_HEAD_MAX], ref[BODY_REF_SIZE];
    struct slice parts[QUEUE_MESSAGE_PARTS];

    CHECK(m->body_count == 0);
    effect_add_parts(fx, kind, 0, body_ref_encode(m->shared, ref), parts, queue_message_encode(m, fx->now_ms, head, parts));
    fx->batch->attributes |= BATCH_ATTR_BODY_REFS;
}

void queue_message_add(struct effects *fx, enum effect_kind kind, const struct queue_message *m, size_t body_size)
{
    size_t size = 1 + (m->priority != 0) + lslice_size(m->exchange) + lslice_size(m->routing_key) + lslice_size(m->properties) + body_size;
    uint8_t *start, *p;

    if (GM_UNLIKELY(m->shared.size != 0)) {
        add_with_reference(fx, kind, m);
        return;
    }
    if (m->expiration_ms >= 0)
        size += uvarint_len((uint64_t)fx->now_ms + (uint64_t)m->expiration_ms);
    if (m->blind_keys.len != 0)
        size += lslice_size(m->blind_keys);
    if (GM_UNLIKELY(m->failures != 0))
        size += uvarint_len(m->failures);
    start = effect_add_blank(fx, kind, size);
    p = slice_copy(put_head(start, m, fx->now_ms), m->properties);
    p = slice_copy(p, m->blind_keys);
    for (size_t i = 0; i < m->body_count; i++)
        p = slice_copy(p, m->body[i]);
    CHECK(p == start + size);
}

struct queue_message queue_message_of(const struct queue_message_view *v)
{
    CHECK(v->shared.size == 0 || v->body.data != NULL);
    return (struct queue_message){.exchange = v->exchange,
                                  .routing_key = v->routing_key,
                                  .properties = v->properties,
                                  .blind_keys = v->blind_keys,
                                  .body = &v->body,
                                  .body_count = 1,
                                  .failures = v->failures,
                                  .persistent = (v->flags & QUEUE_MESSAGE_PERSISTENT) != 0,
                                  .died = (v->flags & QUEUE_MESSAGE_DIED) != 0,
                                  .priority = v->priority,
                                  .expiration_ms = v->expire_at_ms};
}

static inline int decode(struct slice value, struct body_ref shared, struct queue_message_view *ret)
{
    struct reader r = reader_of(value);
    uint64_t blind;

    ret->flags = reader_u8(&r);
    ret->expire_at_ms = -1;
    ret->priority = 0;
    if (ret->flags & QUEUE_MESSAGE_EXPIRES) {
        uint64_t at = reader_uvarint(&r);

        if (at > INT64_MAX)
            return ERR_CORRUPT;
        ret->expire_at_ms = (int64_t)at;
    }
    if (ret->flags & QUEUE_MESSAGE_PRIORITY)
        ret->priority = reader_u8(&r);
    blind = ret->flags & QUEUE_MESSAGE_BLIND ? reader_uvarint(&r) : 0;
    ret->failures = ret->flags & QUEUE_MESSAGE_FAILURES ? (uint32_t)reader_uvarint(&r) : 0;
    ret->exchange = reader_lslice(&r);
    ret->routing_key = reader_lslice(&r);
    ret->properties = reader_lslice(&r);
    ret->blind_keys = blind == 0 ? SLICE_NONE : reader_slice(&r, blind);
    if (r.bad || (ret->flags & ~(QUEUE_MESSAGE_FLAGS | QUEUE_MESSAGE_DIED | QUEUE_MESSAGE_BLIND | QUEUE_MESSAGE_FAILURES)) != (shared.size != 0 ? QUEUE_MESSAGE_SHARED : 0) ||
        ret->exchange.len > 255 || ret->routing_key.len > 255)
        return ERR_CORRUPT;
    if ((ret->flags & QUEUE_MESSAGE_DIED) && ret->properties.len == 0) /* its x-death is missing */
        return ERR_CORRUPT;
    if ((ret->flags & QUEUE_MESSAGE_FAILURES) && !(ret->flags & QUEUE_MESSAGE_DIED))
        return ERR_CORRUPT;
    ret->shared = shared;
    ret->body = shared.size != 0 ? slice_of(NULL, shared.size) : slice_of(r.p, reader_left(&r));
    return shared.size != 0 && reader_left(&r) != 0 ? ERR_CORRUPT : 0;
}

int queue_message_decode(struct slice value, struct queue_message_view *ret)
{
    return decode(value, (struct body_ref){0}, ret);
}

int queue_message_read(const struct record *record, struct queue_message_view *ret)
{
    struct effect e;
    int err;

    if (GM_LIKELY(record->key.len == 2 && record->key.data[0] == EFFECT_QUEUE_MESSAGE))
        return queue_message_decode(record->value, ret);
    err = effect_read(record, &e);
    if (err == 0 && e.kind != EFFECT_QUEUE_MESSAGE && e.kind != EFFECT_QUEUE_REFUSED)
        err = ERR_CORRUPT;
    return err != 0 ? err : decode(e.value, record_body_ref(record), ret);
}
