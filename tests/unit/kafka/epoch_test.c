/* Leader epochs on a standalone node: whatever a client is told of one, it can ask with it, and the log knows it.
 */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "log/batch.h"
#include "node.h"

static struct node n;
static struct client c;
static struct buf out;
static struct kout o;

static void request(int key, int version)
{
    client_begin(&c, &out, &o, key, version);
}

static void exchange(int key, int version)
{
    kout_end(&o);
    client_send(&c, &out);
    client_read(&c, key, version);
}

static void produce(void)
{
    struct batch_builder b = {0};
    int64_t base;

    batch_begin(&b, clock_wall_ms());
    batch_add(&b, clock_wall_ms(), SLICE_NONE, slice_str("v"));
    client_begin(&c, &out, NULL, KAFKA_API_PRODUCE, 7);
    put_produce(&out, 7, 1, 5000, "t", 0, batch_finish(&b));
    client_send(&c, &out);
    cr_assert_eq(read_produced(&c, 7, &base), 0);
    batch_builder_fini(&b);
}

static void into(const char *array)
{
    (void)kin_array(&c.in, array);
    cr_assert(kin_item(&c.in));
}

static int32_t of_metadata(void)
{
    request(KAFKA_API_METADATA, 7);
    put_metadata(&o, "t", false);
    client_send(&c, &out);
    client_read(&c, KAFKA_API_METADATA, 7);
    into("Topics");
    into("Partitions");
    return kin_i32(&c.in, "LeaderEpoch", -2);
}

static int32_t of_list_offsets(int64_t timestamp, int64_t *ret_offset)
{
    int32_t leader = of_metadata();

    request(KAFKA_API_LIST_OFFSETS, 4);
    kout_i32(&o, "ReplicaId", -1);
    kout_i8(&o, "IsolationLevel", 0);
    kout_array(&o, "Topics");
    kout_item(&o);
    kout_str(&o, "Name", "t");
    kout_array(&o, "Partitions");
    kout_item(&o);
    kout_i32(&o, "PartitionIndex", 0);
    kout_i32(&o, "CurrentLeaderEpoch", leader);
    kout_i64(&o, "Timestamp", timestamp);
    kout_array_end(&o);
    kout_array_end(&o);
    kout_i32(&o, "TimeoutMs", 0);
    exchange(KAFKA_API_LIST_OFFSETS, 4);
    into("Topics");
    into("Partitions");
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", -1), 0);
    *ret_offset = kin_i64(&c.in, "Offset", -2);
    return kin_i32(&c.in, "LeaderEpoch", -2);
}

/* Where the log says that an epoch ended. */
static int64_t end_of(int32_t epoch, int32_t leader)
{
    request(KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 2);
    kout_i32(&o, "ReplicaId", -1);
    kout_array(&o, "Topics");
    kout_item(&o);
    kout_str(&o, "Topic", "t");
    kout_array(&o, "Partitions");
    kout_item(&o);
    kout_i32(&o, "Partition", 0);
    kout_i32(&o, "CurrentLeaderEpoch", leader);
    kout_i32(&o, "LeaderEpoch", epoch);
    kout_array_end(&o);
    kout_array_end(&o);
    exchange(KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 2);
    into("Topics");
    into("Partitions");
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", -1), 0);
    cr_assert_eq(kin_i32(&c.in, "LeaderEpoch", -2), epoch);
    return kin_i64(&c.in, "EndOffset", -2);
}

/* Leader epoch of the batch at `offset`, fetched with the epochs a consumer there knows; -1: nothing came. */
static int32_t of_batch(int64_t offset, int32_t leader, int32_t last)
{
    struct slice records;

    request(KAFKA_API_FETCH, 12);
    put_fetch_one(
        &o, &(struct fetch_ask){.topic = "t", .leader_epoch = leader, .last_epoch = last, .offset = offset});
    client_send(&c, &out);
    client_read(&c, KAFKA_API_FETCH, 12);
    into("Responses");
    into("Partitions");
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", -1), 0);
    records = kin_bytes(&c.in, "Records");
    return records.len < 16 ? -1 : (int32_t)be32_get(records.data + 12);
}

static struct log *log_of_t(void)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(n.topology), slice_str("t"));
    struct stream *st = stream_find(n.streams, t->id, 0);
    struct log *l = stream_log(st);

    topology_unpin(n.topology);
    stream_unref(st);
    return l;
}

Test(epoch, all_answers_of_a_node_alone_name_the_epoch_of_the_batches)
{
    int32_t leader, found;
    int64_t offset;

    node_init(&n);
    client_open(&c, &n);
    request(KAFKA_API_CREATE_TOPICS, 7);
    put_create_topic(&o, "t", 1, -1, NULL, NULL);
    client_send(&c, &out);
    client_read(&c, KAFKA_API_CREATE_TOPICS, 7);
    (void)of_list_offsets(-1, &offset); /* opens it */
    log_set_epoch(log_of_t(), 0);       /* as nodes alone once wrote */
    produce();
    client_close(&c);
    node_stop(&n);
    node_start(&n, n.dir, 0);
    client_open(&c, &n);
    produce();
    produce();

    leader = of_metadata();
    cr_assert_eq(of_list_offsets(-1, &offset), leader);
    cr_assert_eq(offset, 3);
    cr_assert_eq(end_of(leader, leader), 3);
    cr_assert_eq(of_batch(1, leader, -1), leader);
    found =
        of_list_offsets(0, &offset); /* by time: what a consumer then knows of the record before its own */
    cr_assert_eq(offset, 0);
    cr_assert_eq(found, of_batch(0, leader, found));
    cr_assert_eq(found, 0);
    cr_assert_eq(end_of(found, leader), 1);
    cr_assert_eq(of_batch(3, leader, leader), -1);
    client_close(&c);
    node_fini(&n);
    buf_fini(&out);
}
