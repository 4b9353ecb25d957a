/* What a split waits for (src/server/split/split.h). Partition 0 is the source and partition 1 the target,
 * so their indexes equal SOURCE and TARGET. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "server/split/private.h"
#include "slow_cluster.h"

enum { KEYS = 40, LATE_KEYS = 10 };

static unsigned checks; /* made by hooks */

static struct split_state state(void)
{
    return split_state(&cluster.servers[1]);
}

static void begin(size_t value_bytes)
{
    struct buf command = {0};

    slow_cluster_begin(1);
    slow_cluster_set_keys(0, KEYS, value_bytes);
    for (uint32_t node = 1; node <= NODES; node++)
        partitions_grow(cluster.servers[node].partitions, PARTITIONS);
    topo_cmd_partitions_raise(&command, PARTITIONS);
    slow_cluster_apply(&command);
}

static bool run_phase(void)
{
    static uint64_t runs;
    struct server *s = &cluster.servers[1];
    struct split_run r = {.splits = s->splits, .server = s, .state = state(), .id = ++runs};
    bool done;

    r.source = partitions_get(s->partitions, SOURCE);
    s->splits->failures = UINT16_MAX; /* allows the longest pause */
    done = split_run_phase(&r);
    buf_fini(&r.stream.unsent);
    buf_fini(&r.response.data);
    if (!done)
        fprintf(stderr, "the split was interrupted: %s\n", r.reason);
    return done;
}

static void end(void)
{
    cr_assert_neq(checks, 0);
    slow_cluster_end();
}

static struct split_request read_request(struct reader in)
{
    struct split_request q = {.op = (enum split_op)reader_u8(&in)};

    q.side = (enum split_side)reader_u8(&in);
    q.attempt = reader_be64(&in);
    q.run_id = reader_be64(&in);
    q.epoch = (int32_t)reader_be32(&in);
    q.number = reader_be64(&in);
    q.data = reader_lslice(&in);
    return q;
}

static bool is_write(const struct split_request *q)
{
    return q->op == SPLIT_OP_APPEND || q->op == SPLIT_OP_WRITE;
}

static void write_late_keys(void)
{
    slow_cluster_set_keys(KEYS, LATE_KEYS, 1);
}

/* ---- copying ---- */

static void expect_little_left(void)
{
    cr_assert(is_fsynced(SOURCE));
    cr_assert(is_fsynced(TARGET));
    cr_assert(is_applied(TARGET));
    checks++;
}

Test(split, the_image_is_durable_and_applied_before_clients_are_paused)
{
    begin(1);
    cluster.before_pause = expect_little_left;
    cr_assert(run_phase());
    end();
}

static void limit_uncommitted_bytes(struct reader request)
{
    static uint64_t sent;
    struct split_request q = read_request(request);

    if (is_write(&q) && q.number > sent) {
        slow_cluster_note_write(TARGET, q.number - sent);
        sent = q.number;
        checks++;
    }
}

Test(split, the_copy_does_not_outrun_the_targets_replicas)
{
    begin(200 << 10);
    cluster.before_request = limit_uncommitted_bytes;
    cr_assert(run_phase());
    end();
}

/* Until then, a replica may have other records at the same offsets. */
static void expect_commit_before_fsync(struct reader request)
{
    struct split_request q = read_request(request);

    if (q.op == SPLIT_OP_FSYNC) {
        cr_assert(is_committed(q.side));
        checks++;
    }
}

Test(split, an_fsync_counts_only_after_the_commit)
{
    begin(1);
    cluster.before_request = expect_commit_before_fsync;
    cr_assert(run_phase());
    end();
}

static void expect_empty_outbox(void)
{
    cr_assert_eq(cluster.outbox_checks_left, 0);
    slow_cluster_fill_outboxes();
    checks++;
}

static void expect_empty_outbox_at_first_write(struct reader request)
{
    struct split_request q = read_request(request);

    if (is_write(&q) && checks == 0)
        expect_empty_outbox();
}

Test(split, the_outbox_drains_before_the_copy_before_the_pause_and_during_it)
{
    begin(1);
    slow_cluster_fill_outboxes();
    cluster.before_request = expect_empty_outbox_at_first_write;
    cluster.before_pause = cluster.before_sink_marks = expect_empty_outbox;
    cr_assert(run_phase());
    cr_assert_eq(checks, 3);
    end();
}

