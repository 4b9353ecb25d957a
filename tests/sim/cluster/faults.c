#include "faults.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "base/mem.h"
#include "clients.h"
#include "features/runner.h"
#include "resp_client.h"
#include "world.h"

enum { TICK_MS = 50 };

/* When what was done to a machine or a pair of them is undone; 0: nothing was. */
static uint64_t back_at[MACHINES_MAX + 1], resume_at[MACHINES_MAX + 1], room_at[MACHINES_MAX + 1];
static uint64_t kill_at[MACHINES_MAX + 1];
static uint64_t heal_at[MACHINES_MAX + 1][MACHINES_MAX + 1], calm_at;
/* What level quorum promises to survive is one of these until every replica is in sync again: a disk
 * that is gone or old, or, as its copies need not be on the disks yet, a power cut. With log.fsync:
 * always power may go as often as it likes. */
static unsigned power_cuts, disks_lost;
static bool is_old[MACHINES_MAX + 1];     /* its disk is a copy from before */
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

static json_int_t number(const json_t *o, const char *name)
{
    return json_integer_value(json_object_get(o, name));
}

/* Every replica is in sync, as that machine sees it. One that got a new disk leaves its old self
 * behind for a while, so "healthy" would ask for too much. */
static bool is_whole(struct machine *m)
{
    char *text = m->process == 0 || m->paused ? NULL : resp_verb(m->name, "GOMSG cluster health");
    json_t *o = text == NULL ? NULL : json_loads(text, 0, NULL);
    bool whole = o != NULL && number(o, "partitions") >= world.partitions &&
                 number(o, "whole") == number(o, "partitions") &&
                 number(o, "active") == (json_int_t)world.machines && number(o, "adding") == 0;

    /* A node without a lease may report the state before its restart. */
    whole = whole && strstr(text, "majority") == NULL;
    json_decref(o);
    mem_free(text);
    return whole;
}

static bool all_whole(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (world.machine[i].process == 0 || world.machine[i].paused)
            return false;
    }
    for (unsigned i = 1; i <= world.machines; i++) {
        if (!is_whole(&world.machine[i]))
            return false;
    }
    power_cuts = disks_lost = 0;
    return true;
}

/* --harsh: also while others are away, as long as one whole copy of everything stays. */
static bool may_cut_power(void)
{
    if (world.harsh)
        return disks_lost == 0 && (world.fsync_always || power_cuts == 0);
    return world.machines == 1 || all_whole();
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
        loss_begin_node_failure();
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

/* The others shut out whoever comes with an old disk, until somebody gives it an empty one. */
static void replace_old_disks(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        struct machine *m = &world.machine[i];

        if (!is_old[i] || m->process == 0 || is_whole(m))
            continue;
        is_old[i] = false;
        machine_kill(m);
        machine_new_disk(m);
        machine_start(m);
    }
}

