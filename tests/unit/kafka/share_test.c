/* Share groups in a cluster while a commit waits. */
#include <criterion/criterion.h>

#include "cluster_rig.h"

Test(share, offsets_move_only_when_the_bar_on_joining_is_committed, .init = cluster_begin,
     .fini = cluster_end)
{
    const char *id = group_led(1);
    uint32_t home = placement_of_group(slice_str(id), PARTITIONS);
    struct log *bar = partition_main_log(partitions_get(n.partitions, home)), *state;
    int64_t bar_end = log_end(bar), state_end;
    int32_t index = 0;

    create("t", PARTITIONS, -1, NULL, NULL, 0, 3);
    while (leader_of(owner("t", (uint32_t)index)) != 1 || owner("t", (uint32_t)index) == home)
        cr_assert_lt(++index, PARTITIONS);
    cr_assert_eq(produce(1, "t", index), 0);
    state = partition_main_log(partitions_get(n.partitions, owner("t", (uint32_t)index)));
    state_end = log_end(state);
    log_set_replicated(bar, true, bar_end);
    request(KAFKA_API_ALTER_SHARE_GROUP_OFFSETS, 0);
    kout_str(&o, "GroupId", id);
    kout_array(&o, "Topics");
    kout_item(&o);
    kout_str(&o, "TopicName", "t");
    kout_array(&o, "Partitions");
    kout_item(&o);
    kout_i32(&o, "PartitionIndex", index);
    kout_i64(&o, "StartOffset", 0);
    kout_array_end(&o);
    kout_array_end(&o);
    kout_end(&o);
    client_send(&c, &out);
    while (log_end(bar) == bar_end)
        cr_assert_not(answered(2));
    cr_assert_not(answered(100));
    cr_assert_eq(log_end(state), state_end);
    do
        log_set_hw(bar, log_end(bar));
    while (!answered(2));
    cr_assert_gt(log_end(state), state_end);
}
