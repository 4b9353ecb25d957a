#include "faults.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "base/mem.h"
#include "clients.h"
#include "faults_private.h"
#include "features/runner.h"
#include "node_queries.h"
#include "operator.h"
#include "resp_client.h"
#include "world.h"

enum { TICK_MS = 50 };

/* When what was done to a machine or a pair of them is undone; 0: nothing was. */
enum { CATCH_UP_MS = 1500 };

static uint64_t back_at[MACHINES_MAX + 1], resume_at[MACHINES_MAX + 1], room_at[MACHINES_MAX + 1];
static uint64_t kill_at[MACHINES_MAX + 1];
static uint64_t heal_at[MACHINES_MAX + 1][MACHINES_MAX + 1], calm_at;
/* What level quorum promises to survive is one of these until every replica is in sync again: a disk
 * that is gone or old, or, as its copies need not be on the disks yet, a power cut. With log.fsync:
 * always power may go as often as it likes. */
static unsigned power_cuts, disks_lost;
static bool power_goes[MACHINES_MAX + 1]; /* when the call of its disk comes in which it dies */

/* Mostly short ones. */
static uint64_t in_ms(uint64_t least, uint64_t most)
{
    return sched_now_ns() + (least + sched_below(1 + sched_below(most - least + 1))) * 1000000;
}

static struct machine *any_running(void)
{
    struct machine *m = &world.machine[1 + sched_below(world.machines)];

    return m->process != 0 && !m->paused ? m : NULL;
}

/* ---- health ---- */

bool faults_all_in_sync(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (world.machine[i].process == 0 || world.machine[i].paused)
            return false;
    }
    for (unsigned i = 1; i <= world.machines; i++) {
        if (!node_sees_all_in_sync(&world.machine[i]))
            return false;
    }
    power_cuts = disks_lost = 0;
    return true;
}

/* --harsh: also while others are away, as long as one whole copy of everything stays. */
static bool may_cut_power(void)
{
    if (world.harsh)
        return disks_lost == 0 && (world_syncs_commits() || power_cuts == 0);
    return world.machines == 1 || faults_all_in_sync();
}

void faults_note_data_loss(void)
{
    disks_lost++;
}

static void look_for_dead(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        struct machine *m = &world.machine[i];
        int status = 0;

        if (m->process == 0 || sched_alive(m->process))
            continue;
        CHECK(sched_reap(m->process, SCHED_FOREVER, &status));
        m->process = 0;
        m->exit_status = status;
        if (maintenance_handle_exit(m)) {
            back_at[i] = in_ms(0, 1000);
            continue;
        }
        loss_begin_node_failure();
        if (operator_handle_exit(m)) {
            disks_lost++;
            back_at[i] = in_ms(0, 2000);
            continue;
        }
        if (room_at[i] != 0 && WIFEXITED(status) && WEXITSTATUS(status) == 1) {
            sched_note("%s does not start: its disk is full", m->name);
            back_at[i] = in_ms(100, 1000);
            continue;
        }
        if (!WIFEXITED(status) || WEXITSTATUS(status) != DISK_DIED)
            world_fail("%s ended by itself, with status %x: see %s.diag", m->name, (unsigned)status, m->name);
        sched_note("%s died in a call of its disk", m->name);
        if (power_goes[i]) {
            power_cuts++;
            machine_cut_power(m);
        }
        power_goes[i] = false;
        back_at[i] = in_ms(0, 2000);
    }
}

static void undo(bool all);

/* Restarts nodes and restores links that are due, and lets the operator act. */
static void tend(void)
{
    look_for_dead();
    undo(world.healed);
    if (!faults_are_active())
        operator_step();
}

void faults_wait_ms(uint64_t ms)
{
    for (uint64_t until = sched_now_ns() + ms * 1000000; sched_now_ns() < until; tend())
        world_sleep_ms(TICK_MS);
}

