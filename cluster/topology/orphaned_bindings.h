/* Bindings whose queue or exchange is deleted, but which are still in the maps.
 *
 * A deletion must be one entry, or a queue could accept messages while it lacks some of its bindings. But
 * removing 100,000 bindings from the maps would delay heartbeats and leases. So the entry only records the id
 * in topology.deleted_endpoints, and each node frees the bindings later, a few per turn.
 *
 * Nodes do that at different times, so no result may contain an orphan: lookups, snapshots and images skip
 * them. */
#ifndef GM_CLUSTER_ORPHANED_BINDINGS_H
#define GM_CLUSTER_ORPHANED_BINDINGS_H

#include "cluster/topology/state.h"

typedef bool topo_binding_visitor(const struct topo_binding *b, void *arg);

/* Counts an exchange's bindings without the orphans, so that nobody has to walk past them. */
void topo_count_binding(struct topo_state *s, const struct topo_binding *b, int change);
bool topo_exchange_has_bindings(const struct topo_state *s, uint64_t id);

/* Makes orphans of all bindings from and to a deleted queue or exchange. The caller has uncounted them. */
void topo_orphan_bindings_of(struct topo_state *s, enum topo_binding_kind kind, uint64_t id);
bool topo_binding_is_orphaned(const struct topology *v, const struct topo_binding *b);
/* Frees at most `max` orphans. Returns false if there was nothing to do. */
bool topo_free_orphans(struct topo_state *s, uint64_t max);

struct orphan_filter {
    const struct topology *view; /* borrowed */
    topo_binding_visitor *fn;
    void *arg;
};

bool orphan_filter_visit(const struct topo_binding *b, void *filter);

/* Replaces a visitor with one that skips orphans, if there are any. *f must outlive the walk. */
static inline void orphan_filter_wrap(struct orphan_filter *f, const struct topology *v,
                                      topo_binding_visitor **fn, void **arg)
{
    if (v->deleted_endpoints.root == NULL)
        return;
    *f = (struct orphan_filter){v, *fn, *arg};
    *fn = orphan_filter_visit;
    *arg = f;
}

#endif
