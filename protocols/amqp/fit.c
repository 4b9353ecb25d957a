/* Each step is taken only if the one before was not enough:
 *
 *   1. x-first-death-* and x-last-death-* go: x-death says the same.
 *   2. x-death keeps `count`, `reason` and `queue`, by which clients limit their retries.
 *   3. The longest headers are cut to one size if they are strings, and else go. x-death and the
 *      numbers that the server adds stay. x-headers-cut says by how many bytes the headers were over. */
#include "protocols/amqp/fit.h"

#include "base/check.h"
#include "base/diag.h"

#define DEATH "x-death"
#define CUT "x-headers-cut"

enum { DEATHS_MAX = 1024 }; /* bytes of x-death in step 3: the smallest frame has room for them */

static const char *const numbers[] = {"x-acquired-count", "x-delivery-count", "x-stream-offset",
                                      "x-stream-partition"};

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

static void drop_summaries(struct slice headers, struct buf *out)
{
    struct amqp_table_iter it;
    struct field f;

    for (amqp_table_iter_init(&it, headers); next_field(&it, &f);)
        if (!slice_glob(SLICE_LIT("x-first-death-*"), f.name, false) &&
            !slice_glob(SLICE_LIT("x-last-death-*"), f.name, false))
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

/* The latest entries, as many as `room` takes. */
static void put_short_deaths(struct slice headers, size_t room, struct buf *out)
{
    struct buf entries = {0};
    struct amqp_table_iter it;
    struct amqp_value deaths;
    struct field f;
    size_t len = 0;

    if (!amqp_table_find(headers, DEATH, &deaths) || deaths.type != 'A')
        return;
    for (amqp_array_iter_init(&it, deaths.bytes); next_field(&it, &f);) {
        if (f.value.type == 'F')
            put_short_death(f.value.bytes, &entries);
        if (entries.len > room)
            break;
        len = entries.len;
    }
    amqp_table_put_array(out, DEATH, slice_of(entries.data, len));
    buf_fini(&entries);
}

static void shorten_deaths(struct slice headers, struct buf *out)
{
    amqp_table_copy_without(out, headers, DEATH);
    put_short_deaths(headers, SIZE_MAX, out);
}

static bool is_the_servers(const struct field *f)
{
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        if (is_named(f, numbers[i]))
            return true;
    return is_named(f, DEATH) || is_named(f, CUT);
}

/* A string ends between two characters of UTF-8, which many clients insist on. */
static void put_at_most(const struct field *f, size_t size, struct buf *out)
{
    size_t head, len;

    if (f->whole.len <= size) {
        buf_put_slice(out, f->whole);
        return;
    }
    head = f->whole.len - f->value.bytes.len;
    if (f->value.type != 'S' || head >= size)
        return;
    for (len = size - head; len > 0 && (f->value.bytes.data[len] & 0xc0) == 0x80;)
        len--;
    buf_put(out, f->whole.data, head - 4);
    buf_put_be32(out, (uint32_t)len);
    buf_put(out, f->value.bytes.data, len);
}

/* Stops when `room` is exceeded. */
static void put_all_at_most(struct slice headers, size_t size, size_t room, struct buf *out)
{
    struct amqp_table_iter it;
    struct field f;

    for (amqp_table_iter_init(&it, headers); out->len <= room && next_field(&it, &f);)
        if (!is_the_servers(&f))
            put_at_most(&f, size, out);
}

static void cut_longest(struct slice headers, size_t room, struct buf *out)
{
    size_t kept, fits = 0, too_much = room;
    struct amqp_value v;

    amqp_table_put_i64(out, CUT, (int64_t)(headers.len - room));
    put_short_deaths(headers, DEATHS_MAX, out);
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        if (amqp_table_find(headers, numbers[i], &v) && amqp_value_is_integer(&v))
            amqp_table_put_i64(out, numbers[i], v.i);
    for (kept = out->len; too_much - fits > 1; out->len = kept) {
        size_t size = fits + (too_much - fits) / 2;

        put_all_at_most(headers, size, room, out);
        *(out->len <= room ? &fits : &too_much) = size;
    }
    put_all_at_most(headers, fits, room, out);
}

struct slice amqp_fit(struct slice properties, uint32_t frame_max, struct buf *space)
{
    struct buf steps[3] = {0};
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
        cut_longest(p.headers, room, &steps[2]);
        p.headers = buf_slice(&steps[2]);
        DIAG_EVERY(DIAG_WARN, "amqp: headers are cut for a client whose frames are too small for them",
                   "bytes=%zu frame_max=%u", properties.len + AMQP_HEADER_OVERHEAD, frame_max);
    }
    buf_clear(space);
    amqp_properties_write(&p, space);
    for (size_t i = 0; i < ARRAY_LEN(steps); i++)
        buf_fini(&steps[i]);
    return buf_slice(space);
}
