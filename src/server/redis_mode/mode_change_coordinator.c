/* The phases of a mode change; see layout.h. */
#include "server/redis_mode/private.h"

/* Fails if another coordinator has changed the layout. */
static bool store(struct attempt *a, const struct key_layout *next)
{
    struct topology_store *topology = a->server->topology;
    const struct topology *v = topology_pin(topology);
    bool is_current = topo_key_layout(v).generation == a->stored.generation;
    struct topology_proposal p = {0};
    int err;

    topo_cmd_key_layout(&p.command, v, next);
    topology_unpin(topology);
    err = is_current ? topology_propose_wait(topology, &p) : ERR_MISMATCH;
    buf_fini(&p.command);
    if (err != 0)
        return attempt_fail(a, TRANSFER_RESTART, "%s", topology_answer_text(err));
    a->stored = *next;
    return true;
}

/* The generation is random, because a guard accepts two coordinators that propose the same value. */
static bool begin_phase(struct attempt *a, struct key_layout next, enum layout_phase phase)
{
    enum layout_phase from = a->stored.phase;

    CHECK(phase != LAYOUT_COPYING || from != LAYOUT_CLEANING);
    CHECK(phase != LAYOUT_CLEANING || from != LAYOUT_STABLE);
    CHECK(phase != LAYOUT_STABLE || from == LAYOUT_CLEANING);
    CHECK(next.primary == a->stored.primary || (from == LAYOUT_COPYING && phase == LAYOUT_CLEANING));
    next.phase = phase;
    rand_secure(&next.generation, sizeof(next.generation));
    next.generation |= 1;
    if (!store(a, &next))
        return false;
    diag_info("key layout", "phase=%s mode=%s", phase_name(phase), mode_name(next.primary));
    return true;
}

/* ---- steps ---- */

/* A partition that holds only topics may be offline, and must not keep the keys frozen. */
static bool takes_part(const struct attempt *a, uint32_t partition)
{
    return partition_has_slots(partitions_get(a->server->partitions, partition));
}

static bool freeze_and_purge(struct attempt *a)
{
    for (struct reader r = reader_of(buf_slice(&a->nodes)); reader_left(&r) != 0;)
        if (!attempt_call(a, reader_be32(&r), (struct layout_request){.op = OP_FREEZE}))
            return false;
    for (uint32_t i = 0; i < a->count; i++)
        if (takes_part(a, i) &&
            !attempt_call_leader(a, (struct layout_request){.op = OP_PURGE, .partition = i}))
            return false;
    return true;
}

/* Also confirms that each leader still has everything that this attempt wrote. */
static bool await_commits(struct attempt *a)
{
    for (uint32_t i = 0; i < a->count; i++)
        if (takes_part(a, i) &&
            !attempt_call_leader(
                a, (struct layout_request){.op = OP_COMMIT, .partition = i, .number = a->partitions[i].end}))
            return false;
    return true;
}

static bool sync_replicas(struct attempt *a, uint32_t partition)
{
    struct layout_request sync = {
        .op = OP_SYNC, .partition = partition, .number = a->partitions[partition].end};
    struct topo_replica_set isr = attempt_replicas(a, partition, true);

    for (unsigned i = 0; i < isr.count; i++)
        if (!attempt_call(a, isr.nodes[i], sync))
            return false;
    return true;
}

/* Afterwards, the main logs' current contents survive any failover and a power loss on all nodes. */
static bool make_durable(struct attempt *a)
{
    for (uint32_t i = 0; i < a->count; i++) {
        if (!takes_part(a, i))
            continue;
        if (!attempt_call_leader(a, (struct layout_request){.op = OP_COMMIT, .partition = i}))
            return false;
        a->partitions[i].end = a->response.number;
    }
    if (!await_commits(a))
        return false;
    for (uint32_t i = 0; i < a->count; i++)
        if (takes_part(a, i) && !sync_replicas(a, i))
            return false;
    return await_commits(a);
}

