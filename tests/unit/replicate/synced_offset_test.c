/* Ack level synced (rule 12e). No node fsyncs here unless it is asked to. Node 1 leads first. */
#include <criterion/criterion.h>
#include <pthread.h>

#include "cluster/topology/commands.h"
#include "sim.h"

static struct sim s;
static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
static uint32_t level = MAJORITY_COMMIT_LEVEL;

static void begin(uint32_t nodes, uint32_t lag_max_ms)
{
    sim_init(&s, nodes, 1);
    s.level = level;
    s.sync_ms = 3600000;
    s.lag_max_ms = lag_max_ms;
    sim_begin(&s, nodes);
}

static struct log *main_log(uint32_t node)
{
    return partition_main_log(sim_partition(&s, node, 0));
}

static int64_t commit_one(void)
{
    int64_t end;

    cr_assert_eq(sim_set(&s, 1, "k", "v", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    return end;
}

static void await_synced(uint32_t node, int64_t end)
{
    (void)log_request_synced(main_log(node), end);
    cr_assert(SIM_WAIT(log_synced(main_log(node)) >= end));
}

static void wait_briefly(void)
{
    for (int i = 0; i < 400; i++)
        sim_nap();
}

static void assert_stays_unsynced(int64_t end)
{
    cr_assert_not(log_request_synced(main_log(1), end));
    cr_assert(SIM_WAIT(log_durable(main_log(1)) >= end));
    wait_briefly();
    cr_assert_lt(log_synced(main_log(1)), end);
}

static void pass(void *mutex)
{
    pthread_mutex_lock(mutex);
    pthread_mutex_unlock(mutex);
}

static void hang_disk(uint32_t node)
{
    log_store_set_cut(s.node[node].store, pass, pass, &disk);
    pthread_mutex_lock(&disk);
}

Test(ack_synced, replicas_fsync_only_on_request)
{
    int64_t end;

    begin(3, 60000);
    end = commit_one();
    wait_briefly();
    cr_assert_lt(log_durable(main_log(2)), end);
    await_synced(1, end);
    for (uint32_t node = 1; node <= 3; node++)
        cr_assert(SIM_WAIT(log_durable(main_log(node)) >= end));
    sim_end(&s);
}

Test(ack_synced, a_new_leader_syncs_inherited_records)
{
    int64_t end;

    begin(3, 60000);
    end = commit_one();
    sim_stop(&s, 1);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    await_synced(2, end);
    cr_assert_geq(log_durable(main_log(3)), end);
    sim_end(&s);
}

Test(ack_synced, an_unset_kv_ack_needs_a_majority)
{
    begin(2, 60000);
    sim_stop(&s, 2);
    sim_fence(&s, 2, false);
    assert_stays_unsynced(commit_one());
    sim_end(&s);
}

Test(ack_synced, one_of_two_replicas_is_no_majority)
{
    struct buf command = {0};
    int64_t end;

    begin(2, 60000);
    topo_cmd_config_put(&command, SLICE_LIT("kv.ack"), SLICE_LIT("leader"));
    cr_assert_eq(sim_apply(&s, &command), 0);
    sim_stop(&s, 2);
    sim_fence(&s, 2, false);
    await_synced(1, commit_one()); /* enough for a move between logs */
    log_set_ack_level(main_log(1), LOG_ACK_SYNCED);
    end = commit_one();
    assert_stays_unsynced(end);
    sim_start(&s, 2);
    cr_assert(SIM_WAIT(log_synced(main_log(1)) >= end));
    sim_end(&s);
}

Test(ack_synced, a_last_known_replica_is_awaited_until_the_topology_drops_it)
{
    int64_t end;

    level = MAJORITY_COMMIT_LEVEL - 1; /* no lag allowance */
    begin(3, 60000);
    commit_one();
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST);
    sim_stop(&s, 3);
    sim_fence(&s, 3, false);
    end = commit_one();
    assert_stays_unsynced(end);
    __atomic_store_n(&s.cut[1][0], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(log_synced(main_log(1)) >= end));
    sim_end(&s);
}

Test(ack_synced, a_follower_fsyncs_before_it_joins)
{
    int64_t end;

    level = MAJORITY_COMMIT_LEVEL - 1; /* no lag allowance */
    begin(3, 60000);
    sim_stop(&s, 3);
    sim_fence(&s, 3, false);
    end = commit_one();
    await_synced(1, end);
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3)));
    cr_assert_geq(log_durable(main_log(3)), end);
    sim_end(&s);
}

Test(ack_synced, a_follower_whose_disk_hangs_leaves_the_isr)
{
    begin(3, 2000);
    hang_disk(3);
    await_synced(1, commit_one());
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, 3)));
    pthread_mutex_unlock(&disk);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3)));
    sim_end(&s);
}