void faults_await_whole(uint64_t within_ms, const char *when)
{
    uint64_t until = sched_now_ns() + within_ms * 1000000;

    for (;;) {
        tend();
        if (faults_all_in_sync())
            return;
        for (unsigned i = 1; sched_now_ns() > until && i <= world.machines; i++) {
            if (!node_sees_all_in_sync(&world.machine[i])) {
                char *text = resp_verb(world.machine[i].name, "GOMSG cluster health");

                for (unsigned k = 1; k <= world.machines; k++) {
                    char *group = resp_verb(world.machine[k].name, "GOMSG cluster group");

                    printf("n%u: %s\n", k, group == NULL ? "no answer" : group);
                    mem_free(group);
                }
                world_fail("the cluster is not whole %s: %s says %s", when, world.machine[i].name,
                           text == NULL ? "nothing" : text);
            }
        }
        world_sleep_ms(100);
    }
}

/* ---- faults ---- */

void fault_kill(struct machine *m)
{
    loss_begin_node_failure();
    machine_kill(m);
    back_at[m->host] = in_ms(0, 3000);
}

static void kill_all(struct machine *m)
{
    (void)m;
    for (unsigned i = 1; i <= world.machines; i++) {
        if (world.machine[i].process != 0)
            fault_kill(&world.machine[i]);
    }
}

static void pause_one(struct machine *m)
{
    machine_pause(m, true);
    resume_at[m->host] = in_ms(50, 5000);
}

/* The one that is behind may be the next leader: whatever it lacks must not have been acknowledged. */
static void lag_and_kill(struct machine *m)
{
    unsigned other = 1 + (unsigned)sched_below(world.machines);

    machine_pause(m, true);
    resume_at[m->host] = in_ms(200, 1500);
    if (other != m->host)
        kill_at[other] = in_ms(50, 1500);
}

static void cut(unsigned from, unsigned to, uint64_t until)
{
    if (from == to)
        return;
    sched_note("nothing from n%u reaches n%u", from, to);
    net_cut(from, to, true);
    heal_at[from][to] = until;
}

static void cut_off(struct machine *m)
{
    uint64_t until = in_ms(50, 5000);

    for (unsigned i = 1; i <= world.machines; i++) {
        cut(m->host, i, until);
        cut(i, m->host, until);
    }
}

/* By a firewall that says so: the others take it for a process that died. */
static void refuse_all(struct machine *m)
{
    uint64_t until = in_ms(50, 5000);

    m->may_be_fenced_until = sched_now_ns() + LEASE_NS;
    for (unsigned i = 1; i <= world.machines; i++) {
        cut(m->host, i, until);
        cut(i, m->host, until);
        net_refuse(m->host, i);
        net_refuse(i, m->host);
    }
}

static void cut_pair(struct machine *m)
{
    unsigned other = 1 + (unsigned)sched_below(world.machines);
    uint64_t until = in_ms(50, 5000);

    cut(m->host, other, until);
    cut(other, m->host, until);
}

static void cut_one_way(struct machine *m)
{
    cut(m->host, 1 + (unsigned)sched_below(world.machines), in_ms(50, 5000));
}

static void cut_power(struct machine *m)
{
    if (!may_cut_power())
        return;
    power_cuts++;
    machine_cut_power(m);
    back_at[m->host] = in_ms(0, 3000);
}

/* An fsync covers all logs of a node, and any two replica sets share a node. Two logs therefore rarely lose
 * different periods, unless some disks are slower than others. Returns the duration in ms. */
static uint64_t stall_other_disks(const struct machine *m)
{
    uint64_t ms = 100 + sched_below(900);

    for (unsigned i = 1; i <= world.machines; i++) {
        if (i != m->host && world.machine[i].process != 0)
            machine_stall_syncs(&world.machine[i], true);
    }
    world_sleep_ms(ms);
    look_for_dead();
    return ms;
}