/* ---- switching ---- */

static void expect_durable_source(void)
{
    cr_assert(is_committed(SOURCE) && is_fsynced(SOURCE));
    checks++;
}

Test(split, the_source_is_durable_before_its_sink_marks_are_copied)
{
    begin(1);
    cluster.before_pause = write_late_keys;
    cluster.before_sink_marks = expect_durable_source;
    cr_assert(run_phase());
    end();
}

static void expect_durable_target_at_switch(void)
{
    if (state().phase != SPLIT_CLEANING)
        return;
    cr_assert_eq(slow_cluster_key_count(TARGET), KEYS + LATE_KEYS);
    cr_assert(is_committed(TARGET) && is_fsynced(TARGET));
    checks++;
}

Test(split, the_target_has_fsynced_every_key_before_the_switch)
{
    begin(1);
    cluster.before_pause = write_late_keys;
    cluster.after_proposal = expect_durable_target_at_switch;
    cr_assert(run_phase());
    end();
}

/* The leader cannot add the replica again, because it does not reach the controller. */
static void shrink_target_isr(void)
{
    struct topo_partition target = state().of[TARGET];
    struct topo_insync_request q = {.node = 1,
                                    .node_epoch = sim_epoch(&cluster.sim, 1),
                                    .partition = TARGET,
                                    .leader_epoch = target.epoch,
                                    .version = target.version,
                                    .insync = {.count = 2, .nodes = {1, 2}},
                                    .epochs = {sim_epoch(&cluster.sim, 1), sim_epoch(&cluster.sim, 2)}};
    struct buf command = {0};

    __atomic_store_n(&cluster.sim.cut[1][0], true, __ATOMIC_SEQ_CST);
    topo_cmd_partition_insync(&command, &q);
    slow_cluster_apply(&command);
    checks++;
}

Test(split, does_not_begin_with_fewer_replicas_in_sync_than_the_source_has)
{
    begin(1);
    shrink_target_isr();
    cr_assert_not(run_phase());
    cr_assert_eq(state().phase, SPLIT_IDLE);
    end();
}

Test(split, does_not_switch_to_fewer_replicas_in_sync_than_the_source_has)
{
    begin(1);
    cluster.before_pause = shrink_target_isr;
    cr_assert_not(run_phase());
    cr_assert_eq(state().phase, SPLIT_COPYING);
    end();
}

/* The target is not affected. */
static void truncate_source(struct reader request)
{
    cluster.truncations = read_request(request).side == SOURCE;
}

static void truncate_source_from_now_on(void)
{
    cluster.before_request = truncate_source;
    checks++;
}

Test(split, does_not_switch_if_the_source_was_truncated_during_the_pause)
{
    begin(1);
    cluster.before_sink_marks = truncate_source_from_now_on;
    cr_assert_not(run_phase());
    cr_assert_eq(state().phase, SPLIT_COPYING);
    end();
}

/* ---- cleaning ---- */

static void expect_switch_known_at_purge(struct reader request)
{
    if (read_request(request).op != SPLIT_OP_PURGE)
        return;
    for (uint32_t node = 1; node <= NODES; node++)
        cr_assert_not(slow_cluster_has_old_view(node));
    checks++;
}

Test(split, no_key_is_deleted_while_a_replica_may_still_serve_it)
{
    begin(1);
    cr_assert(run_phase());
    cluster.before_request = expect_switch_known_at_purge;
    cr_assert(run_phase());
    end();
}

static void expect_durable_deletions(void)
{
    cr_assert_eq(slow_cluster_key_count(SOURCE) + slow_cluster_key_count(TARGET), KEYS);
    for (uint32_t side = 0; side < SIDES; side++) {
        cr_assert(is_committed(side) && is_fsynced(side));
        cr_assert(is_applied(side));
    }
    checks++;
}

Test(split, the_deletions_are_durable_and_applied_before_it_ends)
{
    begin(1);
    cr_assert(run_phase());
    cluster.after_proposal = expect_durable_deletions;
    cr_assert(run_phase());
    cr_assert_not(state().pending);
    end();
}
