#include <criterion/criterion.h>

#include "base/rand.h"
#include "protocols/amqp/streams/stream_message_convert.h"

static void reading_fini(struct stream_reading *how)
{
    buf_fini(&how->envelope);
    buf_fini(&how->headers);
    buf_fini(&how->properties);
}

static struct amqp_properties read_back(const struct record *r, bool ours, struct stream_reading *how,
                                        struct stream_message *ret)
{
    struct amqp_properties p;

    stream_record_read(r, ours, how, ret);
    cr_assert_eq(amqp_properties_read(ret->properties, &p), 0);
    return p;
}

Test(stream_record, a_kafka_producer_cannot_forge_a_user_id_or_an_exchange)
{
    struct stream_reading how = {.queue = SLICE_LIT("q"), .partition = -1, .frame_max = 4096};
    struct buf properties = {0}, headers = {0};
    struct stream_message m = {.exchange = SLICE_LIT("x"), .routing_key = SLICE_LIT("k")};
    struct record r = {0};

    amqp_properties_write(&(struct amqp_properties){.flags = AMQP_HAS_user_id, .user_id = SLICE_LIT("ada")},
                          &properties);
    m.properties = buf_slice(&properties);
    r.key = stream_record_prepare(&m, &headers, &how.envelope);
    r.headers = slice_of(headers.data + 4, headers.len - 4);
    cr_assert(slice_eq(read_back(&r, true, &how, &m).user_id, SLICE_LIT("ada")));
    cr_assert(slice_eq(m.exchange, SLICE_LIT("x")));
    cr_assert_not(read_back(&r, false, &how, &m).flags & AMQP_HAS_user_id);
    cr_assert_eq(m.exchange.len, 0);
    buf_fini(&properties);
    buf_fini(&headers);
    reading_fini(&how);
}

Test(stream_record, any_key_and_headers_give_properties_that_parse_and_fit_a_frame)
{
    struct stream_reading how = {.queue = SLICE_LIT("q"), .partition = 3, .frame_max = AMQP_FRAME_MIN};
    struct buf headers = {0};
    struct rand rand;

    rand_seed(&rand, 1);
    for (unsigned i = 0; i < 500; i++) {
        struct stream_message m;
        struct record r = {.timestamp = (int64_t)rand_u64(&rand)};

        buf_clear(&headers);
        for (unsigned field = 0; field < 20; field++) {
            uint64_t len = rand_below(&rand, field % 2 == 0 ? 300 : 1500);

            buf_put_varint(&headers, rand_below(&rand, 40) == 0 ? (int64_t)rand_u64(&rand) : (int64_t)len);
            memset(buf_reserve(&headers, len + 1), rand_below(&rand, 5) == 0 ? 0xff : 'a', len);
            buf_advance(&headers, len);
        }
        r.headers = slice_of(headers.data, rand_below(&rand, headers.len));
        r.key = slice_of(headers.data, rand_below(&rand, headers.len));
        (void)read_back(&r, i % 2 == 0, &how, &m);
        cr_assert_leq(m.properties.len + 12 + AMQP_FRAME_OVERHEAD, AMQP_FRAME_MIN);
    }
    buf_fini(&headers);
    reading_fini(&how);
}
