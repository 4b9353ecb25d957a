#include <criterion/criterion.h>

#include "base/check.h"
#include "base/err.h"
#include "base/rand.h"
#include "queue/message.h"

static struct buf encode(const struct queue_message *m, int64_t now_ms)
{
    uint8_t head[QUEUE_MESSAGE_HEAD_MAX];
    struct slice parts[QUEUE_MESSAGE_PARTS + 8];
    size_t n = queue_message_encode(m, now_ms, head, parts);
    struct buf out = {0};

    for (size_t i = 0; i < n; i++)
        buf_put_slice(&out, parts[i]);
    return out;
}

Test(queue_message, what_goes_in_comes_out)
{
    struct slice body[] = {SLICE_LIT("hello, "), SLICE_NONE, SLICE_LIT("world")};
    struct queue_message m = {
        .exchange = SLICE_LIT("amq.topic"),
        .routing_key = SLICE_LIT("a.b.c"),
        .properties = SLICE_LIT("\x80\x00\x04text"),
        .body = body,
        .body_count = 3,
        .persistent = true,
        .priority = 9,
        .expiration_ms = 5000,
    };
    struct buf b = encode(&m, 1000);
    struct queue_message_view v;

    cr_assert_eq(queue_message_decode(buf_slice(&b), &v), 0);
    cr_assert_eq(v.flags, QUEUE_MESSAGE_PERSISTENT | QUEUE_MESSAGE_EXPIRES | QUEUE_MESSAGE_PRIORITY);
    cr_assert_eq(v.expire_at_ms, 6000);
    cr_assert_eq(v.priority, 9);
    cr_assert(slice_eq(v.exchange, m.exchange));
    cr_assert(slice_eq(v.routing_key, m.routing_key));
    cr_assert(slice_eq(v.properties, m.properties));
    cr_assert(slice_eq(v.body, slice_str("hello, world")));
    buf_fini(&b);
}

Test(queue_message, a_bare_one_has_no_expiry_and_an_empty_body)
{
    struct queue_message m = {.expiration_ms = -1};
    struct buf b = encode(&m, 1000);
    struct queue_message_view v;

    cr_assert_eq(b.len, 4);
    cr_assert_eq(queue_message_decode(buf_slice(&b), &v), 0);
    cr_assert_eq(v.flags, 0);
    cr_assert_eq(v.expire_at_ms, -1);
    cr_assert_eq(v.body.len, 0);
    buf_fini(&b);
}

Test(queue_message, every_cut_before_the_body_is_refused)
{
    struct slice body = SLICE_LIT("x");
    struct queue_message m = {.exchange = SLICE_LIT("ex"),
                              .routing_key = SLICE_LIT("key"),
                              .properties = SLICE_LIT("props"),
                              .body = &body,
                              .body_count = 1,
                              .priority = 1,
                              .expiration_ms = 70000};
    struct buf b = encode(&m, 1);
    struct queue_message_view v;

    for (size_t n = 0; n < b.len - 1; n++)
        cr_assert_eq(queue_message_decode(slice_of(b.data, n), &v), ERR_CORRUPT, "%zu bytes", n);
    cr_assert_eq(queue_message_decode(slice_of(b.data, b.len - 1), &v), 0);
    buf_fini(&b);
}

Test(queue_message, unknown_flags_are_refused)
{
    struct queue_message m = {.expiration_ms = -1};
    struct buf b = encode(&m, 1);
    struct queue_message_view v;

    for (unsigned bit = 3; bit < 8; bit++) {
        b.data[0] = (uint8_t)(1u << bit);
        cr_assert_eq(queue_message_decode(buf_slice(&b), &v), ERR_CORRUPT);
    }
    buf_fini(&b);
}

Test(queue_message, random_bytes_never_reach_outside)
{
    struct rand r;

    rand_seed(&r, 42);
    for (unsigned i = 0; i < 200000; i++) {
        size_t n = rand_below(&r, 64);
        uint8_t *exact = malloc(n + 1); /* sanitizers see a read behind it */
        struct queue_message_view v;

        for (size_t j = 0; j < n; j++)
            exact[j] = rand_below(&r, 3) ? (uint8_t)rand_below(&r, 16) : (uint8_t)rand_u64(&r);
        if (queue_message_decode(slice_of(exact, n), &v) == 0) {
            cr_assert_eq(v.body.data + v.body.len, exact + n);
            cr_assert_leq(v.exchange.len + v.routing_key.len + v.properties.len + v.body.len, n);
        }
        free(exact);
    }
}

/* Around the lengths at which a varint grows. */
static struct slice some_bytes(struct rand *r, size_t most)
{
    static const size_t lengths[] = {0, 0, 1, 5, 20, 63, 64, 127, 128, 255, 8191, 8192, 16383, 16384};
    static uint8_t bytes[16384 + 256];
    size_t n = lengths[rand_below(r, ARRAY_LEN(lengths))];

    for (size_t i = 0; i < sizeof(bytes) && bytes[sizeof(bytes) - 1] == 0; i++)
        bytes[i] = (uint8_t)(i % 251 + 1);
    return n == 0 ? SLICE_NONE : slice_of(bytes + rand_below(r, 256), MIN_OF(n, most));
}

Test(queue_message, written_in_place_it_has_the_bytes_of_its_parts)
{
    struct batch_builder in_place = {0}, of_parts = {0};
    struct rand r;

    rand_seed(&r, 1);
    batch_begin(&in_place, 1000);
    batch_begin(&of_parts, 1000);
    for (int64_t i = 0; i < 300; i++) {
        struct slice body[] = {some_bytes(&r, SIZE_MAX), some_bytes(&r, SIZE_MAX)};
        struct queue_message m = {.body = body, .body_count = 2, .persistent = i % 2, .died = i % 3 == 0};
        struct buf value;

        m.exchange = some_bytes(&r, 255);
        m.routing_key = some_bytes(&r, 255);
        m.properties = some_bytes(&r, SIZE_MAX);
        m.blind_keys = some_bytes(&r, SIZE_MAX);
        m.priority = (uint8_t)rand_below(&r, 2);
        m.expiration_ms = (int64_t)rand_below(&r, 3) * 20000 - 1;
        value = encode(&m, 1000 + i);
        effect_add(&(struct effects){.batch = &of_parts, .now_ms = 1000 + i}, EFFECT_QUEUE_MESSAGE, 0, SLICE_NONE, buf_slice(&value));
        queue_message_add(&(struct effects){.batch = &in_place, .now_ms = 1000 + i}, EFFECT_QUEUE_MESSAGE, &m, body[0].len + body[1].len);
        buf_fini(&value);
    }
    cr_assert(slice_eq(batch_finish(&in_place), batch_finish(&of_parts)));
    batch_builder_fini(&in_place);
    batch_builder_fini(&of_parts);
}
