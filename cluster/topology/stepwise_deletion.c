/* An entry is applied in one piece, so a deletion that cascades to 100,000 objects would delay heartbeats and
 * leases on all nodes. The bindings of queues and exchanges, and the queues of a virtual host, are therefore
 * deleted first, in batches. An interrupted deletion has an unknown outcome, and leaves some of them. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/private.h"

enum { AT_ONCE_MAX = 4096, QUEUES_PER_STEP = 256, BINDINGS_PER_STEP = 512 };

struct deletion_step {
    struct topology_proposal proposal;
    struct topology_store *store;       /* borrowed */
    struct topology_proposal *deletion; /* borrowed until it is answered */
};

static bool add_id(const struct topo_queue *q, void *arg)
{
    struct buf *ids = arg;

    buf_put_be64(ids, q->id);
    return ids->len < QUEUES_PER_STEP * sizeof(q->id);
}

static void step_done(struct topology_proposal *p)
{
    struct deletion_step *step = CONTAINER_OF(p, struct deletion_step, proposal);
    struct topology_store *t = step->store;

    if (p->err == 0 && t->failed == 0 && !t->left)
        topology_propose(t, step->deletion);
    else
        proposals_refuse(t, step->deletion,
                         p->err == ERR_STANDBY || p->err == ERR_MISMATCH ? p->err : ERR_TIMEOUT);
    buf_fini(&p->command);
    mem_free(step);
}

/* The step has the same guard as the deletion. The caller appends its command. */
static struct topology_proposal *step_new(struct topology_store *t, struct topology_proposal *deletion,
                                          uint32_t cost)
{
    struct deletion_step *step = mem_alloc(sizeof(*step));
    struct slice command = buf_slice(&deletion->command);

    *step = (struct deletion_step){
        {.done = step_done, .deadline_us = deletion->deadline_us, .cost = cost}, t, deletion};
    buf_put(&step->proposal.command, command.data, command.len - topo_command_unguarded(command).len);
    return &step->proposal;
}

static bool count_binding(const struct topo_binding *x, void *arg)
{
    (void)x;
    return ++*(uint32_t *)arg <= AT_ONCE_MAX;
}

static struct topology_proposal *bindings_first(struct topology_store *t, struct topology_proposal *p,
                                                struct slice ids)
{
    uint32_t count = 0;

    for (struct reader r = reader_of(ids); reader_left(&r) >= sizeof(uint64_t);)
        topo_bindings_of(&t->state.v, reader_be64(&r), count_binding, &count);
    if (count <= AT_ONCE_MAX) {
        p->cost += count;
        return p;
    }
    p = step_new(t, p, BINDINGS_PER_STEP);
    topo_cmd_bindings_delete(&p->command, ids, BINDINGS_PER_STEP);
    return p;
}

static struct topology_proposal *exchange_step(struct topology_store *t, struct topology_proposal *p,
                                               struct reader *r)
{
    struct slice vhost = reader_lslice(r), name = reader_lslice(r);
    const struct topo_exchange *x = topo_exchange_find(&t->state.v, vhost, name);
    bool if_unused = reader_u8(r);
    uint8_t id[8];

    if (r->bad || x == NULL || if_unused)
        return p;
    be64_put(id, x->id);
    return bindings_first(t, p, slice_of(id, sizeof(id)));
}

static struct topology_proposal *vhost_step(struct topology_store *t, struct topology_proposal *p,
                                            struct slice name)
{
    const struct topology *v = &t->state.v;
    const struct topo_vhost *vhost = topo_vhost_find(v, name);
    struct buf ids = {0};

    if (vhost != NULL && vhost->queue_count + v->bindings.count > AT_ONCE_MAX)
        topo_each_queue(v, name, add_id, &ids);
    if (ids.len == 0)
        return p;
    p = step_new(t, p, QUEUES_PER_STEP);
    topo_cmd_queues_delete(&p->command, buf_slice(&ids));
    buf_fini(&ids);
    return deletion_next_step(t, p);
}

struct topology_proposal *deletion_next_step(struct topology_store *t, struct topology_proposal *p)
{
    struct reader r = reader_of(topo_command_unguarded(buf_slice(&p->command)));

    if (t->o.bus == NULL || p->cost == 0 || t->state.v.level < topo_command_since(TOPO_CMD_BINDINGS_DELETE))
        return p;
    switch (reader_u8(&r)) {
    case TOPO_CMD_QUEUE_DELETE:
        return bindings_first(t, p, reader_slice(&r, sizeof(uint64_t)));
    case TOPO_CMD_QUEUES_DELETE:
        return bindings_first(t, p, reader_lslice(&r));
    case TOPO_CMD_EXCHANGE_DELETE:
        return exchange_step(t, p, &r);
    case TOPO_CMD_VHOST_DELETE:
        return vhost_step(t, p, reader_lslice(&r));
    default:
        return p;
    }
}
