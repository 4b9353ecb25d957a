/* Message sets of before Kafka 0.11, and batches in another codec. */
#include <criterion/criterion.h>
#include <string.h>
#include <zlib.h>

#include "base/err.h"
#include "log/legacy_message_set.h"

static struct batch_builder builder;

static struct slice three_records(void)
{
    batch_begin(&builder, 1000);
    batch_add(&builder, 1000, slice_str("k"), slice_str("first"));
    batch_add(&builder, 1500, SLICE_NONE, slice_str("second"));
    batch_add(&builder, 900, slice_str("k"), SLICE_NONE);
    return batch_finish(&builder);
}

static int64_t put_time = 1000;

static void put_message(struct buf *out, int magic, enum batch_codec codec, struct slice value)
{
    size_t at = out->len;

    buf_put_be64(out, 0);
    buf_put_be64(out, 0);
    buf_put_u8(out, (uint8_t)magic);
    buf_put_u8(out, (uint8_t)codec);
    if (magic > 0)
        buf_put_be64(out, (uint64_t)put_time);
    buf_put_be32(out, UINT32_MAX);
    buf_put_be32(out, (uint32_t)value.len);
    buf_put_slice(out, value);
    be32_put(out->data + at + 8, (uint32_t)(out->len - at - 12));
    be32_put(out->data + at + 12, (uint32_t)crc32(0, out->data + at + 16, (uInt)(out->len - at - 16)));
}

/* Reads a set into a batch and expects what is left of the three records. */
static void expect(struct slice set, int magic, int from, enum batch_codec codec)
{
    static const char *const values[] = {"first", "second", NULL};
    static const int64_t times[] = {1000, 1500, 900};
    struct batch_builder b = {0};
    enum batch_codec found;
    struct batch_header h;
    struct record_iter it;
    struct record r;
    struct slice s;

    batch_begin(&b, -1);
    cr_assert_eq(message_set_read(set, 1 << 20, &b, &found), 0);
    cr_assert_eq(found, codec);
    s = batch_finish(&b);
    cr_assert_eq(batch_validate(s.data, s.len, 1 << 20, &h), 0);
    cr_assert_eq(h.record_count, 3 - from);
    record_iter_init(&it, &h, slice_of(s.data + BATCH_HEADER_SIZE, s.len - BATCH_HEADER_SIZE));
    for (int i = from; i < 3; i++) {
        cr_assert_eq(record_iter_next(&it, &r), 1);
        cr_assert_eq(r.timestamp, magic == 0 ? -1 : times[i]);
        cr_assert_eq(r.key.data == NULL, i == 1);
        cr_assert_eq(r.value.data == NULL, values[i] == NULL);
        cr_assert(r.value.data == NULL || slice_eq(r.value, slice_str(values[i])));
    }
    batch_builder_fini(&b);
}

Test(message_set, records_go_there_and_back)
{
    struct slice batch = three_records();
    struct buf set = {0}, packed = {0};
    struct batch_header h;

    batch_assign((uint8_t *)batch.data, 70, 1);
    cr_assert_eq(batch_header_read(batch.data, batch.len, &h), 0);
    cr_assert_eq(batch_recode(batch.data, &h, BATCH_ZSTD, 3, 1 << 20, &packed), 0);
    for (int magic = 0; magic <= 1; magic++)
        for (int from = 0; from < 3; from++) {
            buf_clear(&set);
            cr_assert_eq(message_set_write(buf_slice(from == 1 ? &packed
                                                               : &(struct buf){.data = (uint8_t *)batch.data,
                                                                               .len = batch.len}),
                                           70 + from, magic, 1 << 20, &set),
                         0);
            cr_assert_eq(be64_get(set.data), 70 + from);
            expect(buf_slice(&set), magic, from, BATCH_NONE);
        }
    buf_fini(&set);
    buf_fini(&packed);
}

