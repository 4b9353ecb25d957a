/* The phases of a split; see split.h. */
#include "partition/outbox.h"
#include "protocols/resp/moved_slots.h"
#include "server/split/private.h"

enum { PAUSE_US = 1000000, PAUSE_FACTOR_MAX = 5, OUTCOME_POLL_US = 20000 };
#define RECORDED_BYTES_MIN (UINT64_C(256) << 20)

static void log_phase(const struct split_run *r, const char *phase)
{
    diag_info("splitting a partition", "phase=%s source=%u target=%u", phase, r->state.of[SOURCE].index,
              r->state.of[TARGET].index);
}

static bool propose(struct split_run *r, enum split_step step)
{
    struct topology_proposal p = {0};
    int err;

    CHECK((step == SPLIT_FINISH) == (r->state.phase == SPLIT_CLEANING));
    topo_cmd_split_step(&p.command,
                        &(struct topo_split_step){step, r->state.attempt, r->state.of[SOURCE].epoch,
                                                  r->state.of[TARGET].epoch, r->ends[SOURCE]});
    err = topology_propose_wait(r->server->topology, &p);
    buf_fini(&p.command);
    return err == 0 || split_fail(r, "%s", topology_answer_text(err));
}

static bool ask_leader(struct split_run *r, enum split_side side, enum split_op op, uint64_t number)
{
    return split_call_leader(r, (struct split_request){.op = op, .side = side, .number = number});
}

static bool ask_replicas(struct split_run *r, enum split_side side, enum split_op op, uint64_t number)
{
    return split_call_replicas(r, (struct split_request){.op = op, .side = side, .number = number});
}

/* Afterwards, the main log's current contents survive any failover and a power loss on all nodes. */
static bool make_durable(struct split_run *r, enum split_side side)
{
    if (!ask_leader(r, side, SPLIT_OP_COMMIT, 0))
        return false;
    r->ends[side] = r->response.number;
    return ask_leader(r, side, SPLIT_OP_COMMIT, r->ends[side]) &&
           ask_replicas(r, side, SPLIT_OP_FSYNC, r->ends[side]);
}

/* For reads from replicas. */
static bool await_applied(struct split_run *r, enum split_side side)
{
    return ask_replicas(r, side, SPLIT_OP_APPLY, r->ends[side]);
}

/* ---- preconditions ---- */

static bool check_replicas(struct split_run *r)
{
    struct split_state now = split_state(r->server);
    unsigned needed = MIN_OF(topo_insync(&now.of[SOURCE]).count, now.of[TARGET].replica_count);

    if (partition_state(r->source) != PARTITION_OPEN)
        return split_fail(r, "a partition is not open; see gomsgctl replica list");
    return (topo_insync(&now.of[TARGET]).count >= needed && partition_quorum_ok(r->source)) ||
           split_fail(r, "too few replicas are in sync");
}

static bool check_room(struct split_run *r)
{
    uint64_t bytes = partition_key_bytes(r->source);
    bool has_target = topo_is_replica(&r->state.of[TARGET], r->state.of[SOURCE].leader);
    struct buf why = {0};
    bool fits =
        transfer_has_room(r->server, has_target ? bytes : 0, bytes, &why) ||
        split_fail(r, "node %u: %.*s", r->state.of[SOURCE].leader, (int)why.len, (const char *)why.data);

    buf_fini(&why);
    return fits && ask_replicas(r, TARGET, SPLIT_OP_HAS_ROOM, bytes);
}

/* Waits for the intents that exist now. */
static bool drain_outbox(struct split_run *r)
{
    uint64_t since_us = clock_mono_us();
    int64_t since_ms = 0, oldest_ms;

    do {
        struct partition_guard g;

        partition_enter_background(r->source, PARTITION_NO_KEYS, &g);
        since_ms = since_ms == 0 ? g.fx.now_ms : since_ms;
        oldest_ms = outbox_oldest_ms(&g);
        (void)partition_leave(&g);
        if (oldest_ms > since_ms)
            return true;
    } while (split_wait(r, since_us, "the outbox has undelivered messages; see gomsgctl outbox list"));
    return false;
}

/* ---- copying ---- */

