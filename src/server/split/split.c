/* Makes this node follow the slot map, and runs the current split if this node leads its source. */
#include "base/rand.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/key_layout.h"
#include "partition/replica_reads.h"
#include "partition/slot_routing.h"
#include "protocols/resp/resp.h"
#include "server/split/private.h"

enum { POLL_US = 10000, RETRY_US = 100000, RETRY_DOUBLINGS_MAX = 5 };

struct split_state split_state(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_split *split = topo_current_split(v);
    struct key_layout layout = topo_key_layout(v);
    struct split_state state = {.pending = split != NULL,
                                .view_index = v->index,
                                .wanted = topo_general_partitions(v),
                                .serving =
                                    v->formed_partitions + (v->slots != NULL ? v->slots->switched : 0)};

    if (split != NULL) {
        state.sharded = !layout.primary && layout.phase == LAYOUT_STABLE;
        state.phase = v->slots->phase;
        state.attempt = v->slots->attempt;
        state.of[SOURCE] = *topo_partition_at(v, split->source);
        state.of[TARGET] = *topo_partition_at(v, split->target);
    }
    topology_unpin(s->topology);
    return state;
}

/* ---- following the topology ---- */

static enum foreign_keys foreign_keys_of(const struct topology *v, uint32_t partition)
{
    const struct topo_split *split = topo_current_split(v);

    if (split == NULL || v->slots->phase == SPLIT_IDLE)
        return FOREIGN_KEYS_NONE;
    if (partition == split->target)
        return FOREIGN_KEYS_IN_TARGET;
    return partition == split->source && v->slots->phase == SPLIT_CLEANING ? FOREIGN_KEYS_IN_SOURCE
                                                                           : FOREIGN_KEYS_NONE;
}

/* To Redis replicas and shard subscribers, slots that leave this node are like a change of leader. */
static void notify_lost_slots(struct server *s, const struct topo_split *split)
{
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY &&
        partition_role(partitions_get(s->partitions, split->target)) <
            partition_role(partitions_get(s->partitions, split->source)))
        resp_front_role_changed(s->resp, split->target);
}

static void notify_blocked_readers(struct server *s)
{
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return;
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++)
        if (partition_has_blocked_readers(partitions_get(s->partitions, i)))
            resp_front_recheck_clients(s->resp, i);
}

static void adopt_foreign_keys(struct partitions *ps, const struct topology *v)
{
    for (uint32_t i = 0; i < v->total_partitions; i++)
        partition_set_foreign_keys(partitions_get(ps, i), foreign_keys_of(v, i));
}

static void adopt_step(struct splits *all, const struct topology *v)
{
    struct partitions *ps = all->server->partitions;

    all->adopted.attempt = v->slots->attempt;
    adopt_foreign_keys(ps, v);
    if (all->adopted.switched == v->slots->switched)
        return;
    partitions_set_offset_base(ps, v->slots->offset_base);
    partitions_set_slots(ps, v->formed_partitions, v->slots->owners);
    while (all->adopted.switched < v->slots->switched)
        notify_lost_slots(all->server, &v->slots->splits[all->adopted.switched++]);
}

/* A standby takes its source's map, which may have fewer or other splits than its own. */
static void adopt_source_map(struct splits *all, const struct topology *v)
{
    struct partitions *ps = all->server->partitions;
    const struct topo_slots *map = v->slots;

    all->adopted.attempt = map != NULL ? map->attempt : 0;
    all->adopted.switched = map != NULL ? map->switched : 0;
    adopt_foreign_keys(ps, v);
    partitions_set_offset_base(ps, map != NULL ? map->offset_base : 0);
    partitions_set_slots(ps, v->formed_partitions, map != NULL ? map->owners : NULL);
}

void splits_follow(struct server *s, const struct topology *next)
{
    struct splits *all = s->splits;

    if (topo_is_standby(next) && next->slots != all->adopted.map)
        adopt_source_map(all, next);
    else if (next->slots != NULL && next->slots->attempt != all->adopted.attempt)
        adopt_step(all, next);
    if (next->slots != all->adopted.map)
        notify_blocked_readers(s);
    all->adopted.map = next->slots;
    if (topo_current_split(next) != NULL) {
        all->view_index = next->index;
        (void)service_thread_wake(&all->thread);
    }
}

/* ---- the thread ---- */

static void run_once(struct splits *all, const struct split_state *state)
{
    struct split_run r = {.splits = all, .server = all->server, .state = *state};

    r.source = partitions_get(all->server->partitions, state->of[SOURCE].index);
    rand_secure(&r.id, sizeof(r.id));
    all->failures = split_run_phase(&r) ? 0 : all->failures + 1;
    CHECK(!(partition_pauses(r.source) & PAUSED_SPLIT_SWITCH) || service_thread_is_stopping(&all->thread));
    all->copied_percent = 0;
    buf_fini(&r.stream.unsent);
    buf_fini(&r.response.data);
    mutex_lock(&all->lock);
    memcpy(all->reason, r.reason, sizeof(all->reason));
    mutex_unlock(&all->lock);
    if (all->failures == 0)
        return;
    DIAG_EVERY(DIAG_INFO, "a split was interrupted and will be retried", "source=%u target=%u reason=\"%s\"",
               state->of[SOURCE].index, state->of[TARGET].index, r.reason);
    (void)service_thread_sleep(
        &all->thread,
        clock_mono_us() + ((uint64_t)RETRY_US << MIN_OF(all->failures, (unsigned)RETRY_DOUBLINGS_MAX)));
}

static uint64_t step(void *arg)
{
    struct splits *all = arg;
    struct server *s = all->server;
    struct split_state state;

    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY || !server_has_majority(s) ||
        !transfer_export_drop(&all->export))
        return clock_mono_us() + RETRY_US;
    state = split_state(s);
    if (state.view_index < all->view_index)
        return clock_mono_us() + POLL_US;
    if (!state.pending || !state.sharded || state.of[SOURCE].leader != topology_node_id(s->topology))
        return SERVICE_IDLE;
    run_once(all, &state);
    return SERVICE_AGAIN;
}

void splits_open(struct server *s)
{
    struct splits *all = mem_zalloc(sizeof(*all));

    all->server = s;
    all->export.image.fd = -1;
    mutex_init(&all->lock);
    service_thread_init(&all->thread, "split", step, all);
    s->splits = all;
}

void splits_stop(struct server *s)
{
    if (s->splits != NULL)
        service_thread_stop(&s->splits->thread);
}

void splits_free(struct server *s)
{
    struct splits *all = s->splits;

    if (all == NULL)
        return;
    (void)transfer_export_drop(&all->export);
    mutex_lock(&all->lock);
    buf_fini(&all->sessions[TARGET].transfer.received);
    mutex_unlock(&all->lock);
    service_thread_fini(&all->thread);
    mutex_fini(&all->lock);
    mem_free(all);
}
