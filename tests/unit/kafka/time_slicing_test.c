/* Answers that take several turns: whole, in order, and others are served between. */
#include <criterion/criterion.h>

#include "node.h"

#define PARTITIONS 30000

static struct node n;
static struct client c;
static struct buf out;
static struct kout o;

static void begin(void)
{
    node_init(&n);
    client_open(&c, &n);
    client_begin(&c, &out, &o, KAFKA_API_CREATE_TOPICS, 7);
    put_create_topic(&o, "wide", PARTITIONS, -1, NULL, NULL);
    client_send(&c, &out);
    client_read(&c, KAFKA_API_CREATE_TOPICS, 7);
}

static void end(void)
{
    client_close(&c);
    node_fini(&n);
    buf_fini(&out);
}

/* Of all topics, or of one by name. */
static void ask_metadata(int version, const char *topic)
{
    client_begin(&c, &out, &o, KAFKA_API_METADATA, version);
    put_metadata(&o, topic, false);
    client_send(&c, &out);
}

Test(turns, metadata_of_many_partitions_is_whole_and_others_are_served_meanwhile)
{
    begin();
    for (int version = 8; version <= 9; version++) /* counts have their full size at once, or grow */
        for (int all = 0; all <= 1; all++) {
            int32_t index = 0;

            ask_metadata(version, all ? NULL : "wide");
            ask_metadata(version, "none"); /* its answer comes second */
            c.next--;
            client_read(&c, KAFKA_API_METADATA, version);
            c.next++;
            cr_assert_eq(kin_array(&c.in, "Topics"), 1);
            cr_assert(kin_item(&c.in));
            cr_assert_eq(kin_array(&c.in, "Partitions"), PARTITIONS);
            while (kin_item(&c.in))
                cr_assert_eq(kin_i32(&c.in, "PartitionIndex", -1), index++);
            client_read(&c, KAFKA_API_METADATA, version);
            cr_assert_eq(kin_array(&c.in, "Topics"), 1);
            cr_assert(kin_item(&c.in));
            cr_assert_eq(kin_i16(&c.in, "ErrorCode", 0), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
        }
    end();
}

Test(turns, offsets_of_many_partitions_come_in_their_order, .timeout = 60)
{
    enum { ASKED = 5000 };

    begin();
    for (int round = 0; round < 2; round++) { /* opened, then found */
        client_begin(&c, &out, &o, KAFKA_API_LIST_OFFSETS, 4);
        kout_i32(&o, "ReplicaId", -1);
        kout_i8(&o, "IsolationLevel", 0);
        kout_array(&o, "Topics");
        kout_item(&o);
        kout_str(&o, "Name", "wide");
        kout_array(&o, "Partitions");
        for (int32_t i = 0; i < ASKED; i++) {
            kout_item(&o);
            kout_i32(&o, "PartitionIndex", i * 7 % PARTITIONS);
            kout_i32(&o, "CurrentLeaderEpoch", -1);
            kout_i64(&o, "Timestamp", -1);
        }
        kout_array_end(&o);
        kout_array_end(&o);
        kout_i32(&o, "TimeoutMs", 0);
        kout_end(&o);
        client_send(&c, &out);
        client_read(&c, KAFKA_API_LIST_OFFSETS, 4);
        (void)kin_array(&c.in, "Topics");
        cr_assert(kin_item(&c.in));
        cr_assert_eq(kin_array(&c.in, "Partitions"), ASKED);
        for (int32_t i = 0; kin_item(&c.in); i++) {
            cr_assert_eq(kin_i32(&c.in, "PartitionIndex", -1), i * 7 % PARTITIONS);
            cr_assert_eq(kin_i16(&c.in, "ErrorCode", -1), 0);
            cr_assert_eq(kin_i64(&c.in, "Offset", -1), 0);
        }
    }
    end();
}

Test(turns, a_client_that_leaves_between_two_turns)
{
    begin();
    for (int i = 0; i < 20; i++) {
        ask_metadata(8, NULL);
        client_close(&c);
        client_open(&c, &n);
    }
    end();
}
