#include "protocols/amqp/deadletter/death_headers.h"

#define DELAY_MAX_MS (INT64_MAX >> 8) /* a million years; adding a timestamp cannot overflow */

static const char *const reasons[QUEUE_DEATHS] = {[QUEUE_REJECTED] = "rejected",
                                                  [QUEUE_EXPIRED] = "expired",
                                                  [QUEUE_MAXLEN] = "maxlen",
                                                  [QUEUE_DELIVERY_LIMIT] = "delivery_limit"};

/* ---- tables ---- */

/* Copies a table's fields except those with these names. */
static void copy_except(struct buf *out, struct slice table, const char *const *names, size_t n)
{
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice name;

    amqp_table_iter_init(&it, table);
    for (const uint8_t *from = it.r.p; amqp_table_next(&it, &name, &v); from = it.r.p) {
        size_t i = 0;

        while (i < n && !slice_eq(name, slice_str(names[i])))
            i++;
        if (i == n)
            buf_put(out, from, (size_t)(it.r.p - from));
    }
}

static void put_name(struct buf *out, const char *name)
{
    buf_put_u8(out, (uint8_t)strlen(name));
    buf_put_str(out, name);
}

/* Starts a length-prefixed value. Pass the result to end_value. */
static size_t begin_value(struct buf *out, uint8_t type)
{
    buf_put_u8(out, type);
    buf_put_be32(out, 0);
    return out->len;
}

static void end_value(struct buf *out, size_t start)
{
    be32_put(out->data + start - 4, (uint32_t)(out->len - start));
}

static void put_value(struct buf *out, uint8_t type, struct slice bytes)
{
    size_t start = begin_value(out, type);

    buf_put_slice(out, bytes);
    end_value(out, start);
}

static void put_strings(struct buf *out, struct slice array)
{
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice none;

    amqp_array_iter_init(&it, array);
    while (amqp_table_next(&it, &none, &v))
        if (v.type == 'S')
            put_value(out, 'S', v.bytes);
}

static bool has_text(struct slice table, const char *name, struct slice text)
{
    struct amqp_value v;

    return amqp_table_find(table, name, &v) && v.type == 'S' && slice_eq(v.bytes, text);
}

static struct slice array_in(struct slice table, const char *name)
{
    struct amqp_value v;

    return amqp_table_find(table, name, &v) && v.type == 'A' ? v.bytes : SLICE_NONE;
}

static bool next_death(struct amqp_table_iter *it, struct slice *ret)
{
    struct amqp_value v;
    struct slice none;

    while (amqp_table_next(it, &none, &v)) {
        *ret = v.bytes;
        if (v.type == 'F')
            return true;
    }
    return false;
}

/* ---- x-death ---- */

static bool is_same_death(struct slice entry, const struct amqp_death *d)
{
    return has_text(entry, "queue", d->queue) && has_text(entry, "reason", slice_str(reasons[d->reason]));
}

static void put_new_death(struct buf *out, const struct amqp_death *d, const struct queue_message_view *m,
                          const struct amqp_properties *p)
{
    size_t keys;

    if (p->flags & AMQP_HAS_expiration)
        amqp_table_put_str(out, "original-expiration", p->expiration);
    amqp_table_put_i64(out, "count", 1);
    amqp_table_put_str(out, "reason", slice_str(reasons[d->reason]));
    amqp_table_put_str(out, "queue", d->queue);
    put_name(out, "time");
    buf_put_u8(out, 'T');
    buf_put_be64(out, (uint64_t)(d->now_ms / 1000));
    amqp_table_put_str(out, "exchange", m->exchange);
    put_name(out, "routing-keys");
    keys = begin_value(out, 'A');
    put_value(out, 'S', m->routing_key);
    put_strings(out, array_in(p->headers, "CC"));
    end_value(out, keys);
}

/* Increments the count; the other fields keep their original values. */
static void put_repeat_death(struct buf *out, struct slice entry)
{
    size_t start = out->len;
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice name;

    buf_put_slice(out, entry);
    amqp_table_iter_init(&it, entry);
    while (amqp_table_next(&it, &name, &v)) {
        if (v.type == 'l' && slice_eq(name, SLICE_LIT("count")))
            be64_put(out->data + start + (it.r.p - entry.data) - 8, (uint64_t)v.i + 1);
    }
}

/* One entry per queue and reason, most recent first. */
static void put_deaths(struct buf *out, struct slice before, const struct amqp_death *d,
                       const struct queue_message_view *m, const struct amqp_properties *p)
{
    struct amqp_table_iter it;
    struct slice entry;
    size_t all, latest;
    bool again = false;

    put_name(out, "x-death");
    all = begin_value(out, 'A');
    latest = begin_value(out, 'F');
    amqp_array_iter_init(&it, before);
    while (!again && next_death(&it, &entry))
        again = is_same_death(entry, d);
    if (again)
        put_repeat_death(out, entry);
    else
        put_new_death(out, d, m, p);
    end_value(out, latest);
    amqp_array_iter_init(&it, before);
    while (next_death(&it, &entry)) {
        if (!is_same_death(entry, d))
            put_value(out, 'F', entry);
    }
    end_value(out, all);
}