bool faults_may_cut_all_power(void)
{
    return world_syncs_commits() || world.features || world_has_workload("modes-static") ||
           world_has_workload("splits-static");
}

void faults_cut_all_power(uint64_t stalled_ms)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        machine_cut_power(&world.machine[i]);
        back_at[i] = in_ms(0, 2000);
    }
    loss_note_total_power_failure(stalled_ms);
    operator_note_total_power_failure();
}

static void cut_power_of_all(struct machine *m)
{
    if (faults_may_cut_all_power() && may_cut_power())
        faults_cut_all_power(world.features && sched_below(3) != 0 ? stall_other_disks(m) : 0);
}

static void die_in_disk(struct machine *m)
{
    power_goes[m->host] = sched_below(2) == 0 && may_cut_power();
    disk_die_at(m->disk, 1 + sched_below(200));
}

static void lose_disk(struct machine *m)
{
    if (world.machines < 3 || maintenance_in_progress() || !faults_all_in_sync() || !cluster_can_lose_voter())
        return;
    disks_lost++;
    machine_kill(m);
    if (m->old != NULL && sched_below(2) == 0) {
        operator_note_old_disk(m);
        machine_old_disk(m);
    } else {
        operator_note_lost_disk(m);
        machine_new_disk(m);
    }
    back_at[m->host] = in_ms(0, 2000);
}

static void keep_disk(struct machine *m)
{
    machine_kill(m);
    machine_keep_disk(m);
    back_at[m->host] = in_ms(0, 500);
}

static void fill_disk(struct machine *m)
{
    struct disk_faults f = {.capacity = disk_used(m->disk) + sched_below(2 << 20)};

    sched_note("the disk of %s has %llu bytes left", m->name,
               (unsigned long long)(f.capacity - disk_used(m->disk)));
    disk_set_faults(m->disk, &f);
    room_at[m->host] = in_ms(100, 4000);
}

void fault_grow(struct machine *m)
{
    (void)m;
    if (world.machines < MACHINES_MAX)
        machine_start(world_add_machine());
}

void fault_stop(struct machine *m)
{
    disk_die_at(m->disk, 0); /* else it may die on its way */
    power_goes[m->host] = false;
    if (!machine_stop(m, 30000000000u) && !maintenance_handle_exit(m) && !operator_handle_exit(m))
        world_fail("%s was told to stop and did not end in order", m->name);
    back_at[m->host] = in_ms(0, 1000);
}

static void move_a_leader(struct machine *m)
{
    char verb[80], *text;

    snprintf(verb, sizeof(verb), "GOMSG cluster transfer-leader %u %u",
             (unsigned)sched_below(world.partitions), 1 + (unsigned)sched_below(world.machines));
    text = resp_verb(m->name, verb);
    sched_note("%s on %s: %s", verb, m->name, text == NULL ? "refused" : text);
    mem_free(text);
}

static void slow_network(struct machine *m)
{
    (void)m;
    sched_note("the network is slow");
    net_delay(1000000, 1000000 + sched_below(60000000));
    calm_at = in_ms(100, 4000);
}

/* ---- faults that are watched to their end: each asks how the cluster takes it, and it alone ---- */

bool faults_are_absent(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (room_at[i] != 0)
            return false;
        disk_die_at(world.machine[i].disk, 0);
        power_goes[i] = false;
    }
    look_for_dead();
    return calm_at == 0 && !maintenance_in_progress() && !faults_are_active() && faults_all_in_sync();
}

/* Three nodes, so that each has a copy of whatever is written, and nothing else is the matter. */
static bool is_calm(void)
{
    return world.machines == 3 && faults_are_absent() && cluster_can_lose_voter() &&
           node_sees_three_replicas(&world.machine[1]);
}

static void await_other_leaders(const struct machine *m, const char *why)
{
    for (unsigned ms = 0; !node_leads_nothing(m); ms += 100) {
        if (ms > 15000)
            world_fail("%s still leads, though %s", m->name, why);
        world_sleep_ms(100);
    }
}

