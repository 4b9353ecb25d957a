#include "protocols/resp/primary/shared_parameters.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "partition/standby.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/primary/replica_event_classes.h"
#include "protocols/resp/topology_propose.h"

/* Of the topology. It has a pair for each parameter, whose value is:
 *   be64 wall time of the command in ms | lslice value | lslice the primary's configured value */
#define SETTING "cluster.redis_parameters"

/* Sorted, as pairs must be. None may map to a cluster-wide option, as proto-max-bulk-len does: those already
 * survive a failover, and setting one waits for the thread that adopts these. */
static const char *const names[] = {
    "busy-reply-threshold",  "client-output-buffer-limit", "maxmemory",
    "min-replicas-to-write", "notify-keyspace-events",     "timeout",
};

struct parameter_state {
    char *configured; /* owned: by the configuration, as read at `configured_ms` */
    int64_t configured_ms;
    struct buf adopted; /* the pair's value */
    /* lslices, oldest first: values that this node has applied and proposed, but not yet seen committed.
     * Applying one again when it commits could undo a later CONFIG SET. */
    struct buf proposed;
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
        buf_fini(&shared->of[i].proposed);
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
        buf_clear(&state->proposed);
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

/* Writes nothing if the command has set no shared parameter. */
static void put_command(struct exec *x, struct shared_parameters *shared, struct buf *out)
    REQUIRES(shared->mutex)
{
    struct buf pairs = {0}, value = {0};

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
        buf_put_lslice(&shared->of[i].proposed, buf_slice(&value));
        buf_fini(&value);
    }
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

/* Takes the command. */
static void propose(struct exec *x, struct buf command, bool may_block)
{
    if (may_block) {
        struct change *c = change_new(x);
        struct reply reply = change_reply(x, c);

        reply_ok(&reply);
        buf_put_lslice(&c->commands, buf_slice(&command));
        buf_fini(&command);
        change_start(x, c);
    } else {
        struct topology_proposal *p = mem_alloc(sizeof(*p));

        *p = (struct topology_proposal){.command = command, .done = stored};
        topology_propose(x->w->front->o.topology, p);
    }
}

bool shared_parameters_store(struct exec *x, bool may_block)
{
    struct resp_front *f = x->w->front;
    struct shared_parameters *shared = f->shared_parameters;
    struct buf command = {0};

    if (cluster_on(f) && primary_mode(f) && !primary_reports_replica(f) &&
        !partitions_are_standby(f->o.partitions)) {
        mutex_lock(&shared->mutex); /* concurrent changes must commit in the order of `proposed` */
        put_command(x, shared, &command);
        if (command.len != 0)
            propose(x, command, may_block);
        mutex_unlock(&shared->mutex);
    }
    return may_block && (command.len != 0 || replica_event_classes_await(x));
}

/* Removes the entries of `proposed` up to `value`, or all if it is another node's. Returns whether it was found. */
static bool forget_proposed(struct buf *proposed, struct slice value)
{
    struct reader r = reader_of(buf_slice(proposed));
    bool found = false;

    while (!found && reader_left(&r) != 0)
        found = slice_eq(reader_lslice(&r), value);
    buf_consume(proposed, proposed->len - reader_left(&r));
    return found;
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
    if (forget_proposed(&state->proposed, stored))
        return;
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
    struct slice pairs;

    if (!cluster_on(f) || !primary_mode(f))
        return;
    mutex_lock(&shared->mutex); /* first, so that no older view is adopted after a newer one */
    pairs = topo_config(topology_pin(f->o.topology), SETTING);
    for (size_t i = 0; i < ARRAY_LEN(names) && pairs.len != 0; i++)
        adopt(f, names[i], topo_pairs_get(pairs, slice_str(names[i])), &shared->of[i]);
    topology_unpin(f->o.topology);
    mutex_unlock(&shared->mutex);
}
