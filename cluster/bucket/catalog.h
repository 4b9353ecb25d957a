/* The objects that hold a topic partition's remote records, found by following the links from the last one. An
 * object of another branch never takes the place of a missing one. Pure; the owner provides locking. */
#ifndef GM_CLUSTER_BUCKET_CATALOG_H
#define GM_CLUSTER_BUCKET_CATALOG_H

#include "cluster/topology/tiered_topics.h"
#include "cluster/bucket/object.h"
#include "stream/remote.h"

struct tier_objects {
    struct tier_object *items; /* owned; counted in the topics' memory */
    size_t count, cap;
};
void tier_objects_add(struct tier_objects *all, const struct tier_object *o);
void tier_objects_fini(struct tier_objects *all);

struct catalog {
    uint64_t lineage, sequence; /* of the state that it describes */
    struct tier_objects live;   /* by offset, from `first` on; missing objects leave gaps */
    size_t first;
    int64_t start;  /* the latest stored one that it has seen */
    uint64_t bytes; /* of those */
};

/* `known` has the listed and the missing objects, and is reordered. The listing must have begun after the state
 * was stored. */
void catalog_init(struct catalog *c, const struct tier_state *state, struct tier_objects *known);
/* For a topic that continues the objects of another, possibly in the same directory. The high half of the sequence
 * tells their later objects apart. */
void catalog_start_branch(struct tier_state *state);
/* Extends an outdated state with the objects that its writer has uploaded since, up to an offset or INT64_MAX.
 * False: they do not reach that offset, or there are none. */
bool catalog_extend_state(struct tier_state *state, struct tier_objects *listed, int64_t end);
void catalog_fini(struct catalog *c);
void catalog_append(struct catalog *c, const struct tier_object *o);
void catalog_trim(struct catalog *c, int64_t stored_start);
/* The first object that ends after the offset, or NULL. */
const struct tier_object *catalog_seek(const struct catalog *c, int64_t offset);
/* The end of the first range without objects in [from, to), or -1. */
int64_t catalog_gap_end(const struct catalog *c, int64_t from, int64_t to);
/* As remote_tier.expired_end; 0 if none has expired. */
int64_t catalog_expired_end(const struct catalog *c, const struct remote_expiry *e);

#endif
