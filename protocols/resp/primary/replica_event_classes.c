#include "protocols/resp/primary/replica_event_classes.h"

#include "base/clock.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "partition/standby.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/primary/primary.h"

#define SETTING "cluster.replica_events" /* pairs: be32 node id, be32 classes */
enum { PROPOSAL_US = 1000000 };

struct registration {
    struct topology_proposal proposal;
    struct resp_worker *w;
    uint64_t conn_id; /* of the waiting client; 0: none */
};

static uint32_t number_in(struct slice s)
{
    return s.len == 4 ? be32_get(s.data) : 0;
}

void replica_event_classes_adopt(struct resp_front *f)
{
    const struct topology *v;
    uint32_t all = 0;

    if (!cluster_on(f))
        return;
    mutex_lock(&f->rare); /* first, so that no older view is adopted after a newer one */
    v = topology_pin(f->o.topology);
    for (struct reader r = reader_of(topo_config(v, SETTING)); !r.bad && reader_left(&r) != 0;) {
        uint32_t node = number_in(reader_lslice(&r));
        uint32_t classes = number_in(reader_lslice(&r));

        if (primary_mode(f) && topo_node_find(v, node) != NULL)
            all |= classes;
    }
    topology_unpin(f->o.topology);
    __atomic_store_n(&f->notify_replicas, all, __ATOMIC_RELAXED);
    notify_update_engine(f);
    mutex_unlock(&f->rare);
}

/* CONFIG SET has changed this node whatever the result is, and maintenance proposes again. */
static void registered(struct topology_proposal *p)
{
    struct registration *r = CONTAINER_OF(p, struct registration, proposal);
    struct session *s = r->conn_id != 0 ? session_find(r->w, r->conn_id) : NULL;

    if (s != NULL) {
        struct reply reply = session_answer(s);

        reply_ok(&reply);
        session_unblock(s);
    }
    buf_fini(&p->command);
    mem_free(r);
}

/* NULL: the topology has this node's classes, or cannot take them now. */
static struct registration *registration_new(struct resp_worker *w)
{
    const struct resp_front *f = w->front;
    uint8_t node[4], classes[4];
    const struct topology *v;
    struct registration *r;
    struct buf pair = {0};

    if (!cluster_on(f) || !primary_mode(f) || partitions_are_standby(f->o.partitions) ||
        !partitions_lease_ok(f->o.partitions))
        return NULL;
    v = topology_view(f->o.topology);
    be32_put(node, topology_node_id(f->o.topology));
    be32_put(classes, __atomic_load_n(&f->notify, __ATOMIC_RELAXED));
    if (number_in(topo_pairs_get(topo_config(v, SETTING), slice_of(node, sizeof(node)))) == be32_get(classes))
        return NULL;
    r = mem_alloc(sizeof(*r));
    *r = (struct registration){.proposal = {.done = registered, .until_us = clock_mono_us() + PROPOSAL_US},
                               .w = w};
    buf_put_lslice(&pair, slice_of(node, sizeof(node)));
    buf_put_lslice(&pair, slice_of(classes, sizeof(classes)));
    topo_cmd_config_edit(&r->proposal.command, SLICE_LIT(SETTING), buf_slice(&pair), SLICE_NONE);
    buf_fini(&pair);
    return r;
}

void replica_event_classes_maintain(struct resp_front *f)
{
    struct registration *r = registration_new(&f->workers[0]);

    replica_event_classes_adopt(f); /* nodes and resp.mode change too */
    if (r != NULL)
        topology_propose(f->o.topology, &r->proposal);
}

bool replica_event_classes_await(struct exec *x)
{
    struct registration *r = registration_new(x->w);

    if (r == NULL)
        return false;
    /* Only now, because a stopped worker would never free the proposal of the periodic maintenance. */
    r->proposal.worker = x->w->worker;
    r->conn_id = x->s->c->id;
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    topology_propose(x->w->front->o.topology, &r->proposal);
    return true;
}