Test(message_set, compressed_sets_are_read_also_with_the_lz4_header_of_old_clients)
{
    for (int magic = 0; magic <= 1; magic++)
        for (enum batch_codec codec = BATCH_GZIP; codec <= BATCH_LZ4; codec++) {
            struct buf inner = {0}, packed = {0}, set = {0};

            cr_assert_eq(message_set_write(three_records(), 0, magic, 1 << 20, &inner), 0);
            cr_assert_eq(batch_compress(codec, BATCH_LEVEL_DEFAULT, buf_slice(&inner), &packed), 0);
            if (codec == BATCH_LZ4 && magic == 0)
                packed.data[6] ^= 0x55; /* its checksum */
            put_message(&set, magic, codec, buf_slice(&packed));
            expect(buf_slice(&set), magic, 0, codec);
            buf_fini(&inner);
            buf_fini(&packed);
            buf_fini(&set);
        }
}

Test(message_set, any_two_timestamps_may_follow_each_other)
{
    static const int64_t times[] = {INT64_MAX, INT64_MIN, -1};
    struct batch_builder b = {0};
    enum batch_codec codec;
    struct buf set = {0};
    struct batch_header h;
    struct record_iter it;
    struct record r;
    struct slice s;

    for (unsigned i = 0; i < 3; i++) {
        put_time = times[i];
        put_message(&set, 1, BATCH_NONE, slice_str("v"));
    }
    batch_begin(&b, -1);
    cr_assert_eq(message_set_read(buf_slice(&set), 1 << 20, &b, &codec), 0);
    s = batch_finish(&b);
    cr_assert_eq(batch_validate(s.data, s.len, 1 << 20, &h), 0);
    record_iter_init(&it, &h, slice_of(s.data + BATCH_HEADER_SIZE, s.len - BATCH_HEADER_SIZE));
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(record_iter_next(&it, &r), 1);
        cr_assert_eq(r.timestamp, times[i]);
    }
    batch_builder_fini(&b);
    buf_fini(&set);
}

Test(message_set, damaged_sets_are_refused)
{
    struct batch_builder b = {0};
    enum batch_codec codec;
    struct buf set = {0};

    cr_assert_eq(message_set_write(three_records(), 0, 1, 1 << 20, &set), 0);
    batch_begin(&b, -1);
    for (size_t len = 0; len < set.len; len++) {
        struct slice part = slice_of(set.data, len);

        batch_begin(&b, -1);
        if (message_set_read(part, 1 << 20, &b, &codec) == 0) /* whole messages */
            cr_assert_lt(b.count, 3);
    }
    for (size_t i = 8; i < 40; i++) { /* of the first message, but for its offset */
        set.data[i] ^= 1;
        batch_begin(&b, -1);
        cr_assert_lt(message_set_read(buf_slice(&set), 1 << 20, &b, &codec), 0, "byte %zu", i);
        set.data[i] ^= 1;
    }
    batch_builder_fini(&b);
    buf_fini(&set);
}

Test(batch, every_codec_and_level_takes_a_batch_over)
{
    static const int levels[][2] = {[BATCH_NONE] = {0, 0},
                                    [BATCH_GZIP] = {-1, 9},
                                    [BATCH_SNAPPY] = {0, 0},
                                    [BATCH_LZ4] = {1, 17},
                                    [BATCH_ZSTD] = {-5, 22}};
    struct slice batch = three_records();
    struct batch_header h, got;
    struct buf out = {0}, back = {0};

    cr_assert_eq(batch_header_read(batch.data, batch.len, &h), 0);
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++)
        for (int i = 0; i < 2; i++) {
            buf_clear(&out);
            buf_clear(&back);
            cr_assert_eq(batch_recode(batch.data, &h, codec, levels[codec][i], 1 << 20, &out), 0);
            cr_assert_eq(batch_validate(out.data, out.len, 1 << 20, &got), 0);
            cr_assert_eq(got.attributes & BATCH_ATTR_CODEC, codec);
            cr_assert_eq(batch_recode(out.data, &got, BATCH_NONE, 0, 1 << 20, &back), 0);
            cr_assert(slice_eq(buf_slice(&back), batch));
        }
    cr_assert_eq(batch_recode(out.data, &got, BATCH_NONE, 0, 10, &back), ERR_TOO_LARGE);
    buf_fini(&out);
    buf_fini(&back);
}
