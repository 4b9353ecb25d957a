/* Tail recovery: what a replica takes from the others when it is elected after its start, and what it must not.
 * Node 1 leads first, then node 2. */
#include <criterion/criterion.h>
#include <string.h>

#include "cluster/topology/commands.h"
#include "cluster/topology/partition.h"
#include "sim.h"

static struct sim s;

static struct partition *at(uint32_t node)
{
    return sim_partition(&s, node, 0);
}

static struct log *log_at(uint32_t node)
{
    return partition_main_log(at(node));
}

static void comes_to_lead(uint32_t node)
{
    cr_assert(SIM_WAIT(partition_role(at(node)) == PARTITION_LEADER));
}

static void set(uint32_t node, const char *value, int times)
{
    for (int i = 0; i < times; i++)
        cr_assert(SIM_WAIT(sim_set(&s, node, "k", value, NULL) == 0));
}

static void commit(uint32_t node)
{
    cr_assert(SIM_WAIT(log_hw(log_at(node)) == log_end(log_at(node))));
}

static void leads_with(uint32_t node, const char *value)
{
    char found[64];

    comes_to_lead(node);
    cr_assert_eq(sim_get(&s, node, "k", found, sizeof(found), false), 0);
    cr_assert_str_eq(found, value);
}

static void begin(void)
{
    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    s.segment_bytes = 128 << 10;
    sim_begin(&s, 3);
    set(1, "first", 1);
    commit(1);
}

static void end_equal(void)
{
    for (uint32_t node = 1; node <= s.nodes; node++)
        if (!s.node[node].up)
            sim_start(&s, node);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

static void stop_with_a_tail(uint32_t node, const char *value, int times)
{
    sim_isolate(&s, node, true);
    set(node, value, times);
    sim_stop(&s, node);
    sim_isolate(&s, node, false);
}

/* All are stopped. The last two are eligible then. */
static void fence_in_order(uint32_t first, uint32_t second, uint32_t third)
{
    sim_fence(&s, first, false);
    sim_fence(&s, second, false);
    sim_fence(&s, third, false);
}

static bool nobody_is_remembered(void)
{
    bool nobody;

    pthread_mutex_lock(&s.mutex);
    nobody = topo_partition_at(&s.state.v, 0)->last_known == 0;
    pthread_mutex_unlock(&s.mutex);
    return nobody;
}

/* Node 3 gets the leader's snapshot, and has no batch behind it. */
static void leave_only_a_snapshot(uint32_t leader)
{
    char value[4096] = {0};

    memset(value, 'v', sizeof(value) - 1);
    set(leader, value, 100);
    set(leader, "committed", 1);
    commit(leader);
    cr_assert(sim_snapshot(&s, leader));
    log_damaged(log_at(3), "the test says so");
    cr_assert(SIM_WAIT(log_start(log_at(3)) == log_end(log_at(leader)) && sim_is_insync(&s, 0, 3)));
    cr_assert_eq(log_last_epoch(log_at(3)), -1);
}

/* As if no leader had gone on long enough to have it forgotten. */
static void make_last_known(uint32_t node)
{
    struct topo_partition_change c;
    struct buf b = {0};

    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    topo_set_add(&c.last_known, node);
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
    cr_assert_not(nobody_is_remembered());
}

static void old_tail_meets_a_snapshot(bool is_last_known)
{
    begin();
    stop_with_a_tail(1, "lost", 200);
    sim_fence(&s, 1, false);
    leave_only_a_snapshot(2);
    sim_stop(&s, 2);
    sim_stop(&s, 3);
    fence_in_order(1, 2, 3);
    if (is_last_known)
        make_last_known(1);
    sim_start(&s, 1);
    sim_start(&s, 3);
    leads_with(3, "committed");
    end_equal();
}

Test(glean, an_old_tail_does_not_continue_a_snapshot)
{
    old_tail_meets_a_snapshot(false);
}

Test(glean, nor_if_its_replica_is_last_known)
{
    old_tail_meets_a_snapshot(true);
}

Test(glean, the_last_leaders_tail_continues_a_snapshot)
{
    begin();
    leave_only_a_snapshot(1);
    stop_with_a_tail(1, "answered", 1);
    sim_stop(&s, 2);
    sim_stop(&s, 3);
    fence_in_order(1, 2, 3);
    sim_start(&s, 1);
    sim_start(&s, 3);
    leads_with(3, "answered");
    end_equal();
}

Test(glean, what_a_failover_lost_stays_lost_though_nothing_was_written_since)
{
    begin();
    stop_with_a_tail(1, "lost", 1);
    sim_fence(&s, 1, false);
    leads_with(2, "first");
    cr_assert(SIM_WAIT(nobody_is_remembered()));
    sim_stop(&s, 2);
    sim_stop(&s, 3);
    fence_in_order(1, 2, 3);
    for (uint32_t node = 1; node <= 3; node++)
        sim_start(&s, node);
    leads_with(2, "first");
    end_equal();
}

/* Node 1 commits its tail of epoch 1 in a later leadership, in which it writes nothing. */
Test(glean, a_committed_tail_is_not_cut_for_a_later_epoch)
{
    sim_without_majority_commit();
    begin();
    sim_stop(&s, 3);
    sim_fence(&s, 3, false);
    stop_with_a_tail(1, "committed", 1);
    sim_fence(&s, 1, false);
    stop_with_a_tail(2, "lost", 1);
    sim_fence(&s, 2, false);
    sim_start(&s, 3);
    sim_start(&s, 1);
    leads_with(1, "committed");
    commit(1);
    sim_stop(&s, 1);
    sim_stop(&s, 3);
    fence_in_order(2, 1, 3);
    sim_start(&s, 2);
    sim_start(&s, 1);
    sim_start(&s, 3);
    leads_with(1, "committed");
    end_equal();
}

static bool paused; /* atomic */

static void pause_worker(struct worker *w, struct mail *m)
{
    (void)w;
    (void)m;
    while (__atomic_load_n(&paused, __ATOMIC_ACQUIRE))
        sim_nap();
}

/* Node 2 is fenced while it gleans, and opens before it hears of that. */
Test(glean, a_deposed_replica_takes_nothing_of_its_successor)
{
    struct mail pause = {.deliver = pause_worker};

    sim_without_majority_commit();
    begin();
    for (uint32_t node = 1; node <= 3; node++)
        sim_stop(&s, node);
    fence_in_order(1, 2, 3);
    sim_isolate(&s, 2, true);
    __atomic_store_n(&s.cut[2][0], true, __ATOMIC_SEQ_CST);
    sim_start(&s, 2);
    __atomic_store_n(&paused, true, __ATOMIC_RELEASE);
    worker_post(workers_extra(s.node[2].ws, 0), &pause);
    s.node[2].up = false; /* its view stays */
    sim_fence(&s, 2, true);
    sim_start(&s, 1);
    sim_start(&s, 3);
    set(3, "of the successor", 1);
    commit(3);
    sim_isolate(&s, 2, false);
    __atomic_store_n(&paused, false, __ATOMIC_RELEASE);
    leads_with(2, "first");
    set(2, "lost", 1);
    set(3, "committed", 1);
    commit(3);
    pthread_mutex_lock(&s.mutex);
    s.node[2].up = true;
    pthread_mutex_unlock(&s.mutex);
    sim_activate(&s, 2);
    end_equal();
}
