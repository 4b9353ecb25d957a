/* Errors that producers receive, and the formats that old producers send. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "log/legacy_message_set.h"
#include "node.h"

static struct node n;
static struct client c;
static struct buf out;
static struct kout o;

static void begin(void)
{
    node_init(&n);
    client_open(&c, &n);
}

static void end(void)
{
    client_close(&c);
    node_fini(&n);
    buf_fini(&out);
}

/* ---- records that are made anew before they are appended ----------------------------------------- */

static struct batch_builder builder;

static struct slice two_records(void)
{
    batch_begin(&builder, 1000);
    batch_add(&builder, 1000, slice_str("k"), slice_str("one"));
    batch_add(&builder, 2000, slice_str("k"), slice_str("two"));
    return batch_finish(&builder);
}

static void create(const char *topic, const char *config, const char *value, int16_t want)
{
    client_begin(&c, &out, &o, KAFKA_API_CREATE_TOPICS, 7);
    put_create_topic(&o, topic, 1, -1, config, value);
    client_send(&c, &out);
    client_read(&c, KAFKA_API_CREATE_TOPICS, 7);
    (void)kin_array(&c.in, "Topics");
    cr_assert(kin_item(&c.in));
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", -1), want);
}

static int16_t produce(int version, const char *topic, struct slice records, int64_t *ret_base)
{
    client_begin(&c, &out, NULL, KAFKA_API_PRODUCE, version);
    put_produce(&out, version, 1, 5000, topic, 0, records);
    client_send(&c, &out);
    return read_produced(&c, version, ret_base);
}

/* The records from an offset on, as a version has them. */
static struct slice fetch(int version, const char *topic, int64_t offset)
{
    client_begin(&c, &out, &o, KAFKA_API_FETCH, version);
    put_fetch_one(
        &o, &(struct fetch_ask){.topic = topic, .leader_epoch = -1, .last_epoch = -1, .offset = offset});
    client_send(&c, &out);
    client_read(&c, KAFKA_API_FETCH, version);
    (void)kin_array(&c.in, "Responses");
    cr_assert(kin_item(&c.in));
    (void)kin_array(&c.in, "Partitions");
    cr_assert(kin_item(&c.in));
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", -1), 0);
    return kin_bytes(&c.in, "Records");
}

Test(producers, message_sets_of_old_clients_are_kept_as_batches_and_given_back)
{
    int64_t base;

    begin();
    create("t", NULL, NULL, 0);
    for (int version = 0; version <= 2; version++) {
        struct buf set = {0};

        cr_assert_eq(message_set_write(two_records(), 0, version / 2, 1 << 20, &set), 0);
        cr_assert_eq(produce(version, "t", buf_slice(&set), &base), 0);
        cr_assert_eq(base, 2 * version);
        cr_assert_eq(produce(3, "t", buf_slice(&set), &base), KAFKA_ERR_INVALID_RECORD);
        set.data[set.len - 1] ^= 1;
        cr_assert_eq(produce(version, "t", buf_slice(&set), &base), KAFKA_ERR_CORRUPT_MESSAGE);
        buf_fini(&set);
    }
    for (int version = 0; version <= 3; version++) {
        struct slice set = fetch(version, "t", 3);
        struct batch_builder b = {0};
        enum batch_codec codec;

        cr_assert_eq(be64_get(set.data), 3, "from the offset on, also within a batch");
        cr_assert_eq(set.data[16], version / 2);
        batch_begin(&b, -1);
        cr_assert_eq(message_set_read(set, 1 << 20, &b, &codec), 0);
        cr_assert_eq(b.count, 3);
        batch_builder_fini(&b);
    }
    cr_assert_eq(fetch(4, "t", 3).data[16], 2);
    batch_builder_fini(&builder);
    end();
}

Test(producers, batches_get_the_codec_of_their_topic)
{
    static const char *const codecs[] = {"uncompressed", "gzip", "snappy", "lz4", "zstd"};
    struct buf packed = {0}, set = {0};
    struct batch_header h;
    struct slice s;
    int64_t base;

    begin();
    create("none", "compression.type", "brotli", KAFKA_ERR_INVALID_CONFIG);
    create("none", "compression.kind", "gzip", KAFKA_ERR_INVALID_CONFIG);
    create("none", "compression.gzip.level", "0", KAFKA_ERR_INVALID_CONFIG);
    create("none", "compression.lz4.level", "18", KAFKA_ERR_INVALID_CONFIG);
    create("none", "leader.replication.throttled.replicas", "1:2,3", KAFKA_ERR_INVALID_CONFIG);
    create("all", "leader.replication.throttled.replicas", "1:2,3:1", 0);
    s = two_records();
    cr_assert_eq(batch_header_read(s.data, s.len, &h), 0);
    cr_assert_eq(batch_recode(s.data, &h, BATCH_SNAPPY, BATCH_LEVEL_DEFAULT, 1 << 20, &packed), 0);
    cr_assert_eq(message_set_write(s, 0, 1, 1 << 20, &set), 0);
    for (unsigned i = 0; i < 5; i++) {
        struct slice got;

        create(codecs[i], "compression.type", codecs[i], 0);
        cr_assert_eq(produce(3, codecs[i], s, &base), 0);
        cr_assert_eq(produce(7, codecs[i], buf_slice(&packed), &base), 0);
        cr_assert_eq(produce(2, codecs[i], buf_slice(&set), &base), 0);
        cr_assert_eq(base, 4);
        got = fetch(11, codecs[i], 0);
        for (int k = 0; k < 3; k++) {
            cr_assert_eq(batch_validate(got.data, got.len, 1 << 20, &h), 0);
            cr_assert_eq(h.attributes & BATCH_ATTR_CODEC, i);
            cr_assert_eq(h.record_count, 2);
            got = slice_of(got.data + h.length, got.len - h.length);
        }
    }
    packed.data[packed.len - 1] ^= 1;
    cr_assert_eq(produce(7, "gzip", buf_slice(&packed), &base), KAFKA_ERR_CORRUPT_MESSAGE);
    buf_fini(&packed);
    buf_fini(&set);
    batch_builder_fini(&builder);
    end();
}