/* Rule 25, slow but alive. */
static void stall_disk(struct machine *m)
{
    if (!is_calm())
        return;
    machine_stall_syncs(m, true);
    await_other_leaders(m, "its syncs stand still");
    machine_stall_syncs(m, false);
}

static bool has_failed(const struct machine *m)
{
    json_t *status = node_ask(m, "GOMSG status");
    const char *health = json_string_value(json_object_get(json_object_get(status, "log"), "health"));
    bool failed =
        health == NULL || strcmp(health, "good") != 0; /* no answer: its Raft log did, and it ended */

    json_decref(status);
    return failed;
}

/* Syncs fail until the node has met that, and then succeed again. What they were to cover is lost. */
static void fail_sync(struct machine *m)
{
    bool failed = false;

    if (!is_calm())
        return;
    sched_note("syncs of %s fail", m->name);
    world.sync_failed = true;
    disk_set_faults(m->disk, &(struct disk_faults){.sync_eio = 1000000});
    for (unsigned ms = 0; ms < 3000 && !(failed = has_failed(m)); ms += 20)
        world_sleep_ms(20);
    disk_set_faults(m->disk, &(struct disk_faults){0});
    if (failed)
        await_other_leaders(m, "a sync has failed");
    power_cuts++;
    machine_cut_power(m);
    back_at[m->host] = in_ms(0, 1000);
}

/* Rule 26, clocks: leases and elections do not go by the wall clock. */
static void jump_clock(struct machine *m)
{
    int64_t by_s = sched_below(2) == 0 ? 1800 : -1800; /* below message.timestamp.after.max.ms */
    unsigned before;

    if (features_use_timers() || !is_calm())
        return;
    world_sleep_ms(2000); /* whoever was silent before has been judged by then */
    before = cluster_count_log_lines("will be declared down");
    sched_note("the clock of %s jumps by %lld s", m->name, (long long)by_s);
    sched_skew(m->process, m->skew_ns + by_s * 1000000000);
    await_other_leaders(m, "its clock is off by half an hour");
    sched_note("the clock of %s jumps back", m->name);
    sched_skew(m->process, m->skew_ns);
    world_sleep_ms(500);
    if (cluster_count_log_lines("will be declared down") != before)
        world_fail("a node was fenced when the clock of %s jumped", m->name);
}

static bool all_are_led(void)
{
    bool led = true;

    for (unsigned i = 1; i <= world.machines; i++) {
        json_t *health =
            world.machine[i].process == 0 ? NULL : node_ask(&world.machine[i], "GOMSG cluster health");

        led &=
            world.machine[i].process == 0 ||
            (json_int(health, "active") == 2 && json_int(health, "quorum") == json_int(health, "partitions"));
        json_decref(health);
    }
    return led;
}

static void restart_all_but(const struct machine *absent)
{
    for (unsigned i = 1; i <= world.machines; i++)
        machine_cut_power(&world.machine[i]);
    loss_note_total_power_failure(0);
    operator_note_total_power_failure();
    for (unsigned i = 1; i <= world.machines; i++) {
        if (i != absent->host)
            machine_start(&world.machine[i]);
    }
}

/* Rule 19: all machines lose power, and one never returns with its disk. A survivor may be stale, and power
 * may fail again during the recovery. Partitions without a synced log need the operator. */
static void cut_power_and_lose_one(struct machine *m)
{
    if (!faults_may_cut_all_power() || !is_calm())
        return;
    if (operator_corrupt_machine() != NULL)
        m = operator_corrupt_machine(); /* two intact replicas must remain */
    operator_note_lost_disk(m);
    if (sched_below(2) == 0) {
        machine_kill(&world.machine[1 + sched_below(world.machines)]);
        world_sleep_ms(sched_below(3000));
    }
    restart_all_but(m);
    if (sched_below(2) == 0) {
        world_sleep_ms(sched_below(20000));
        restart_all_but(m);
    }
    world_sleep_ms(3000);
    for (unsigned ms = 0; !all_are_led(); ms += 500) {
        if (ms > 60000)
            world_fail("a majority does not recover without %s", m->name);
        world_sleep_ms(500);
        operator_step();
    }
    disks_lost++;
    machine_new_disk(m);
    back_at[m->host] = in_ms(0, 2000);
}