void faults_await_whole(uint64_t within_ms, const char *when)
{
    uint64_t until = sched_now_ns() + within_ms * 1000000, patience = until - within_ms * 800000;

    for (;;) {
        look_for_dead();
        if (all_whole())
            return;
        if (sched_now_ns() > patience)
            replace_old_disks();
        for (unsigned i = 1; sched_now_ns() > until && i <= world.machines; i++) {
            if (!is_whole(&world.machine[i])) {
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

static void kill_one(struct machine *m)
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
            kill_one(&world.machine[i]);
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

static bool has_undetected_flip;

static void cut_power_of_all(struct machine *m)
{
    uint64_t stalled_ms = 0;

    if (!(world.fsync_always || world.features || world_has_workload("modes-static") ||
          world_has_workload("splits-static")) ||
        !may_cut_power())
        return;
    if (has_undetected_flip && !world.fsync_always && world.kv_ack != ACK_SYNCED)
        return; /* the partition would wait for --accept-loss (rule 19) */
    if (world.features && sched_below(3) != 0)
        stalled_ms = stall_other_disks(m);
    for (unsigned i = 1; i <= world.machines; i++) {
        machine_cut_power(&world.machine[i]);
        back_at[i] = in_ms(0, 2000);
    }
    loss_note_total_power_failure(stalled_ms);
}

static void die_in_disk(struct machine *m)
{
    power_goes[m->host] = sched_below(2) == 0 && may_cut_power();
    disk_die_at(m->disk, 1 + sched_below(200));
}

/* Three must vote, and all of them live. A disk that was lost keeps its vote for cluster.replace_after,
 * though its copies are made again at once; a node that has just joined has copies before it has a vote. */
static bool a_vote_may_go(void)
{
    json_t *groups = json_array(), *group, *member, *other;
    size_t i, k, o;
    bool live = true;

    for (unsigned n = 1; n <= world.machines; n++) {
        char *text = resp_verb(world.machine[n].name, "GOMSG cluster group");

        live = text != NULL && json_array_append_new(groups, json_loads(text, 0, NULL)) == 0 && live;
        mem_free(text);
    }
    json_array_foreach (groups, i, group) {
        unsigned voters = 0;

        json_array_foreach (json_object_get(group, "members"), k, member) {
            bool found = !json_is_true(json_object_get(member, "voter"));

            voters += !found;
            json_array_foreach (groups, o, other)
                found = found || number(other, "node_id") == number(member, "node_id");
            live = live && found;
        }
        live = live && voters >= 3;
    }
    json_decref(groups);
    return live;
}

static void lose_disk(struct machine *m)
{
    if (world.machines < 3 || !all_whole() || !a_vote_may_go())
        return;
    disks_lost++;
    machine_kill(m);
    is_old[m->host] = m->old != NULL && sched_below(2) == 0;
    if (is_old[m->host])
        machine_old_disk(m);
    else
        machine_new_disk(m);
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

static void grow(struct machine *m)
{
    (void)m;
    if (world.machines < MACHINES_MAX)
        machine_start(world_add_machine());
}

static void stop_in_order(struct machine *m)
{
    disk_die_at(m->disk, 0); /* else it may die on its way */
    power_goes[m->host] = false;
    if (!machine_stop(m, 30000000000u))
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

static bool is_hurt(void);

/* Three nodes, so that each has a copy of whatever is written, and nothing else is the matter. */
static bool is_calm(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (room_at[i] != 0)
            return false;
        disk_die_at(world.machine[i].disk, 0);
        power_goes[i] = false;
    }
    look_for_dead();
    return world.machines == 3 && calm_at == 0 && !is_hurt() && all_whole();
}

static json_t *ask(const struct machine *m, const char *verb)
{
    char *text = resp_verb(m->name, verb);
    json_t *answer = text == NULL ? NULL : json_loads(text, 0, NULL);

    mem_free(text);
    return answer;
}

/* As the next machine sees it. A name outlasts its disk, so several nodes may bear it. */
static bool leads_nothing(const struct machine *m)
{
    json_t *nodes = ask(&world.machine[m->host % world.machines + 1], "GOMSG cluster nodes"), *node;
    bool nothing = nodes != NULL;
    size_t i;

    json_array_foreach (nodes, i, node) {
        if (strcmp(json_string_value(json_object_get(node, "name")), m->name) == 0)
            nothing = nothing && number(node, "leads") == 0;
    }
    json_decref(nodes);
    return nothing;
}

static void await_other_leaders(const struct machine *m, const char *why)
{
    for (unsigned ms = 0; !leads_nothing(m); ms += 100) {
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
    json_t *status = ask(m, "GOMSG status");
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

static unsigned count_log_lines(const char *text)
{
    char path[32], line[2000];
    unsigned n = 0;

    for (unsigned i = 1; i <= world.machines; i++) {
        FILE *f;

        snprintf(path, sizeof(path), "%s.diag", world.machine[i].name);
        f = fopen(path, "r");
        CHECK(f != NULL);
        while (fgets(line, sizeof(line), f) != NULL)
            n += strstr(line, text) != NULL;
        fclose(f);
    }
    return n;
}

/* Rule 26, clocks: leases and elections do not go by the wall clock. */
static void jump_clock(struct machine *m)
{
    int64_t by_s = sched_below(2) == 0 ? 1800 : -1800; /* below message.timestamp.after.max.ms */
    unsigned before;

    if (features_use_timers() || !is_calm())
        return;
    world_sleep_ms(2000); /* whoever was silent before has been judged by then */
    before = count_log_lines("is to be fenced");
    sched_note("the clock of %s jumps by %lld s", m->name, (long long)by_s);
    sched_skew(m->process, m->skew_ns + by_s * 1000000000);
    await_other_leaders(m, "its clock is off by half an hour");
    sched_note("the clock of %s jumps back", m->name);
    sched_skew(m->process, m->skew_ns);
    world_sleep_ms(500);
    if (count_log_lines("is to be fenced") != before)
        world_fail("a node was fenced when the clock of %s jumped", m->name);
}

/* In the first batch of a main log: the node finds it when it builds its memory, unless a snapshot covers it. */
static void flip_bit(struct machine *m)
{
    char path[256];
    uint64_t at;
    unsigned reports;
    bool flipped;

    if (!is_calm())
        return;
    disks_lost++;
    stop_in_order(m);
    disk_shut_down(m->disk);
    reports = count_log_lines("a log has failed");
    flipped = disk_flip(m->disk, "/main/0", 21, 70, path, sizeof(path), &at);
    if (flipped)
        sched_note("a bit flips on %s: %s at %llu", m->name, path, (unsigned long long)at);
    machine_start(m);
    world_sleep_ms(2000); /* until then it may count as in sync */
    has_undetected_flip |= flipped && count_log_lines("a log has failed") == reports;
}

static bool all_are_led(void)
{
    bool led = true;

    for (unsigned i = 1; i <= world.machines; i++) {
        json_t *health =
            world.machine[i].process == 0 ? NULL : ask(&world.machine[i], "GOMSG cluster health");

        led &= world.machine[i].process == 0 ||
               (number(health, "active") == 2 && number(health, "quorum") == number(health, "partitions"));
        json_decref(health);
    }
    return led;
}

static void restart_all_but(const struct machine *absent)
{
    for (unsigned i = 1; i <= world.machines; i++)
        machine_cut_power(&world.machine[i]);
    loss_note_total_power_failure(0);
    for (unsigned i = 1; i <= world.machines; i++) {
        if (i != absent->host)
            machine_start(&world.machine[i]);
    }
}

/* Rule 19: all machines lose power, and one never returns with its disk. A survivor may be stale, and power
 * may fail again during the recovery. */
static void cut_power_and_lose_one(struct machine *m)
{
    if (feature_is_selected("reassignment"))
        return; /* one of two replicas is no majority */
    if (!(world.fsync_always || world.kv_ack == ACK_SYNCED) || !is_calm() || !a_vote_may_go())
        return;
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
    }
    disks_lost++;
    machine_new_disk(m);
    back_at[m->host] = in_ms(0, 2000);
}

static const struct fault {
    const char *name;
    void (*run)(struct machine *m);
} faults[] = {
    {"kill", kill_one},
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
    {"stop", stop_in_order},
    {"move a leader", move_a_leader},
    {"slow network", slow_network},
    {"lost disk", lose_disk},
    {"a copy of a disk", keep_disk},
    {"full disk", fill_disk},
    {"slow disk", stall_disk},
    {"failed sync", fail_sync},
    {"clock", jump_clock},
    {"flipped bit", flip_bit},
    {"all power and a lost disk", cut_power_and_lose_one},
    {"grow", grow},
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
                kill_one(m);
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

static bool is_hurt(void)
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
#define LEASE_NS 1000000000ull
static uint64_t leases_end_at; /* until then, a deposed leader may still acknowledge writes */

static void inject(const struct fault *f, struct machine *m)
{
    bool planned = f->run == move_a_leader || f->run == grow || (f->run == stop_in_order && !is_hurt());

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
    if (is_hurt())
        leases_end_at = sched_now_ns() + LEASE_NS;
    if (loss_in_node_failure() && calm_at == 0 && !is_hurt() && sched_below(10) == 0 && all_whole() &&
        sched_now_ns() >= leases_end_at)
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
        of_this_run[n++] = fault_index(grow);
    for (unsigned i = 0; i < n; i++)
        sched_note("this run has: %s", faults[of_this_run[i]].name);
    while (sched_now_ns() < until) {
        struct machine *m = any_running();

        world_sleep_ms(TICK_MS);
        if (power_cuts + disks_lost > 0 && sched_below(10) == 0)
            all_whole();
        look_for_dead();
        undo(false);
        if (world.features)
            detect_end_of_node_failure();
        if (m == NULL || m->process == 0 || sched_below(seldom) >= TICK_MS)
            continue;
        /* Mostly one after the other: without a majority nothing happens that could go wrong. */
        if (!is_hurt() || (sched_below(4) == 0 && (world.harsh || !power_is_to_go())))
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
}

/* ---- what must be true ---- */

enum { PARTITIONS_MAX = 64, LEADERSHIPS_MAX = 20000 };

struct replica {
    bool held;
    json_int_t epoch, offset;
    char hash[20];
};

static bool ask_replicas(struct machine *m, struct replica *ret)
{
    char *text = resp_verb(m->name, "GOMSG partitions hash");
    json_t *rows = text == NULL ? NULL : json_loads(text, 0, NULL), *row;
    bool good = json_is_array(rows);
    size_t i;

    json_array_foreach (rows, i, row) {
        struct replica *r = &ret[number(row, "partition")];

        *r = (struct replica){.held = true, .epoch = number(row, "epoch"), .offset = number(row, "offset")};
        snprintf(r->hash, sizeof(r->hash), "%s", json_string_value(json_object_get(row, "hash")));
    }
    json_decref(rows);
    mem_free(text);
    return good;
}

/* Replicas at the same place are equal at any time. Returns whether all of them are at the same place. */
static bool compare_replicas(unsigned p, struct replica r[MACHINES_MAX + 1][PARTITIONS_MAX], char why[200])
{
    unsigned first = 0;

    for (unsigned i = 1; i <= world.machines; i++) {
        const struct replica *a = &r[first][p], *b = &r[i][p];

        if (!b->held)
            continue;
        if (first == 0) {
            first = i;
            continue;
        }
        /* A replica that has only a snapshot and an empty log reports no epoch. */
        if ((a->epoch >= 0 && b->epoch >= 0 && a->epoch != b->epoch) || a->offset != b->offset) {
            snprintf(why, 200, "partition %u ends at %lld on n%u, at %lld on n%u", p, (long long)a->offset,
                     first, (long long)b->offset, i);
            return false;
        }
        if (strcmp(a->hash, b->hash) != 0)
            world_fail("partition %u differs between n%u and n%u at offset %lld", p, first, i,
                       (long long)a->offset);
    }
    return first != 0;
}

static void judge_replicas(void)
{
    char why[200] = "no answer";

    for (unsigned tries = 0; tries < 100; tries++) {
        static struct replica r[MACHINES_MAX + 1][PARTITIONS_MAX];
        unsigned same = 0, p = 0;

        memset(r, 0, sizeof(r));
        for (unsigned i = 1; i <= world.machines; i++)
            same += ask_replicas(&world.machine[i], r[i]);
        while (same == world.machines && p < world.partitions + world.added_partitions &&
               compare_replicas(p, r, why))
            p++;
        if (p == world.partitions + world.added_partitions)
            return;
        world_sleep_ms(100);
    }
    world_fail("replicas do not get to the same end: %s", why);
}

/* By what the nodes said themselves. */
static void judge_leaders(void)
{
    static struct {
        unsigned partition, epoch, node;
    } seen[LEADERSHIPS_MAX];
    unsigned n = 0;

    for (unsigned i = 1; i <= world.machines; i++) {
        char path[32], line[2000];
        FILE *f;

        snprintf(path, sizeof(path), "%s.diag", world.machine[i].name);
        f = fopen(path, "r");
        while (f != NULL && fgets(line, sizeof(line), f) != NULL) {
            const char *at = strstr(line, "msg=\"leads\" partition=");
            unsigned partition, epoch;

            if (strstr(line, "level=fatal") != NULL)
                world_fail("%s says: %s", world.machine[i].name, line);
            if (at == NULL || sscanf(at, "msg=\"leads\" partition=%u epoch=%u", &partition, &epoch) != 2)
                continue;
            for (unsigned k = 0; k < n; k++) {
                if (seen[k].partition == partition && seen[k].epoch == epoch && seen[k].node != i)
                    world_fail("partition %u had two leaders in epoch %u: n%u and n%u", partition, epoch,
                               seen[k].node, i);
            }
            CHECK(n < LEADERSHIPS_MAX);
            seen[n].partition = partition;
            seen[n].epoch = epoch;
            seen[n++].node = i;
        }
        if (f != NULL)
            fclose(f);
    }
}

/* The identities of lost disks must leave the Raft group without an administrator. */
static void judge_members(void)
{
    size_t members = 0;

    for (unsigned tries = 0; tries < 300; tries++) {
        char *text = resp_verb(world.machine[1].name, "GOMSG cluster group");
        json_t *group = text == NULL ? NULL : json_loads(text, 0, NULL);

        members = json_array_size(json_object_get(group, "members"));
        json_decref(group);
        mem_free(text);
        if (members == world.machines)
            return;
        world_sleep_ms(100);
    }
    world_fail("%u machines are %zu members: a lost disk was not replaced", world.machines, members);
}

void faults_judge(void)
{
    judge_members();
    judge_replicas();
    judge_leaders();
}
