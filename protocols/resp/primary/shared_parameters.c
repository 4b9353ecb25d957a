#include "protocols/resp/primary/shared_parameters.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "partition/standby.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/topology_propose.h"

/* Of the topology. It has a pair for each parameter, whose value is:
 *   be64 wall time of the command in ms | lslice value | lslice the primary's configured value */
#define SETTING "cluster.redis_parameters"

/* Has a pair for each node whose notify-keyspace-events was set while it was a replica: be32 id, and the classes
 * as a be32. The primary logs those events too. Setting the parameter on the primary deletes it. */
#define REPLICA_EVENTS_SETTING "cluster.replica_events"

/* Sorted, as pairs must be. */
static const char *const names[] = {
    "busy-reply-threshold",   "client-output-buffer-limit", "maxmemory", "min-replicas-to-write",
    "notify-keyspace-events", "proto-max-bulk-len",         "timeout",
};

struct parameter_state {
    char *configured; /* owned: by the configuration, as read at `configured_ms` */
    int64_t configured_ms;
    struct buf adopted; /* the pair's value */
};

struct shared_parameters {
    struct mutex mutex;
    struct parameter_state of[ARRAY_LEN(names)] GUARDED_BY(mutex);
};

struct shared_parameters *shared_parameters_new(void)
{
    struct shared_parameters *shared = mem_zalloc(sizeof(*shared));

    mutex_init(&shared->mutex);
    return shared;
}

void shared_parameters_free(struct shared_parameters *shared) NO_THREAD_SAFETY_ANALYSIS
{
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        mem_free(shared->of[i].configured);
        buf_fini(&shared->of[i].adopted);
    }
    mutex_fini(&shared->mutex);
    mem_free(shared);
}

void shared_parameters_note_configured(struct resp_front *f)
{
    struct shared_parameters *shared = f->shared_parameters;

    mutex_lock(&shared->mutex);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct parameter *p = parameter_find(slice_str(names[i]));
        struct parameter_state *state = &shared->of[i];
        char text[PARAMETER_TEXT_MAX];

        if (state->configured != NULL && !p->kept)
            continue; /* a reload does not read resp.parameters */
        parameter_text(&(struct exec){.w = &f->workers[0]}, p, text, sizeof(text));
        if (state->configured == NULL || strcmp(state->configured, text) != 0)
            state->configured_ms = clock_wall_ms();
        mem_free(state->configured);
        state->configured = mem_strdup(text);
        buf_clear(&state->adopted);
    }
    mutex_unlock(&shared->mutex);
}

static bool was_set(const struct exec *x, const struct parameter *p)
{
    for (uint32_t i = 2; i < x->argc; i += 2)
        if (parameter_find(x->argv[i]) == p)
            return true;
    return false;
}

/* Appends the command as an lslice, and frees it. */
static void add_command(struct buf *commands, struct buf *command)
{
    if (command->len != 0)
        buf_put_lslice(commands, buf_slice(command));
    buf_fini(command);
}

/* A replica without a lease could not store it, and must still accept CONFIG SET. */
static void put_replica_events(const struct resp_front *f, struct buf *out)
{
    uint8_t node[4], classes[4];
    struct buf pair = {0};

    if (!primary_reports_replica(f)) {
        if (topo_config(topology_view(f->o.topology), REPLICA_EVENTS_SETTING).len != 0)
            topo_cmd_config_delete(out, SLICE_LIT(REPLICA_EVENTS_SETTING));
    } else if (partitions_lease_ok(f->o.partitions)) {
        be32_put(node, topology_node_id(f->o.topology));
        be32_put(classes, __atomic_load_n(&f->notify, __ATOMIC_RELAXED));
        buf_put_lslice(&pair, slice_of(node, sizeof(node)));
        buf_put_lslice(&pair, slice_of(classes, sizeof(classes)));
        topo_cmd_config_edit(out, SLICE_LIT(REPLICA_EVENTS_SETTING), buf_slice(&pair), SLICE_NONE);
        buf_fini(&pair);
    }
}

static void adopt_replica_events(struct resp_front *f, struct reader pairs)
{
    uint32_t classes = 0;

    while (!pairs.bad && reader_left(&pairs) != 0) {
        struct reader value;

        (void)reader_lslice(&pairs);
        value = reader_of(reader_lslice(&pairs));
        classes |= reader_be32(&value);
    }
    __atomic_store_n(&f->notify_replicas, classes, __ATOMIC_RELAXED);
    notify_update_engine(f);
}

