#include "protocols/resp/primary/shared_parameters.h"

#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "partition/standby.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/topology_propose.h"

#define SETTING "redis-parameters" /* of the topology: pairs of lslices */

/* Sorted, as pairs must be. */
static const char *const names[] = {
    "busy-reply-threshold",   "client-output-buffer-limit", "maxmemory", "min-replicas-to-write",
    "notify-keyspace-events", "proto-max-bulk-len",         "timeout",
};

struct shared_parameters {
    struct mutex mutex;
    char *adopted[ARRAY_LEN(names)] GUARDED_BY(mutex); /* owned; NULL: none yet */
};

struct shared_parameters *shared_parameters_new(void)
{
    struct shared_parameters *shared = mem_zalloc(sizeof(*shared));

    mutex_init(&shared->mutex);
    return shared;
}

void shared_parameters_free(struct shared_parameters *shared) NO_THREAD_SAFETY_ANALYSIS
{
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        mem_free(shared->adopted[i]);
    mutex_fini(&shared->mutex);
    mem_free(shared);
}

/* -1: the parameter belongs to each node. */
static int index_of(const struct parameter *p)
{
    for (size_t i = 0; p != NULL && i < ARRAY_LEN(names); i++)
        if (strcmp(p->name, names[i]) == 0)
            return (int)i;
    return -1;
}

static bool was_set(const struct exec *x, const struct parameter *p)
{
    for (uint32_t i = 2; i < x->argc; i += 2)
        if (parameter_find(x->argv[i]) == p)
            return true;
    return false;
}

/* Writes nothing if the command has set no shared parameter. */
static void put_command(struct exec *x, struct buf *out)
{
    struct buf pairs = {0};

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct parameter *p = parameter_find(slice_str(names[i]));
        char text[PARAMETER_TEXT_MAX];

        if (!was_set(x, p))
            continue;
        parameter_text(x, p, text, sizeof(text));
        buf_put_lslice(&pairs, slice_str(p->name));
        buf_put_lslice(&pairs, slice_str(text));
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

bool shared_parameters_store(struct exec *x, bool may_block)
{
    struct resp_front *f = x->w->front;
    struct buf command = {0};

    if (cluster_on(f) && primary_mode(f) && !primary_reports_replica(f) &&
        !partitions_are_standby(f->o.partitions))
        put_command(x, &command);
    if (command.len == 0)
        return false;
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
        topology_propose(f->o.topology, p);
    }
    return may_block;
}

static void adopt(struct resp_front *f, const struct parameter *p, struct slice value, char **adopted)
{
    const char *wrong;

    if (*adopted != NULL && slice_eq(value, slice_str(*adopted)))
        return;
    mem_free(*adopted);
    *adopted = mem_strdup_slice(value);
    wrong = parameter_set(&(struct exec){.w = &f->workers[0]}, p, value, true);
    if (wrong != NULL)
        diag_warn("the primary's CONFIG SET cannot be applied", "parameter=%s why=\"%s\"", p->name, wrong);
    else
        diag_info("the primary's CONFIG SET is applied", "parameter=%s value=\"%s\"", p->name, *adopted);
}

void shared_parameters_adopt(struct resp_front *f)
{
    struct shared_parameters *shared = f->shared_parameters;
    struct reader pairs;

    if (!cluster_on(f) || !primary_mode(f))
        return;
    mutex_lock(&shared->mutex); /* first, so that no older view is adopted after a newer one */
    pairs = reader_of(topo_config(topology_pin(f->o.topology), SETTING));
    while (reader_left(&pairs) != 0 && !pairs.bad) {
        const struct parameter *p = parameter_find(reader_lslice(&pairs));
        struct slice value = reader_lslice(&pairs);
        int i = index_of(p);

        if (i >= 0 && !pairs.bad)
            adopt(f, p, value, &shared->adopted[i]);
    }
    topology_unpin(f->o.topology);
    mutex_unlock(&shared->mutex);
}
