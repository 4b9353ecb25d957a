/* Makes this node follow the stored layout. Any thread freezes the keys as soon as it sees a new generation.
 * The layout thread then waits for running commands, so that placement never changes during one. */
#include "cluster/topology/commands.h"
#include "partition/pause.h"
#include "partition/placement_marker.h"
#include "partition/standby.h"
#include "protocols/resp/mode_change.h"
#include "server/cdc/capture.h"
#include "server/redis_mode/private.h"
#include "server/status/node_query.h"

enum { POLL_US = 20000, RETRY_US = 100000, RECHECK_US = 1000000, STARTUP_WAIT_US = 5000000 };

static enum config_resp_mode wanted_mode(struct server *s, struct slice shared)
{
    if (shared.data == NULL || !server_is_clustered(s))
        return (enum config_resp_mode)CONFIG_GET(s->config, resp_mode);
    if (slice_eq(shared, SLICE_LIT("primary")))
        return CONFIG_RESP_PRIMARY;
    return slice_eq(shared, SLICE_LIT("cluster")) ? CONFIG_RESP_CLUSTER : CONFIG_RESP_AUTO;
}

/* A standalone node forgets `config set` when it restarts, so `auto` does not cancel its change then. */
static bool resumes_change(struct server *s, const struct key_layout *stored)
{
    return stored->phase == LAYOUT_COPYING && !server_is_clustered(s) &&
           !__atomic_load_n(&s->layout->has_served, __ATOMIC_RELAXED);
}

struct layout_state layout_state(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_partition *first = topo_partition_at(v, PRIMARY_PARTITION);
    struct slice shared = topo_config(v, MODE_OPTION);
    enum config_resp_mode mode = wanted_mode(s, shared);
    struct layout_state state = {.stored = topo_key_layout(v),
                                 .wants_primary = mode == CONFIG_RESP_PRIMARY,
                                 .agreed = shared.data != NULL || !server_is_clustered(s),
                                 .coordinator = first == NULL ? 0 : first->leader};

    topology_unpin(s->topology);
    if (!server_is_clustered(s))
        state.coordinator = topology_node_id(s->topology);
    if (mode == CONFIG_RESP_AUTO)
        state.wants_primary = state.stored.primary != resumes_change(s, &state.stored);
    return state;
}

static bool note_fenced(const struct topo_node *n, void *found)
{
    *(bool *)found |= n->state == TOPO_NODE_FENCED;
    return true;
}

/* A change may be unable to begin for as long as a node is down. */
static bool change_is_stalled(const struct layout *l) REQUIRES(l->lock)
{
    bool found = false;

    if (!l->started || !server_is_clustered(l->server) || clock_mono_us() - l->started_us < STARTUP_WAIT_US)
        return false;
    topo_each_node(topology_pin(l->server->topology), note_fenced, &found);
    topology_unpin(l->server->topology);
    return found;
}

/* A node that starts serves no keys in a mode that is about to end. */
static bool awaits_change(const struct layout *l, const struct layout_state *state) REQUIRES(l->lock)
{
    return !__atomic_load_n(&l->has_served, __ATOMIC_RELAXED) &&
           state->wants_primary != state->stored.primary && state->stored.refusal[0] == '\0' &&
           !change_is_stalled(l);
}

static bool must_freeze(const struct layout *l, const struct layout_state *state) REQUIRES(l->lock)
{
    return state->stored.phase != LAYOUT_STABLE || state->stored.generation != l->adopted ||
           awaits_change(l, state);
}

static bool has_work(const struct layout_state *state)
{
    return state->stored.phase != LAYOUT_STABLE || state->wants_primary != state->stored.primary ||
           state->stored.refusal[0] != '\0';
}

static void set_placement(struct layout *l, const struct key_layout *stored) REQUIRES(l->lock)
{
    partitions_set_primary_mode(l->server->partitions, stored->primary);
    partitions_set_layout_version(l->server->partitions, stored->offset_base);
    captures_set_offset_base(l->server, stored->offset_base);
    l->adopted = stored->generation;
}

static void update_freeze(struct layout *l, const struct layout_state *state) REQUIRES(l->lock)
{
    bool frozen = must_freeze(l, state);

    partitions_set_paused(l->server->partitions, PAUSED_MODE_CHANGE, frozen);
    if (l->started && !frozen)
        __atomic_store_n(&l->has_served, true, __ATOMIC_RELAXED);
}

void layout_refresh(struct server *s)
{
    struct layout *l = s->layout;
    struct layout_state state;

    if (l == NULL)
        return;
    mutex_lock(&l->lock);
    state = layout_state(s);
    if (!l->started) { /* no command can hold a partition yet */
        set_placement(l, &state.stored);
        update_freeze(l, &state);
    } else if (must_freeze(l, &state)) {
        partitions_set_paused(s->partitions, PAUSED_MODE_CHANGE, true);
    }
    if (l->started && (has_work(&state) || partitions_keys_frozen(s->partitions)))
        (void)service_thread_wake(&l->thread);
    mutex_unlock(&l->lock);
}

