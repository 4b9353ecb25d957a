/* What a change to primary mode waits for (src/server/redis_mode/layout.h). Partition 1 is the source. */
#include <criterion/criterion.h>

#include "server/redis_mode/private.h"
#include "slow_cluster.h"

enum { KEYS = 40, SOURCE = 1 };

static unsigned checks; /* made by hooks */

static struct key_layout stored(void)
{
    return layout_state(&cluster.servers[1]).stored;
}

static void begin(size_t value_bytes)
{
    slow_cluster_begin(PARTITIONS);
    slow_cluster_set_keys(0, KEYS, value_bytes);
    cluster.servers[1].config->resp_mode = CONFIG_RESP_PRIMARY;
}

static bool change(void)
{
    struct layout_state state = layout_state(&cluster.servers[1]);

    return coordinator_step(cluster.servers[1].layout, &state);
}

static void change_and_end(void)
{
    cr_assert(change());
    cr_assert(stored().primary && stored().phase == LAYOUT_STABLE);
    cr_assert_neq(checks, 0);
    slow_cluster_end();
}

static struct layout_request read_request(struct reader in)
{
    struct layout_request q = {.op = (enum layout_op)reader_u8(&in)};

    (void)reader_be64(&in); /* the generation */
    q.partition = reader_be32(&in);
    q.number = reader_be64(&in);
    q.data = reader_lslice(&in);
    return q;
}

static void expect_durable(uint32_t partition)
{
    cr_assert(is_committed(partition) && is_fsynced(partition));
    cr_assert(is_applied(partition));
    checks++;
}

static void expect_frozen_at_purge(struct reader request)
{
    if (read_request(request).op != OP_PURGE)
        return;
    for (uint32_t node = 1; node <= NODES; node++)
        cr_assert_not(slow_cluster_has_old_view(node));
    checks++;
}

Test(mode_change, all_nodes_have_frozen_their_keys_before_one_is_deleted)
{
    begin(1);
    cluster.before_request = expect_frozen_at_purge;
    change_and_end();
}

static void fill_outboxes_when_frozen(void)
{
    if (stored().phase == LAYOUT_COPYING)
        slow_cluster_fill_outboxes();
}

static void expect_settled_source_at_export(struct reader request)
{
    if (read_request(request).op != OP_EXPORT)
        return;
    cr_assert_eq(cluster.outbox_checks_left, 0);
    expect_durable(SOURCE);
}

Test(mode_change, a_source_is_durable_and_its_outbox_empty_before_it_is_copied)
{
    begin(1);
    cluster.after_proposal = fill_outboxes_when_frozen;
    cluster.before_request = expect_settled_source_at_export;
    change_and_end();
}

static void limit_uncommitted_bytes(struct reader request)
{
    static uint64_t sent;
    struct layout_request q = read_request(request);

    if (q.op >= OP_APPEND && q.number > sent) {
        slow_cluster_note_write(PRIMARY_PARTITION, q.number - sent);
        sent = q.number;
        checks++;
    }
}

Test(mode_change, the_copy_does_not_outrun_the_targets_replicas)
{
    begin(400 << 10);
    cluster.before_request = limit_uncommitted_bytes;
    change_and_end();
}

/* Until then, a replica may have other records at the same offsets. */
static void expect_commit_before_fsync(struct reader request)
{
    struct layout_request q = read_request(request);

    if (q.op == OP_SYNC) {
        cr_assert(is_committed(q.partition));
        checks++;
    }
}

Test(mode_change, an_fsync_counts_only_after_the_commit)
{
    begin(1);
    cluster.before_request = expect_commit_before_fsync;
    change_and_end();
}

static void expect_durable_copy_at_switch(void)
{
    if (stored().phase != LAYOUT_CLEANING)
        return;
    cr_assert_eq(slow_cluster_key_count(PRIMARY_PARTITION), KEYS);
    expect_durable(PRIMARY_PARTITION);
}

Test(mode_change, the_copies_are_durable_and_applied_before_the_switch)
{
    begin(1);
    cluster.after_proposal = expect_durable_copy_at_switch;
    change_and_end();
}

static void truncate_while_the_copies_are_fsynced(struct reader request)
{
    static bool copied;
    enum layout_op op = read_request(request).op;

    copied |= op == OP_WRITE;
    if (copied && op == OP_SYNC)
        cluster.truncations = 1;
}

Test(mode_change, does_not_switch_if_a_leader_was_truncated_while_its_replicas_fsynced)
{
    begin(1);
    cluster.before_request = truncate_while_the_copies_are_fsynced;
    cr_assert_not(change());
    cr_assert_eq(cluster.truncations, 1);
    cr_assert_not(stored().primary);
    slow_cluster_end();
}

static void expect_durable_deletions_at_end(void)
{
    if (stored().phase != LAYOUT_STABLE)
        return;
    cr_assert_eq(slow_cluster_key_count(SOURCE), 0);
    expect_durable(SOURCE);
}

Test(mode_change, the_deletions_are_durable_and_applied_before_keys_are_served_again)
{
    begin(1);
    cluster.after_proposal = expect_durable_deletions_at_end;
    change_and_end();
}

/* Counts the requests, and lets the replicas return after a few. */
static void restore_quorum_later(struct reader request)
{
    if (read_request(request).op == OP_INSPECT && ++checks == 5)
        partition_set_quorum_ok(sim_partition(&cluster.sim, 1, PRIMARY_PARTITION), true);
}

static void expect_quorum(void)
{
    cr_assert(partition_quorum_ok(sim_partition(&cluster.sim, 1, PRIMARY_PARTITION)));
}

Test(mode_change, keys_are_not_frozen_while_too_few_replicas_are_in_sync)
{
    begin(1);
    cr_assert(SIM_WAIT(sim_equal(&cluster.sim)));
    partition_set_quorum_ok(sim_partition(&cluster.sim, 1, PRIMARY_PARTITION), false);
    cluster.before_request = restore_quorum_later;
    cluster.after_proposal = expect_quorum;
    change_and_end();
}
