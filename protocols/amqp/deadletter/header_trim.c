/* Trims dead-letter headers in steps, until they fit:
 *
 *   1. Drop x-first-death-* and x-last-death-*, which duplicate x-death.
 *   2. Reduce x-death to `count`, `reason` and `queue`, which clients use to limit retries.
 *
 * The publisher's headers are never trimmed. If they do not fit, the frame is oversized, as in RabbitMQ. */
#include "protocols/amqp/deadletter/header_trim.h"

#include "base/check.h"
#include "base/diag.h"

#define DEATH "x-death"

struct field {
    struct slice name, whole;
    struct amqp_value value;
};

static bool next_field(struct amqp_table_iter *it, struct field *ret)
{
    const uint8_t *from = it->r.p;
    bool found = amqp_table_next(it, &ret->name, &ret->value);

    ret->whole = slice_of(from, found ? (size_t)(it->r.p - from) : 0);
    return found;
}

static bool is_named(const struct field *f, const char *name)
{
    return slice_eq(f->name, slice_str(name));
}

static bool is_summary(const struct field *f)
{
    static const char *const names[] = {"x-first-death-exchange", "x-first-death-queue",
                                        "x-first-death-reason",   "x-last-death-exchange",
                                        "x-last-death-queue",     "x-last-death-reason"};

    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (is_named(f, names[i]))
            return true;
    return false;
}

static void drop_summaries(struct slice headers, struct buf *out)
{
    struct amqp_table_iter it;
    struct field f;

    for (amqp_table_iter_init(&it, headers); next_field(&it, &f);)
        if (!is_summary(&f))
            buf_put_slice(out, f.whole);
}

static void put_short_death(struct slice entry, struct buf *out)
{
    struct amqp_table_iter it;
    struct field f;
    size_t start;

    buf_put_u8(out, 'F');
    buf_put_be32(out, 0);
    start = out->len;
    for (amqp_table_iter_init(&it, entry); next_field(&it, &f);)
        if (is_named(&f, "count") || is_named(&f, "reason") || is_named(&f, "queue"))
            buf_put_slice(out, f.whole);
    be32_put(out->data + start - 4, (uint32_t)(out->len - start));
}

static void shorten_deaths(struct slice headers, struct buf *out)
{
    struct buf entries = {0};
    struct amqp_table_iter it;
    struct amqp_value deaths;
    struct field f;

    if (!amqp_table_find(headers, DEATH, &deaths) || deaths.type != 'A') {
        buf_put_slice(out, headers);
        return;
    }
    for (amqp_array_iter_init(&it, deaths.bytes); next_field(&it, &f);)
        if (f.value.type == 'F')
            put_short_death(f.value.bytes, &entries);
    amqp_table_copy_without(out, headers, DEATH);
    amqp_table_put_array(out, DEATH, buf_slice(&entries));
    buf_fini(&entries);
}

struct slice amqp_trim_headers(struct slice properties, uint32_t frame_max, struct buf *space)
{
    struct buf steps[2] = {0};
    struct amqp_properties p;
    size_t room;

    if (amqp_properties_read(properties, &p) != 0)
        return properties;
    room = frame_max - AMQP_HEADER_OVERHEAD - (properties.len - p.headers.len);
    drop_summaries(p.headers, &steps[0]);
    p.headers = buf_slice(&steps[0]);
    if (p.headers.len > room) {
        shorten_deaths(p.headers, &steps[1]);
        p.headers = buf_slice(&steps[1]);
    }
    if (p.headers.len > room) {
        DIAG_EVERY(DIAG_WARN, "amqp: a message's headers exceed its consumer's maximum frame size",
                   "bytes=%zu frame_max=%u", properties.len + AMQP_HEADER_OVERHEAD, frame_max);
    } else {
        buf_clear(space);
        amqp_properties_write(&p, space);
        properties = buf_slice(space);
    }
    for (size_t i = 0; i < ARRAY_LEN(steps); i++)
        buf_fini(&steps[i]);
    return properties;
}
