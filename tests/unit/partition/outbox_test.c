#include <criterion/criterion.h>

#include "partition/outbox.h"
#include "rig.h"

static const struct outbox_lane lane = {.id = 7, .index = 2}, other = {.id = 8, .index = OUTBOX_QUEUE};

static void open_one(struct rig *r, uint64_t bound)
{
    rig_open(r);
    outbox_set_bound(r->ps, bound);
}

static void add(struct partition_guard *g, struct outbox_lane to, unsigned count)
{
    static const uint8_t payload[1000];
    struct outbox_draft d = {0};

    buf_put(&d.payloads, payload, sizeof(payload));
    outbox_draft_target(&d, to, 0, 0);
    while (count-- > 0)
        outbox_add(g, &d);
    outbox_draft_fini(&d);
}

/* The offsets of a message batch count up by one. Returns the first; -1: the lane is empty. */
static int64_t read_message_batch(const struct partition_guard *g, size_t max_bytes, int64_t count)
{
    struct buf message_batch = {0};
    struct outbox_intent i;
    int64_t first = -1, n = 0;

    (void)outbox_batch_read(g, lane, max_bytes, &message_batch);
    for (struct reader in = reader_of(buf_slice(&message_batch)); outbox_intent_next(&in, &i); n++) {
        first = n == 0 ? i.offset : first;
        cr_assert_eq(i.offset, first + n);
    }
    cr_assert_eq(n, count);
    buf_fini(&message_batch);
    return first;
}

Test(outbox, offsets_never_go_back_though_an_empty_lane_leaves_nothing)
{
    struct partition_guard g;
    int64_t end = 0;
    struct rig r;

    rig_init(&r, 1);
    for (int start = 0; start < 2; start++) {
        open_one(&r, 1 << 20);
        partition_enter_background(partitions_get(r.ps, 0), 0, &g);
        for (int round = 0; round < 2; round++) {
            int64_t first;

            add(&g, lane, 50);
            first = read_message_batch(&g, 1, 1);
            cr_assert_geq(first, end);
            cr_assert_eq(outbox_batch_done(&g, lane, first + 20), 20);
            cr_assert_eq(outbox_batch_done(&g, lane, first + 20), 0);
            cr_assert_eq(read_message_batch(&g, 1 << 20, 30), first + 20);
            end = first + 50;
            cr_assert_eq(outbox_batch_done(&g, lane, end), 30);
            cr_assert_eq(kv_db_size(g.kv.kv, KV_DB_INTERNAL), 0);
        }
        cr_assert_eq(partition_leave(&g), 0);
        rig_close(&r);
    }
    rig_fini(&r);
}

Test(outbox, a_lane_is_full_by_itself_until_it_has_shrunk)
{
    struct partition_guard g;
    struct rig r;

    rig_init(&r, 1);
    open_one(&r, 64 << 10);
    partition_enter_background(partitions_get(r.ps, 0), 0, &g);
    add(&g, other, 1);
    add(&g, lane, 100);
    cr_assert(outbox_is_full(&g, lane.id) && !outbox_is_full(&g, 9));
    cr_assert_eq(outbox_batch_done(&g, lane, read_message_batch(&g, 1, 1) + 90), 90);
    cr_assert_not(outbox_has_full_lane(&g));
    cr_assert_eq(partition_leave(&g), 0);
    rig_close(&r);
    rig_fini(&r);
}

static void count_lane(const struct outbox_backlog *b, void *count)
{
    cr_assert_gt(b->oldest_ms, 0, "a target tells offsets that are used again by their time");
    cr_assert_eq(b->intents, 2);
    ++*(unsigned *)count;
}

Test(outbox, each_topic_partition_has_a_lane_that_is_found_while_something_is_left)
{
    struct partition_guard g;
    unsigned lanes = 0;
    struct rig r;

    rig_init(&r, 1);
    open_one(&r, 1 << 20);
    partition_enter_background(partitions_get(r.ps, 0), 0, &g);
    add(&g, lane, 3);
    add(&g, (struct outbox_lane){.id = lane.id, .index = lane.index + 1}, 2);
    cr_assert_eq(outbox_batch_done(&g, lane, read_message_batch(&g, 1 << 20, 3) + 1), 1);
    cr_assert_eq(outbox_scan(&g, 0, count_lane, &lanes), 0);
    cr_assert_eq(lanes, 2);
    cr_assert_eq(partition_leave(&g), 0);
    rig_close(&r);
    rig_fini(&r);
}

Test(outbox, a_short_intent_does_not_overtake_one_that_the_parcel_has_no_room_for)
{
    struct outbox_draft d = {0};
    struct partition_guard g;
    struct rig r;

    rig_init(&r, 1);
    open_one(&r, 1 << 20);
    partition_enter_background(partitions_get(r.ps, 0), 0, &g);
    add(&g, lane, 2);
    buf_put_u8(&d.payloads, 0);
    outbox_draft_target(&d, lane, 0, 0);
    outbox_add(&g, &d);
    outbox_draft_fini(&d);
    (void)read_message_batch(&g, 1500, 1);
    cr_assert_eq(partition_leave(&g), 0);
    rig_close(&r);
    rig_fini(&r);
}