/* Two of three disks are lost. The survivor catches up after the first, because commits need it from then on.
 * It has applied every acknowledged change of the topology (rule 17), so nothing at ack level quorum may be
 * lost. The operator workload loses disks at the same moment. */
static void lose_majority(struct machine *survivor)
{
    if (feature_is_selected("reassignment"))
        return; /* a topic with two replicas may lose both, which its checker does not allow */
    if (survivor == operator_corrupt_machine() || !is_calm())
        return;
    disks_lost++;
    for (struct machine *m = &world.machine[1]; m <= &world.machine[world.machines]; m++) {
        if (m == survivor)
            continue;
        machine_cut_power(m);
        operator_note_lost_disk(m);
        machine_new_disk(m);
        m->lists_all_seeds = true;
        world_sleep_ms(CATCH_UP_MS);
        back_at[m->host] = in_ms(0, 5000);
    }
    faults_wait_ms(sched_below(3000));
    operator_recover_cluster(survivor);
}

static const struct fault {
    const char *name;
    void (*run)(struct machine *m);
} faults[] = {
    {"kill", fault_kill},
    {"kill all", kill_all},
    {"pause", pause_one},
    {"cut off", cut_off},
    {"lag and kill", lag_and_kill},
    {"cut one way", cut_one_way},
    {"cut a pair", cut_pair},
    {"refuse", refuse_all},
    {"power", cut_power},
    {"all power", cut_power_of_all},
    {"die in a disk call", die_in_disk},
    {"stop", fault_stop},
    {"move a leader", move_a_leader},
    {"slow network", slow_network},
    {"lost disk", lose_disk},
    {"a copy of a disk", keep_disk},
    {"full disk", fill_disk},
    {"slow disk", stall_disk},
    {"failed sync", fail_sync},
    {"clock", jump_clock},
    {"flipped bit", fault_flip_bit},
    {"all power and a lost disk", cut_power_and_lose_one},
    {"grow", fault_grow},
    {"lost majority", lose_majority},
    {"drain", fault_drain},
    {"decommission", fault_decommission},
    {"truncated file", fault_truncate_file},
    {"flipped bit and all power", fault_flip_bit_and_cut_all_power},
};

/* Undoes what is due; `all`: everything. */
static void undo(bool all)
{
    uint64_t now = all ? SCHED_FOREVER : sched_now_ns();

    for (unsigned i = 1; i <= world.machines; i++) {
        struct machine *m = &world.machine[i];

        for (unsigned k = 1; k <= world.machines; k++) {
            if (heal_at[i][k] != 0 && heal_at[i][k] <= now) {
                sched_note("n%u reaches n%u again", i, k);
                net_cut(i, k, false);
                heal_at[i][k] = 0;
            }
        }
        if (m->paused && resume_at[i] <= now)
            machine_pause(m, false);
        if (kill_at[i] != 0 && kill_at[i] <= now) {
            kill_at[i] = 0;
            if (m->process != 0 && !all)
                fault_kill(m);
        }
        if (room_at[i] != 0 && room_at[i] <= now) {
            sched_note("the disk of %s has room again", m->name);
            disk_set_faults(m->disk, &(struct disk_faults){0});
            room_at[i] = 0;
        }
        if (m->process == 0 && back_at[i] <= now) {
            disk_die_at(m->disk, 0);
            power_goes[i] = false;
            machine_start(m);
        }
    }
    if (calm_at != 0 && calm_at <= now) {
        net_delay(20000, 400000);
        calm_at = 0;
    }
}

