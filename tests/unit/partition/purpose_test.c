/* The rows of purposes.def: each condition that fails must refuse exactly the purposes that need it. */
#include <criterion/criterion.h>

#include "partition/pause.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "rig.h"

#define BIT(name) (1U << TO_##name)

enum {
#define X(name, roles, needs, pauses) COUNT_##name,
#include "partition/purposes.def"
#undef X
    PURPOSES,
    ALL = (1U << PURPOSES) - 1,
};

static struct rig rig;
static struct partition *p;

static void open_rig(void)
{
    rig_init(&rig, 1);
    rig_open(&rig);
    p = partitions_get(rig.ps, 0);
}

static void close_rig(void)
{
    rig_close(&rig);
    rig_fini(&rig);
}

static unsigned allowed_on(const struct partition *partition)
{
    unsigned set = 0;

    for (unsigned i = 0; i < PURPOSES; i++)
        set |= (unsigned)partition_may(partition, (enum partition_purpose)i) << i;
    return set;
}

TestSuite(purpose, .init = open_rig, .fini = close_rig, .timeout = 60);

Test(purpose, each_role_allows_its_rows)
{
    cr_assert_eq(allowed_on(p), ALL);
    partition_set_role(p, PARTITION_PARKED, 1);
    cr_assert_eq(allowed_on(p), BIT(BACK_UP) | BIT(REPORT) | BIT(REPORT_GROUPS));
    partition_set_role(p, PARTITION_OPENING, 2);
    cr_assert_eq(allowed_on(p), 0);
    partition_set_role(p, PARTITION_FOLLOWER, 3);
    cr_assert_eq(allowed_on(p), 0);
    partition_set_leads_standby(p, true);
    cr_assert_eq(allowed_on(p), BIT(REPORT) | BIT(REPORT_GROUPS) | BIT(BROWSE) | BIT(MEASURE_TOPICS) |
                                    BIT(READ_SINK_PROGRESS));
    partition_set_role(p, PARTITION_NONE, 4);
    cr_assert_eq(allowed_on(p), 0);
}

Test(purpose, a_leader_without_a_lease_does_nothing_that_others_rely_on)
{
    partitions_set_lease(rig.ps, 1);
    cr_assert_eq(allowed_on(p),
                 BIT(MAINTAIN) | BIT(CDC_SCAN) | BIT(MEASURE_TOPICS) | BIT(READ_SINK_PROGRESS));
}

Test(purpose, pauses_and_a_small_isr_block_their_rows)
{
    partition_set_paused(p, PAUSED_FOREIGN_KEYS, true);
    cr_assert_eq(allowed_on(p), ALL & ~(BIT(CDC_SCAN) | BIT(CDC_WRITE)));
    partition_set_paused(p, PAUSED_SPLIT_SWITCH, true);
    cr_assert_eq(allowed_on(p), ALL & ~(BIT(CDC_SCAN) | BIT(CDC_WRITE) | BIT(SEARCH)));
    partition_set_paused(p, PAUSED_FOREIGN_KEYS | PAUSED_SPLIT_SWITCH, false);
    partition_set_quorum_ok(p, false);
    cr_assert_eq(allowed_on(p), ALL & ~BIT(CDC_WRITE));
}

Test(purpose, a_partition_without_slots_has_no_keys_to_capture_or_sink)
{
    partitions_grow(rig.ps, 2);
    cr_assert_eq(allowed_on(partitions_get(rig.ps, 1)),
                 ALL & ~(BIT(CDC_SCAN) | BIT(CDC_WRITE) | BIT(READ_SINK_PROGRESS)));
}

Test(purpose, a_partition_that_is_not_recovered_allows_only_rows_that_read_no_state)
{
    struct partitions_options options = {
        .count = 1, .store = rig.store, .workers = rig.ws, .data_dir = rig.dir};
    struct partitions *closed;

    cr_assert_eq(partitions_new(&options, &closed), 0);
    cr_assert_eq(allowed_on(partitions_get(closed, 0)), BIT(SERVE_TOPICS) | BIT(RETAIN) | BIT(BACK_UP) |
                                                            BIT(REPORT) | BIT(BROWSE) | BIT(MEASURE_TOPICS));
    partitions_free(closed);
}

Test(purpose, a_token_ends_with_its_epoch_even_if_the_node_leads_again)
{
    struct partition_token token = {p, TO_WRITE, partition_epoch(p)};

    cr_assert(partition_token_holds(token));
    partition_set_role(p, PARTITION_PARKED, token.epoch);
    cr_assert_not(partition_token_holds(token));
    partition_set_role(p, PARTITION_LEADER, token.epoch);
    cr_assert(partition_token_holds(token), "the handover was given up");
    partition_set_role(p, PARTITION_FOLLOWER, token.epoch + 1);
    partition_set_role(p, PARTITION_OPENING, token.epoch + 2);
    partition_set_role(p, PARTITION_LEADER, token.epoch + 2);
    cr_assert(partition_may(p, TO_WRITE));
    cr_assert_not(partition_token_holds(token));
}
