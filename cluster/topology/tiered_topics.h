/* What the topology knows of a topic partition's records in the bucket. Its size does not depend on their
 * number: the objects link to each other (docs/internals/tiered-topics.md). Pure; any thread.
 *
 *     setting "tier." + 16 hex digits of the topic id + 8 of the index:
 *     be64 generation, lineage, sequence, last object, start, end, maximum timestamp, bytes
 *     u8 writer | u8 n | n x cluster id */
#ifndef GM_CLUSTER_TOPOLOGY_TIERED_TOPICS_H
#define GM_CLUSTER_TOPOLOGY_TIERED_TOPICS_H

#include "cluster/topology/topology.h"

#define TIER_SETTING_PREFIX "tier."

enum { TIER_OWNERS_MAX = 64 };

struct tier_state {
    uint64_t generation;  /* random; it names the directory. 0: the topic partition has no state */
    uint64_t lineage;     /* random; it changes when offsets may get other objects */
    uint64_t sequence;    /* of the next object */
    uint64_t last_object; /* its id; 0: none */
    int64_t start, end;   /* the offsets in the bucket */
    int64_t max_timestamp;
    uint64_t bytes;
    uint8_t writer; /* the owner that uploaded last */
    uint8_t owner_count;
    uint8_t owners[TIER_OWNERS_MAX][16]; /* the clusters whose directories have its objects */
};

/* False: there is none, and the generation is 0. */
bool topo_tier_state(const struct topology *v, uint64_t topic_id, uint32_t index, struct tier_state *ret);
bool topo_has_tier_states(const struct topology *v, uint64_t topic_id); /* 0: of any topic */
typedef void tier_state_fn(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *arg);
void topo_each_tier_state(const struct topology *v, tier_state_fn *fn, void *arg);
/* Replaces the state that `v` has, or deletes it if the generation is 0. ERR_MISMATCH: it has changed. */
void topo_cmd_tier_state(struct buf *out, const struct topology *v, uint64_t topic_id, uint32_t index,
                         const struct tier_state *next);

bool topo_topic_is_tiered(const struct topo_topic *t);
bool topo_topic_uploads(const struct topo_topic *t);
bool topo_topic_discards_remote(const struct topo_topic *t);

#endif