static bool power_is_to_go(void)
{
    bool any = false;

    for (unsigned i = 1; i <= world.machines; i++)
        any |= power_goes[i];
    return any;
}

bool faults_are_active(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (world.machine[i].process == 0 || world.machine[i].paused || power_goes[i])
            return true;
        for (unsigned k = 1; k <= world.machines; k++) {
            if (heal_at[i][k] != 0)
                return true;
        }
    }
    return false;
}

/* Planned changes lose nothing at any ack level, and a total power failure has its own limit. */
static uint64_t leases_end_at; /* until then, a deposed leader may still acknowledge writes */

static void inject(const struct fault *f, struct machine *m)
{
    bool planned = f->run == move_a_leader || f->run == fault_grow || f->run == fault_drain ||
                   f->run == fault_decommission || (f->run == fault_stop && !faults_are_active());

    if (world.replicas == MACHINES_MAX && (f->run == fault_drain || f->run == fault_decommission))
        return; /* no node could take the replicas */
    if (!planned && f->run != cut_power_of_all)
        loss_begin_node_failure();
    f->run(m);
    leases_end_at = sched_now_ns() + LEASE_NS;
}

static void detect_end_of_node_failure(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (room_at[i] != 0)
            return;
    }
    if (faults_are_active())
        leases_end_at = sched_now_ns() + LEASE_NS;
    if (loss_in_node_failure() && calm_at == 0 && !faults_are_active() && sched_below(10) == 0 &&
        faults_all_in_sync() && sched_now_ns() >= leases_end_at)
        loss_end_node_failure();
}

static unsigned fault_index(void (*run)(struct machine *m))
{
    unsigned i = 0;

    while (faults[i].run != run)
        i++;
    return i;
}

void faults_run(uint64_t ms)
{
    uint64_t until = sched_now_ns() + ms * 1000000, seldom = 100ull << sched_below(6);
    unsigned of_this_run[ARRAY_LEN(faults) + 1], n = 0;

    /* A run has a few kinds of faults: all at once would hide what two of them do together. */
    if (world.faults != NULL) {
        for (unsigned i = 0; i < ARRAY_LEN(faults); i++) {
            if (world_listed(world.faults, faults[i].name))
                of_this_run[n++] = i;
        }
        if (n == 0)
            world_fail("no such faults: %s", world.faults);
    } else {
        for (n = 0; n == 0 || (n < 5 && sched_below(4) != 0); n++)
            of_this_run[n] = (unsigned)sched_below(ARRAY_LEN(faults));
        if (world.features && sched_below(2) == 0)
            of_this_run[n++] = fault_index(cut_power_of_all);
    }
    if (world.seeds < 3)
        of_this_run[n++] = fault_index(fault_grow);
    for (unsigned i = 0; i < n; i++)
        sched_note("this run has: %s", faults[of_this_run[i]].name);
    while (sched_now_ns() < until) {
        struct machine *m = any_running();

        world_sleep_ms(TICK_MS);
        if (power_cuts + disks_lost > 0 && sched_below(10) == 0)
            faults_all_in_sync();
        tend();
        maintenance_step();
        if (world.features)
            detect_end_of_node_failure();
        if (m == NULL || m->process == 0 || sched_below(seldom) >= TICK_MS)
            continue;
        /* Mostly one after the other: without a majority nothing happens that could go wrong. */
        if (!faults_are_active() || (sched_below(4) == 0 && (world.harsh || !power_is_to_go())))
            inject(&faults[of_this_run[sched_below(n)]], m);
    }
    for (unsigned i = 1; i <= world.machines; i++) {
        disk_die_at(world.machine[i].disk, 0);
        power_goes[i] = false;
    }
    look_for_dead();
    undo(true);
    world.healed = true;
    sched_note("everything is healed");
    while (maintenance_in_progress()) {
        faults_wait_ms(TICK_MS);
        maintenance_step();
    }
}
