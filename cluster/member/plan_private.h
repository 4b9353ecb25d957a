/* The state of one planning round, shared by plan.c (recovery, repair, reassignments), plan_counts.c and
 * plan_first_placement.c. */
#ifndef GM_CLUSTER_MEMBER_PLAN_PRIVATE_H
#define GM_CLUSTER_MEMBER_PLAN_PRIVATE_H

#include "base/check.h"
#include "base/mem.h"
#include "cluster/member/plan.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/partition.h"

/* A node. `load` and `preferred` count only partitions of the current class. */
struct seat {
    const struct topo_node *n;
    const struct plan_node *f; /* NULL: no heartbeat yet */
    unsigned load;             /* replicas, including incoming and excluding outgoing ones */
    unsigned preferred;        /* partitions of which it is the preferred leader */
    unsigned adding;           /* incoming replicas */
    uint32_t successor;        /* the node that replaces it, or 0 */
};

struct work {
    const struct plan_input *in;
    const struct topology *v;
    struct plan *out;
    struct seat *seats;
    unsigned count, cap;
    enum plan_class class; /* being planned */
    unsigned desired;      /* the cluster's effective replication factor */
    unsigned hosts;        /* nodes that can have replicas */
    uint32_t *slots;       /* partition -> 1 + its index in out->changes */
    unsigned moving;       /* partitions with an incoming replica */
    bool *wished;          /* partitions that follow a reassignment or a target */
    bool *held;            /* partitions whose moves were cancelled */
    bool *synced;          /* partitions with a log at ack level synced; NULL until needed */
};

static inline unsigned factor_of(const struct work *w, uint32_t index)
{
    unsigned own = topo_partition_factor(w->v, topo_partition_at(w->v, index));

    return own == 0 ? w->desired : MIN_OF(own, w->hosts);
}

static inline bool in_class(const struct work *w, uint32_t index)
{
    return plan_class_of(topo_partition_at(w->v, index)) == w->class;
}

/* The seats are sorted by node id. */
static inline struct seat *seat_of(const struct work *w, uint32_t id)
{
    unsigned low = 0, high = w->count;

    while (low < high) {
        unsigned mid = (low + high) / 2;

        if (w->seats[mid].n->id < id)
            low = mid + 1;
        else
            high = mid;
    }
    return low < w->count && w->seats[low].n->id == id ? &w->seats[low] : NULL;
}

static inline bool is_active(const struct seat *s)
{
    return s->n->state == TOPO_NODE_ACTIVE;
}

/* Away for so long that its replicas are placed elsewhere. */
static inline bool is_gone(const struct work *w, const struct seat *s)
{
    return s->n->state == TOPO_NODE_FENCED && s->f != NULL &&
           s->f->state_ms >= w->in->options->replace_after_ms;
}

/* Its replicas must move to other nodes. */
static inline bool is_leaving(const struct work *w, const struct seat *s)
{
    return s == NULL || topo_node_leaves(s->n) || is_gone(w, s);
}

static inline bool may_lead(const struct seat *s)
{
    return s != NULL && is_active(s) && !s->n->slow && !s->n->clock_off;
}

/* The record with this round's changes. */
static inline struct topo_partition_change current(const struct work *w, uint32_t index)
{
    struct topo_partition_change c;

    if (w->slots[index] != 0)
        return w->out->changes[w->slots[index] - 1];
    topo_change_of(&c, topo_partition_at(w->v, index));
    return c;
}

static inline void put_first(struct topo_replica_set *replicas, uint32_t node)
{
    struct topo_replica_set order = {0};

    topo_set_add(&order, node);
    for (unsigned i = 0; i < replicas->count; i++)
        topo_set_add(&order, replicas->nodes[i]);
    *replicas = order;
}

/* The partition's change in this round. The first call copies its record. */
static inline struct topo_partition_change *touch(struct work *w, uint32_t index)
{
    struct plan *o = w->out;

    if (w->slots[index] == 0) {
        if (o->change_count == o->change_cap) {
            o->change_cap = o->change_cap == 0 ? 16 : o->change_cap * 2;
            o->changes = mem_realloc(o->changes, o->change_cap * sizeof(o->changes[0]));
        }
        topo_change_of(&o->changes[o->change_count], topo_partition_at(w->v, index));
        w->slots[index] = ++o->change_count;
    }
    return &o->changes[w->slots[index] - 1];
}

/* plan.c */
bool plan_add_seat(const struct topo_node *n, void *arg);
unsigned plan_rack_mates(const struct work *w, const struct topo_replica_set *set, const struct seat *s,
                         uint32_t without);
struct seat *plan_victim(const struct work *w, const struct topo_partition_change *c, uint32_t *ret_id);
void plan_add_replica(struct work *w, uint32_t index, struct seat *s);

/* plan_counts.c */
void plan_balance_replicas(struct work *w);
void plan_prefer_primary(struct work *w, uint32_t index);
void plan_balance_leaders(struct work *w);

#endif