static bool copy_keys(struct attempt *a)
{
    uint64_t total = 0;

    for (uint32_t i = 0; i < a->count; i++)
        total += is_source(i, !a->stored.primary) ? a->partitions[i].key_bytes : 0;
    __atomic_store_n(&a->layout->total_bytes, total, __ATOMIC_RELAXED);
    for (uint32_t i = 0; i < a->count; i++)
        if (is_source(i, !a->stored.primary) && a->partitions[i].end != 0 && !copy_partition(a, i))
            return false;
    return true;
}

static bool switch_layout(struct attempt *a)
{
    struct key_layout next = a->stored;
    uint64_t end_max = 0;

    for (uint32_t i = 0; i < a->count; i++) {
        CHECK(a->partitions[i].stream.unsent.len == 0);
        end_max = MAX_OF(end_max, a->partitions[i].end);
    }
    next.primary = !next.primary;
    next.offset_base += end_max;
    return begin_phase(a, next, LAYOUT_CLEANING);
}

/* ---- phases ---- */

static bool clean(struct attempt *a)
{
    return freeze_and_purge(a) && make_durable(a) && begin_phase(a, a->stored, LAYOUT_STABLE);
}

static struct key_layout with_refusal(const struct attempt *a, bool failed)
{
    struct key_layout next = a->stored;

    memcpy(next.refusal, a->reason, sizeof(next.refusal));
    next.failed = failed;
    if (next.refusal[0] != '\0')
        diag_warn("resp.mode is not applied", "reason=\"%s\"", next.refusal);
    return next;
}

/* The sources are made durable first, because copied sink marks must never be ahead of them. */
static bool copy_and_switch(struct attempt *a, struct key_layout next)
{
    __atomic_store_n(&a->layout->copied_bytes, 0, __ATOMIC_RELAXED);
    if (!begin_phase(a, next, LAYOUT_COPYING) || !freeze_and_purge(a) || !preconditions_check_data(a) ||
        !make_durable(a))
        return false;
    return copy_keys(a) && make_durable(a) && switch_layout(a);
}

/* A failure is not retried, since every attempt interrupts clients. */
static bool change(struct attempt *a, struct key_layout next)
{
    if (copy_and_switch(a, next))
        return clean(a);
    return a->status != TRANSFER_RESTART &&
           begin_phase(a, with_refusal(a, a->status == TRANSFER_REFUSED), LAYOUT_CLEANING) && clean(a);
}

static bool update_refusal(struct attempt *a)
{
    struct key_layout next;

    if (strcmp(a->reason, a->stored.refusal) == 0)
        return false;
    next = with_refusal(a, false);
    return store(a, &next);
}

static bool start(struct attempt *a)
{
    struct key_layout next;

    if (a->stored.failed)
        return false;
    if (!preconditions_check_data(a) || !preconditions_check_room(a))
        return a->status != TRANSFER_RESTART && update_refusal(a);
    next = with_refusal(a, false);
    next.at_startup = !__atomic_load_n(&a->layout->has_served, __ATOMIC_RELAXED);
    return change(a, next);
}

static bool has_all_leaders(struct attempt *a)
{
    for (uint32_t i = 0; i < a->count; i++)
        if (takes_part(a, i) && a->partitions[i].leader == 0)
            return attempt_fail(a, TRANSFER_RESTART, "partition %u has no leader", i);
    return true;
}

static bool run_phase(struct attempt *a, bool is_wanted)
{
    if (a->stored.phase == LAYOUT_STABLE)
        return is_wanted ? start(a) : update_refusal(a);
    if (!has_all_leaders(a))
        return false;
    if (a->stored.phase == LAYOUT_COPYING && is_wanted)
        return change(a, a->stored);
    return begin_phase(a, a->stored, LAYOUT_CLEANING) && clean(a);
}

bool coordinator_step(struct layout *l, const struct layout_state *state)
{
    struct attempt a;
    bool done;

    if (!server_has_majority(l->server))
        return false;
    attempt_init(&a, l, &state->stored);
    done = run_phase(&a, state->wants_primary != state->stored.primary);
    if (!done && (a.status == TRANSFER_RESTART || a.stored.phase != LAYOUT_STABLE))
        DIAG_EVERY(DIAG_INFO, "the change of resp.mode was interrupted", "phase=%s reason=\"%s\"",
                   phase_name(a.stored.phase), a.reason);
    attempt_fini(&a);
    return done;
}
