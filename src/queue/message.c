#include "queue/message.h"

#include "base/check.h"
#include "base/err.h"

size_t queue_message_encode(const struct queue_message *m, int64_t now_ms,
                            uint8_t head[QUEUE_MESSAGE_HEAD_MAX], struct slice *parts)
{
    uint8_t *p = head + 1;
    uint8_t flags = 0;
    size_t n = 0;

    CHECK(m->exchange.len <= 255 && m->routing_key.len <= 255);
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
    head[0] = flags;
    p += uvarint_put(p, m->exchange.len);
    if (m->exchange.len != 0)
        memcpy(p, m->exchange.data, m->exchange.len);
    p += m->exchange.len;
    p += uvarint_put(p, m->routing_key.len);
    if (m->routing_key.len != 0)
        memcpy(p, m->routing_key.data, m->routing_key.len);
    p += m->routing_key.len;
    p += uvarint_put(p, m->properties.len);
    parts[n++] = slice_of(head, (size_t)(p - head));
    if (m->properties.len != 0)
        parts[n++] = m->properties;
    if (m->blind_keys.len != 0)
        parts[n++] = m->blind_keys;
    for (size_t i = 0; i < m->body_count; i++)
        parts[n++] = m->body[i];
    return n;
}

struct queue_message queue_message_of(const struct queue_message_view *v)
{
    return (struct queue_message){.exchange = v->exchange,
                                  .routing_key = v->routing_key,
                                  .properties = v->properties,
                                  .blind_keys = v->blind_keys,
                                  .body = &v->body,
                                  .body_count = 1,
                                  .persistent = (v->flags & QUEUE_MESSAGE_PERSISTENT) != 0,
                                  .died = (v->flags & QUEUE_MESSAGE_DIED) != 0,
                                  .priority = v->priority,
                                  .expiration_ms = v->expire_at_ms};
}

int queue_message_decode(struct slice value, struct queue_message_view *ret)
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
    ret->exchange = reader_lslice(&r);
    ret->routing_key = reader_lslice(&r);
    ret->properties = reader_lslice(&r);
    ret->blind_keys = blind == 0 ? SLICE_NONE : reader_slice(&r, blind);
    if (r.bad || (ret->flags & ~(QUEUE_MESSAGE_FLAGS | QUEUE_MESSAGE_DIED | QUEUE_MESSAGE_BLIND)) ||
        ret->exchange.len > 255 || ret->routing_key.len > 255)
        return ERR_CORRUPT;
    if ((ret->flags & QUEUE_MESSAGE_DIED) && ret->properties.len == 0) /* its x-death is missing */
        return ERR_CORRUPT;
    ret->body = slice_of(r.p, reader_left(&r));
    return 0;
}