static bool begin(struct split_run *r)
{
    /* The copy that an earlier attempt left takes room until the target is opened again. */
    if (!check_replicas(r) || (r->state.phase == SPLIT_IDLE && !check_room(r)) || !propose(r, SPLIT_BEGIN))
        return false;
    r->state.attempt++;
    return ask_leader(r, SOURCE, SPLIT_OP_OPEN, 0) && ask_leader(r, TARGET, SPLIT_OP_OPEN, 0) &&
           drain_outbox(r) && check_room(r);
}

/* Leaves as little as possible for the pause. */
static bool copy_while_serving(struct split_run *r)
{
    log_phase(r, "copying");
    return split_copy_image(r) && split_copy_changes(r) && make_durable(r, TARGET) &&
           await_applied(r, TARGET) && make_durable(r, SOURCE) && drain_outbox(r) && split_copy_changes(r);
}

/* Later runs may wait longer, so that a split also completes on a slow disk. */
static bool pause_keys(struct split_run *r)
{
    uint64_t since_us = clock_mono_us();

    while (!partition_pause_keys(r->source))
        if (!split_wait(r, since_us, "a script or transaction is running"))
            return false;
    r->deadline_us =
        clock_mono_us() + (uint64_t)PAUSE_US * MIN_OF(r->splits->failures + 1, (unsigned)PAUSE_FACTOR_MAX);
    log_phase(r, "paused");
    return true;
}

/* The source is made durable before its sink marks are copied, because they must never be ahead of it. The
 * last request confirms that its memory was not rebuilt meanwhile. */
static bool copy_rest(struct split_run *r)
{
    return split_copy_changes(r) && drain_outbox(r) && make_durable(r, SOURCE) &&
           split_copy_bridge_state(r) && make_durable(r, TARGET) && check_replicas(r) &&
           ask_leader(r, SOURCE, SPLIT_OP_COMMIT, 0);
}

/* A proposal that timed out may still be applied, until a new attempt or leader excludes it. False: the
 * node stops before the outcome is known. */
static bool decide_switch(struct split_run *r)
{
    CHECK((partition_pauses(r->source) & PAUSED_SPLIT_SWITCH) && r->stream.unsent.len == 0);
    log_phase(r, "switching");
    (void)propose(r, SPLIT_SWITCH);
    while (split_is_current(r)) {
        partition_wake_paused(r->source);
        if (!service_thread_sleep(&r->splits->thread, clock_mono_us() + OUTCOME_POLL_US))
            return false;
        (void)propose(r, SPLIT_BEGIN);
    }
    return true;
}

static bool switch_and_resume(struct split_run *r)
{
    uint64_t paused_us = clock_mono_us();
    bool switched;

    if (copy_rest(r) && !decide_switch(r))
        return false;
    switched = split_state(r->server).serving > r->state.serving;
    if (switched)
        resp_front_slots_moved(r->server->resp, r->state.of[TARGET].index);
    partition_resume_keys(r->source);
    if (switched)
        diag_info("slots moved", "source=%u target=%u bytes=%llu pause_ms=%llu", r->state.of[SOURCE].index,
                  r->state.of[TARGET].index, (unsigned long long)r->stream.sent,
                  (unsigned long long)((clock_mono_us() - paused_us) / 1000));
    return switched;
}

static bool copy_and_switch(struct split_run *r)
{
    bool switched;

    partition_record_effects(r->source, MAX_OF(partition_key_bytes(r->source), RECORDED_BYTES_MIN));
    switched = copy_while_serving(r) && pause_keys(r) && switch_and_resume(r);
    partition_record_effects(r->source, 0);
    return switched;
}

/* ---- cleaning ---- */

static bool purge(struct split_run *r, enum split_side side)
{
    return ask_leader(r, side, SPLIT_OP_OPEN, 0) && ask_leader(r, side, SPLIT_OP_PURGE, 0);
}

/* The first request confirms that the source's replicas no longer serve reads of the moved slots. */
static bool clean(struct split_run *r)
{
    log_phase(r, "cleaning");
    return await_applied(r, SOURCE) && purge(r, SOURCE) && purge(r, TARGET) && make_durable(r, SOURCE) &&
           make_durable(r, TARGET) && await_applied(r, SOURCE) && await_applied(r, TARGET) &&
           propose(r, SPLIT_FINISH);
}

bool split_run_phase(struct split_run *r)
{
    return r->state.phase == SPLIT_CLEANING ? clean(r) : begin(r) && copy_and_switch(r);
}
