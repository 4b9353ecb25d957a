/* What producers of all ages meet: refusals that end them at once, and the formats that old ones send. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "base/features.h"
#include "log/imported_batch.h"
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

static void exchange(int key, int version)
{
    kout_end(&o);
    client_send(&c, &out);
    client_read(&c, key, version);
}

static int16_t find_coordinator(int version)
{
    client_begin(&c, &out, &o, KAFKA_API_FIND_COORDINATOR, version);
    kout_str(&o, "Key", "tx");
    kout_i8(&o, "KeyType", 1);
    kout_list(&o, "CoordinatorKeys");
    kout_elem_string(&o, slice_str("tx"));
    kout_list_end(&o);
    exchange(KAFKA_API_FIND_COORDINATOR, version);
    if (version < 4)
        return kin_i16(&c.in, "ErrorCode", 0);
    (void)kin_array(&c.in, "Coordinators");
    cr_assert(kin_item(&c.in));
    return kin_i16(&c.in, "ErrorCode", 0);
}

Test(producers, a_transactional_one_gets_an_error_that_its_library_takes_for_final_below_level_3)
{
    node_level = 2;
    begin();
    cr_assert_eq(find_coordinator(2), KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    cr_assert_eq(find_coordinator(4), KAFKA_ERR_UNSUPPORTED_VERSION);
    client_begin(&c, &out, &o, KAFKA_API_INIT_PRODUCER_ID, 1);
    kout_str(&o, "TransactionalId", "tx");
    kout_i32(&o, "TransactionTimeoutMs", 60000);
    kout_i64(&o, "ProducerId", -1);
    kout_i16(&o, "ProducerEpoch", -1);
    kout_bool(&o, "Enable2Pc", false);
    kout_bool(&o, "KeepPreparedTxn", false);
    exchange(KAFKA_API_INIT_PRODUCER_ID, 1);
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", 0), KAFKA_ERR_UNSUPPORTED_VERSION);
    end();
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

Test(producers, an_imported_batch_is_rejected_until_all_nodes_are_upgraded)
{
    int64_t base;

    node_level = IMPORT_OFFSETS_LEVEL - 1;
    begin();
    create("t", NULL, NULL, 0);
    (void)two_records();
    batch_set_producer(&builder, BATCH_IMPORT_PRODUCER, -1, -1);
    cr_assert_eq(produce(7, "t", batch_finish(&builder), &base), KAFKA_ERR_UNSUPPORTED_VERSION);
    batch_builder_fini(&builder);
    end();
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
