/* The objects that hold a topic partition's remote records, found in a listing by following the links from the last
 * one. Pure; the owner provides locking. */
#ifndef GM_SERVER_TIERING_CATALOG_H
#define GM_SERVER_TIERING_CATALOG_H

#include "cluster/topology/tiered_topics.h"
#include "server/tiering/object.h"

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
    int64_t start;               /* the latest stored one that it has seen */
    uint64_t bytes;              /* of those */
    int self;                    /* this cluster's index among the owners; -1: none */
    struct tier_objects garbage; /* this cluster's objects that no state can refer to again */
};

/* The listing must have begun after the state was stored. It is reordered. */
void catalog_init(struct catalog *c, const struct tier_state *state, int self, struct tier_objects *listed);
void catalog_fini(struct catalog *c);
void catalog_append(struct catalog *c, const struct tier_object *o);
void catalog_trim(struct catalog *c, int64_t stored_start);
/* The first object that ends after the offset, or NULL. */
const struct tier_object *catalog_seek(const struct catalog *c, int64_t offset);
/* The end of the first range without objects in [from, to), or -1. */
int64_t catalog_gap_end(const struct catalog *c, int64_t from, int64_t to);
/* As remote_tier.expired_end; 0 if none has expired. */
int64_t catalog_expired_end(const struct catalog *c, int64_t before_ms, int64_t kept_bytes);

#endif