bool layout_delays_startup(struct server *s)
{
    struct key_layout stored;

    if (__atomic_load_n(&s->layout->has_served, __ATOMIC_RELAXED))
        return false;
    stored = layout_state(s).stored;
    return stored.phase == LAYOUT_STABLE || stored.at_startup;
}

static void do_nothing(struct worker *w, void *arg)
{
    (void)w, (void)arg;
}

bool layout_adopt(struct layout *l)
{
    struct server *s = l->server;
    struct layout_state state;
    bool frozen;

    mutex_lock(&l->lock);
    state = layout_state(s);
    frozen = must_freeze(l, &state) || partitions_keys_frozen(s->partitions);
    partitions_set_paused(s->partitions, PAUSED_MODE_CHANGE, frozen);
    mutex_unlock(&l->lock);
    if (!frozen)
        return true;
    workers_run_each(s->workers, do_nothing, NULL);
    if (!partitions_keys_idle(s->partitions))
        return false;
    CHECK(partitions_keys_frozen(s->partitions)); /* only this thread unfreezes them after the start */
    if (state.stored.primary != partitions_in_primary_mode(s->partitions)) {
        participant_reset(l->participant, 0);
        if (__atomic_load_n(&l->has_served, __ATOMIC_RELAXED) || !state.stored.primary)
            resp_front_leave_mode(s->resp);
    }
    mutex_lock(&l->lock);
    set_placement(l, &state.stored);
    mutex_unlock(&l->lock);
    participant_reset(l->participant, state.stored.phase == LAYOUT_STABLE ? 0 : state.stored.generation);
    resp_front_enter_mode(s->resp);
    mutex_lock(&l->lock);
    state = layout_state(s);
    update_freeze(l, &state);
    mutex_unlock(&l->lock);
    return true;
}

static uint64_t step(void *arg)
{
    struct layout *l = arg;
    struct layout_state state;

    if (!layout_adopt(l) || __atomic_load_n(&l->server->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return clock_mono_us() + POLL_US;
    state = layout_state(l->server);
    if (!has_work(&state) || !state.agreed || partitions_are_standby(l->server->partitions) ||
        state.coordinator != topology_node_id(l->server->topology)) {
        if (!participant_drop_stale_image(l->participant))
            return clock_mono_us() + RETRY_US;
        return layout_delays_startup(l->server) ? clock_mono_us() + RECHECK_US : SERVICE_IDLE;
    }
    if (coordinator_step(l, &state))
        return SERVICE_AGAIN;
    /* The attempt's own proposals have woken this thread, so returning a time would not delay it. */
    (void)service_thread_sleep(&l->thread, clock_mono_us() + RETRY_US);
    return state.stored.refusal[0] == '\0' ? SERVICE_AGAIN : clock_mono_us() + RECHECK_US;
}

void layout_open(struct server *s)
{
    struct layout *l = mem_zalloc(sizeof(*l));

    l->server = s;
    l->participant = participant_new(s);
    mutex_init(&l->lock);
    service_thread_init(&l->thread, "key-layout", step, l);
    node_queries_register(s->queries, API_QUERY_LAYOUT, participant_respond);
    s->layout = l;
    layout_refresh(s);
}

/* A standalone node ignores the option of its former cluster, which must not return when the node grows. */
static int forget_shared_option(struct server *s)
{
    bool is_stored = topo_config(topology_pin(s->topology), MODE_OPTION).data != NULL;
    struct topology_proposal p = {0};
    int err;

    topology_unpin(s->topology);
    if (!is_stored || server_is_clustered(s))
        return 0;
    topo_cmd_config_delete(&p.command, SLICE_LIT(MODE_OPTION));
    err = topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    return err;
}

void layout_start(struct server *s)
{
    struct layout *l = s->layout;
    struct layout_state state;
    int err = forget_shared_option(s);

    if (err != 0)
        diag_warn("cannot delete the former cluster's resp.mode", "error=%s", err_name(err));
    mutex_lock(&l->lock);
    l->started = true;
    l->started_us = clock_mono_us();
    state = layout_state(s);
    update_freeze(l, &state);
    mutex_unlock(&l->lock);
    layout_refresh(s);
}

void layout_stop(struct server *s)
{
    if (s->layout != NULL)
        service_thread_stop(&s->layout->thread);
}

void layout_free(struct server *s)
{
    if (s->layout == NULL)
        return;
    participant_free(s->layout->participant);
    service_thread_fini(&s->layout->thread);
    mutex_fini(&s->layout->lock);
    mem_free(s->layout);
}
