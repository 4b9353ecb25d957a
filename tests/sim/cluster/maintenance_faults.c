/* Drains or decommissions a running node as docs/operate/cluster.md describes, while nodes are killed and the
 * run's other faults continue. One operation runs at a time, and it must finish once the faults are over. */
#include <string.h>
#include <sys/wait.h>

#include "faults_private.h"
#include "node_queries.h"
#include "operator.h"

enum {
    REPLICATION_FACTOR = 3,
    POLL_MS = 200,
    FINISH_MS = 60000, /* after the last fault */
};

enum phase {
    IDLE,
    PREPARING, /* until there are enough nodes, all in sync */
    REQUESTING,
    DRAINING,
    UNDRAINING,
    REMOVING,   /* until the node exits */
    RESTARTING, /* with its old data directory, which it must refuse */
};

static const char *const phase_names[] = {"idle",       "preparing", "requesting", "draining",
                                          "undraining", "removing",  "restarting"};

static struct operation {
    enum phase phase;
    enum kind { DRAIN_LEADERS, DRAIN_REPLICAS, DECOMMISSION } kind;
    struct machine *machine; /* borrowed */
    unsigned kills_left;
    uint64_t kill_ns, poll_ns;
    uint64_t cancel_ns;   /* a drain is cancelled then, even if it is incomplete */
    uint64_t deadline_ns; /* 0: the faults continue */
} op;

static uint64_t after_ms(uint64_t ms)
{
    return sched_now_ns() + ms * 1000000;
}

static void enter(enum phase phase)
{
    sched_note("maintenance of %s: %s", op.machine->name, phase_names[phase]);
    op.phase = phase;
}

static void begin(struct machine *m, enum kind kind)
{
    if (op.phase != IDLE)
        return;
    op = (struct operation){.kind = kind, .machine = m, .kills_left = (unsigned)sched_below(4)};
    while (world.machines < REPLICATION_FACTOR + (kind != DRAIN_LEADERS ? 1u : 0u))
        fault_grow(m);
    enter(PREPARING);
}

void fault_drain(struct machine *m)
{
    begin(m, sched_below(2) == 0 ? DRAIN_LEADERS : DRAIN_REPLICAS);
}

void fault_decommission(struct machine *m)
{
    begin(m, DECOMMISSION);
}

bool maintenance_in_progress(void)
{
    return op.phase != IDLE;
}

/* Most steps of a reassignment take milliseconds, so short delays are the most frequent. */
static void schedule_kill(void)
{
    op.kill_ns = after_ms(sched_below(25u << sched_below(7)));
}

static void kill_if_due(void)
{
    struct machine *m;

    if (op.kills_left == 0 || op.kill_ns == 0 || sched_now_ns() < op.kill_ns || world.healed)
        return;
    m = sched_below(3) == 0 ? op.machine : &world.machine[1 + sched_below(world.machines)];
    if (m->process != 0 && (!faults_are_active() || sched_below(4) == 0)) {
        fault_kill(m);
        op.kills_left--;
    }
    schedule_kill();
}

static void request(const struct machine *via)
{
    if (!node_command(via, "GOMSG cluster %s %u%s", op.kind == DECOMMISSION ? "decommission" : "drain",
                      op.machine->node_id, op.kind == DRAIN_REPLICAS ? " --replicas" : ""))
        return;
    op.cancel_ns = sched_below(4) == 0 ? after_ms(sched_below(1000)) : SCHED_FOREVER;
    schedule_kill();
    enter(op.kind == DECOMMISSION ? REMOVING : DRAINING);
}

static bool is_drained(const struct machine *via)
{
    json_t *nodes = node_ask(via, "GOMSG cluster nodes");
    const json_t *row = node_row(nodes, op.machine->node_id);
    bool drained = strcmp(json_text(row, "state"), "draining") == 0 && json_int(row, "leads") == 0 &&
                   (op.kind == DRAIN_LEADERS || json_int(row, "replicas") == 0);

    json_decref(nodes);
    return drained;
}

static void await_drain(const struct machine *via)
{
    if (sched_now_ns() < op.cancel_ns && !is_drained(via))
        return;
    if (!world.healed && !faults_are_active() && sched_below(2) == 0)
        fault_stop(op.machine);
    enter(UNDRAINING);
}

static void advance(const struct machine *via)
{
    switch (op.phase) {
    case PREPARING:
        if (faults_all_in_sync() && cluster_can_lose_voter())
            enter(REQUESTING);
        break;
    case REQUESTING:
        request(via);
        break;
    case DRAINING:
        await_drain(via);
        break;
    case UNDRAINING:
        if (op.machine->process != 0 && node_command(via, "GOMSG cluster undrain %u", op.machine->node_id))
            enter(IDLE);
        break;
    default:
        break;
    }
}

void maintenance_step(void)
{
    const struct machine *via;

    if (op.phase == IDLE)
        return;
    if (world.healed && op.deadline_ns == 0)
        op.deadline_ns = after_ms(FINISH_MS);
    if (world.healed && sched_now_ns() > op.deadline_ns)
        world_fail("the %s of %s is still %s a minute after the last fault",
                   op.kind == DECOMMISSION ? "decommission" : "drain", op.machine->name,
                   phase_names[op.phase]);
    kill_if_due();
    via = &world.machine[1 + sched_below(world.machines)];
    if (sched_now_ns() < op.poll_ns || via->process == 0 || via->paused)
        return;
    advance(via);
    op.poll_ns = after_ms(POLL_MS);
}

/* The node rejoins with an empty disk, so the final checks also prove that no data depended on the old one. */
bool maintenance_handle_exit(struct machine *m)
{
    if (op.phase < REQUESTING || op.kind != DECOMMISSION || m != op.machine || !WIFEXITED(m->exit_status) ||
        WEXITSTATUS(m->exit_status) != EXIT_REMOVED)
        return false;
    if (op.phase != RESTARTING) {
        enter(RESTARTING);
        return true;
    }
    operator_note_lost_disk(m);
    machine_new_disk(m);
    m->lists_all_seeds = true;
    enter(IDLE);
    return true;
}