/* Writes nothing if the command has set no shared parameter. */
static void put_command(struct exec *x, struct buf *out)
{
    struct shared_parameters *shared = x->w->front->shared_parameters;
    struct buf pairs = {0}, value = {0};

    mutex_lock(&shared->mutex);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct parameter *p = parameter_find(slice_str(names[i]));
        char text[PARAMETER_TEXT_MAX];

        if (!was_set(x, p))
            continue;
        parameter_text(x, p, text, sizeof(text));
        buf_put_be64(&value, (uint64_t)clock_wall_ms());
        buf_put_lslice(&value, slice_str(text));
        buf_put_lslice(&value, slice_str(shared->of[i].configured));
        buf_put_lslice(&pairs, slice_str(p->name));
        buf_put_lslice(&pairs, buf_slice(&value));
        buf_fini(&value);
    }
    mutex_unlock(&shared->mutex);
    if (pairs.len != 0)
        topo_cmd_config_edit(out, SLICE_LIT(SETTING), buf_slice(&pairs), SLICE_NONE);
    buf_fini(&pairs);
}

static void stored(struct topology_proposal *p)
{
    if (p->err != 0)
        diag_warn("a CONFIG SET may not survive a failover", "err=\"%s\"", topology_answer_text(p->err));
    topology_proposal_free(p);
}

bool shared_parameters_store(struct exec *x, bool may_block)
{
    struct resp_front *f = x->w->front;
    struct buf commands = {0}, command = {0};

    if (!cluster_on(f) || !primary_mode(f) || partitions_are_standby(f->o.partitions))
        return false;
    if (!primary_reports_replica(f))
        put_command(x, &command);
    add_command(&commands, &command);
    if (was_set(x, parameter_find(SLICE_LIT("notify-keyspace-events"))))
        put_replica_events(f, &command);
    add_command(&commands, &command);
    if (commands.len == 0)
        return false;
    if (may_block) {
        struct change *c = change_new(x);
        struct reply reply = change_reply(x, c);

        reply_ok(&reply);
        buf_put_slice(&c->commands, buf_slice(&commands));
        change_start(x, c);
    }
    for (struct reader r = reader_of(buf_slice(&commands)); !may_block && reader_left(&r) != 0;) {
        struct topology_proposal *p = mem_alloc(sizeof(*p));

        *p = (struct topology_proposal){.done = stored};
        buf_put_slice(&p->command, reader_lslice(&r));
        topology_propose(f->o.topology, p);
    }
    buf_fini(&commands);
    return may_block;
}

static void adopt(struct resp_front *f, const char *name, struct slice stored, struct parameter_state *state)
{
    struct reader r = reader_of(stored);
    int64_t set_ms = (int64_t)reader_be64(&r);
    struct slice value = reader_lslice(&r);
    struct slice replaced = reader_lslice(&r);
    const char *wrong;

    if (r.bad || state->configured == NULL || slice_eq(stored, buf_slice(&state->adopted)))
        return;
    buf_clear(&state->adopted);
    buf_put_slice(&state->adopted, stored);
    if (state->configured_ms > set_ms && !slice_eq(replaced, slice_str(state->configured)))
        return; /* the configuration has a newer value */
    wrong = parameter_set(&(struct exec){.w = &f->workers[0]}, parameter_find(slice_str(name)), value, true);
    if (wrong != NULL)
        diag_warn("the primary's CONFIG SET cannot be applied", "parameter=%s why=\"%s\"", name, wrong);
    else
        diag_info("the primary's CONFIG SET is applied", "parameter=%s value=\"%.*s\"", name, (int)value.len,
                  (const char *)value.data);
}

void shared_parameters_adopt(struct resp_front *f)
{
    struct shared_parameters *shared = f->shared_parameters;
    const struct topology *v;
    struct slice pairs;

    if (!cluster_on(f) || !primary_mode(f))
        return;
    mutex_lock(&shared->mutex); /* first, so that no older view is adopted after a newer one */
    v = topology_pin(f->o.topology);
    adopt_replica_events(f, reader_of(topo_config(v, REPLICA_EVENTS_SETTING)));
    pairs = topo_config(v, SETTING);
    for (size_t i = 0; i < ARRAY_LEN(names) && pairs.len != 0; i++)
        adopt(f, names[i], topo_pairs_get(pairs, slice_str(names[i])), &shared->of[i]);
    topology_unpin(f->o.topology);
    mutex_unlock(&shared->mutex);
}