static void put_summary(struct buf *out, const char *const names[3], const struct amqp_death *d,
                        struct slice exchange)
{
    amqp_table_put_str(out, names[0], exchange);
    amqp_table_put_str(out, names[1], d->queue);
    amqp_table_put_str(out, names[2], slice_str(reasons[d->reason]));
}

void amqp_death_headers(const struct amqp_death *d, const struct queue_message_view *m,
                        const struct amqp_properties *p, struct buf *out)
{
    enum { CC, DEATH, LAST, FIRST = LAST + 3, END = FIRST + 3 };
    static const char *const names[END] = {"CC",
                                           "x-death",
                                           "x-last-death-exchange",
                                           "x-last-death-queue",
                                           "x-last-death-reason",
                                           "x-first-death-exchange",
                                           "x-first-death-queue",
                                           "x-first-death-reason"};
    bool first = (m->flags & QUEUE_MESSAGE_DIED) == 0;
    size_t from = d->new_key ? CC : DEATH;

    copy_except(out, p->headers, names + from, (first ? END : FIRST) - from);
    put_deaths(out, first ? SLICE_NONE : array_in(p->headers, "x-death"), d, m, p);
    if (first)
        put_summary(out, names + FIRST, d, m->exchange);
    put_summary(out, names + LAST, d, m->exchange);
}

bool amqp_death_is_cycle(struct slice headers, struct slice queue)
{
    struct amqp_table_iter it;
    struct slice entry;

    amqp_array_iter_init(&it, array_in(headers, "x-death"));
    while (next_death(&it, &entry) && !has_text(entry, "reason", slice_str(reasons[QUEUE_REJECTED]))) {
        if (has_text(entry, "queue", queue))
            return true;
    }
    return false;
}

/* ---- counts ---- */

bool amqp_deliver_with_counts(const struct queue_delivery *d,
                              bool (*deliver)(void *arg, const struct queue_delivery *d), void *arg)
{
    static const char *const names[] = {"x-acquired-count", "x-delivery-count"};
    struct buf headers = {0}, properties = {0};
    struct queue_delivery counted = *d;
    struct amqp_properties p;
    bool taken;

    counted.returns = 0;
    if (amqp_properties_read(d->properties, &p) != 0)
        return deliver(arg, &counted);
    copy_except(&headers, p.headers, names, ARRAY_LEN(names));
    amqp_table_put_i64(&headers, names[0], d->returns);
    if (d->failures != 0)
        amqp_table_put_i64(&headers, names[1], d->failures);
    p.flags |= AMQP_HAS_headers;
    p.headers = buf_slice(&headers);
    amqp_properties_write(&p, &properties);
    counted.properties = buf_slice(&properties);
    taken = deliver(arg, &counted);
    buf_fini(&headers);
    buf_fini(&properties);
    return taken;
}

/* ---- x-delay ---- */

/* Depending on its language, a client sends an integer, a float or a string of digits. */
int64_t amqp_delay_in(struct slice headers)
{
    struct amqp_value v;
    int64_t ms = 0;

    if (!amqp_table_find(headers, "x-delay", &v))
        return 0;
    if (amqp_value_is_integer(&v))
        ms = v.i;
    else if ((v.type == 'f' || v.type == 'd') && v.f > 0)
        ms = v.f < (double)DELAY_MAX_MS ? (int64_t)v.f : DELAY_MAX_MS;
    for (size_t i = 0; v.type == 'S' && i < v.bytes.len; i++) {
        if (v.bytes.data[i] < '0' || v.bytes.data[i] > '9')
            return 0;
        ms = MIN_OF(ms * 10 + (v.bytes.data[i] - '0'), DELAY_MAX_MS);
    }
    return ms <= 0 ? 0 : MIN_OF(ms, DELAY_MAX_MS);
}

int64_t amqp_delay_of(struct slice properties)
{
    struct amqp_properties p;

    return amqp_properties_read(properties, &p) == 0 ? amqp_delay_in(p.headers) : 0;
}

/* Spring AMQP reads it as "received delay", an int or a long. */
void amqp_delay_negate(struct slice headers, struct buf *out)
{
    static const char *const name = "x-delay";
    int64_t ms = amqp_delay_in(headers);
    struct amqp_value v;

    amqp_table_find(headers, name, &v);
    copy_except(out, headers, &name, 1);
    if (ms <= INT32_MAX && v.type != 'l' && v.type != 'L')
        amqp_table_put_i32(out, name, (int32_t)-ms);
    else
        amqp_table_put_i64(out, name, -ms);
}
