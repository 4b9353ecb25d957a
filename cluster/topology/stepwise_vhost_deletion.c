/* An entry is applied in one piece, so deleting a virtual host with 100,000 queues would delay heartbeats and
 * leases on all nodes. Its queues are therefore deleted first, in batches. As in RabbitMQ, a deletion that is
 * interrupted leaves the virtual host with some of its queues.
 *
 * The number of steps is fixed at the start, because clients may keep declaring queues. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/private.h"

enum { AT_ONCE_MAX = 1024, QUEUES_PER_STEP = 256 };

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
        proposals_submit(t, step->deletion);
    else
        proposals_refuse(t, step->deletion,
                         p->err == ERR_STANDBY || p->err == ERR_MISMATCH ? p->err : ERR_TIMEOUT);
    buf_fini(&p->command);
    mem_free(step);
}

struct topology_proposal *vhost_deletion_next_step(struct topology_store *t, struct topology_proposal *p)
{
    const struct topology *v = &t->state.v;
    struct slice command = topo_command_unguarded(buf_slice(&p->command));
    struct reader r = reader_of(command);
    const struct topo_vhost *vhost =
        reader_u8(&r) == TOPO_CMD_VHOST_DELETE ? topo_vhost_find(v, reader_lslice(&r)) : NULL;
    struct deletion_step *step;
    struct buf ids = {0};

    if (vhost == NULL || vhost->queue_count <= AT_ONCE_MAX || t->o.bus == NULL || p->steps_left == 0)
        return p;
    p->steps_left = MIN_OF(p->steps_left, (uint32_t)(vhost->queue_count / QUEUES_PER_STEP)) - 1;
    topo_each_queue(v, vhost->name, add_id, &ids);
    step = mem_alloc(sizeof(*step));
    *step = (struct deletion_step){{.done = step_done, .deadline_us = p->deadline_us}, t, p};
    buf_put(&step->proposal.command, p->command.data, p->command.len - command.len); /* the same guard */
    topo_cmd_queues_delete(&step->proposal.command, buf_slice(&ids));
    step->proposal.cost = proposal_cost(&step->proposal);
    buf_fini(&ids);
    return &step->proposal;
}
