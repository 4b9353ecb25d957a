/* The key layout: whether Redis keys are sharded or all in partition 0, and the state of a change between
 * the two (src/server/redis_mode/layout.h). Without the setting, keys are sharded. Pure; any thread.
 *
 *   "keys.layout"   u8 phase | u8 flags: 1 primary, 2 at_startup, 4 failed | be64 generation |
 *                   be64 offset base | lslice refusal */
#ifndef GM_CLUSTER_TOPOLOGY_KEY_LAYOUT_H
#define GM_CLUSTER_TOPOLOGY_KEY_LAYOUT_H

#include "cluster/topology/topology.h"

enum { LAYOUT_REFUSAL_MAX = 400 };

/* The numbers are on disk. */
enum layout_phase { LAYOUT_STABLE, LAYOUT_COPYING, LAYOUT_CLEANING };

struct key_layout {
    enum layout_phase phase;
    bool primary;         /* the layout that has all keys; copies in the other one may be incomplete */
    bool at_startup;      /* the change is part of the startup, so nodes are not ready until it ends */
    bool failed;          /* the refusal stays until the wanted mode is withdrawn */
    uint64_t generation;  /* a random id of this phase and attempt */
    uint64_t offset_base; /* added to log offsets in CDC records, so that they increase across a change */
    char refusal[LAYOUT_REFUSAL_MAX]; /* why the wanted mode is not applied; empty: no reason is known */
};

bool key_layout_decode(struct slice value, struct key_layout *ret);
void key_layout_encode(const struct key_layout *l, struct buf *out);
struct key_layout topo_key_layout(const struct topology *v);
/* The command fails with ERR_MISMATCH if the layout has changed since `v`. */
void topo_cmd_key_layout(struct buf *out, const struct topology *v, const struct key_layout *l);

#endif
