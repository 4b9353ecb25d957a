/* What the topology knows of a topic partition's records in the bucket. Its size does not depend on their
 * number: the objects link to each other (docs/internals/tiered-topics.md). Pure; any thread.
 *
 *     setting "tier." + 16 hex digits of the topic id + 8 of the index:
 *     be64 generation, lineage, sequence, last object, start, end, maximum timestamp, bytes
 *     u8 writer | u8 n | n x cluster id | the topic's name in its directories, if that differs
 *
 * The states of a deleted topic stay until the bucket has its tombstone. So does its description:
 *
 *     setting "tier." + 16 hex digits of the topic id:
 *     lslice name | be32 partitions | be16 replication factor | lslice configs
 *
 *     TOPIC_ADOPT   lslice name | lslice (be32 index, lslice state)... | lslice fields of TOPIC_CREATE */
#ifndef GM_CLUSTER_TOPOLOGY_TIERED_TOPICS_H
#define GM_CLUSTER_TOPOLOGY_TIERED_TOPICS_H

#include "cluster/topology/topology.h"

#define TIER_SETTING_PREFIX "tier."
/* Names this cluster's claim in the bucket: cluster id | be64 token, previous token */
#define TIER_CLAIM_SETTING "cluster.tier_claim"

enum { TIER_OWNERS_MAX = 64, TIER_NAME_MAX = 200 /* some services limit each part of a key to 255 bytes */ };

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
    char name[TIER_NAME_MAX + 1];        /* in those directories; empty: the topic's */
};
void tier_state_encode(const struct tier_state *s, struct buf *out);
bool tier_state_decode(struct slice value, struct tier_state *ret);

/* False: there is none, and the generation is 0. */
bool topo_tier_state(const struct topology *v, uint64_t topic_id, uint32_t index, struct tier_state *ret);
bool topo_has_tier_states(const struct topology *v, uint64_t topic_id); /* 0: of any topic */
typedef void tier_state_fn(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *arg);
void topo_each_tier_state(const struct topology *v, tier_state_fn *fn, void *arg);
/* Replaces the state that `v` has, or deletes it if the generation is 0. ERR_MISMATCH: it has changed. */
void topo_cmd_tier_state(struct buf *out, const struct topology *v, uint64_t topic_id, uint32_t index,
                         const struct tier_state *next);

/* Only name, partitions, replication_factor and configs. They point into the input. */
void tier_topic_encode(const struct topo_topic *t, struct buf *out);
void tier_topic_read(struct reader *r, struct topo_topic *ret);
/* The same for a topic that was deleted while it had states. False: it was deleted below TIER_CLAIMS_LEVEL. */
bool topo_deleted_tiered_topic(const struct topology *v, uint64_t topic_id, struct topo_topic *ret);
void topo_each_deleted_tiered_topic(const struct topology *v, void (*fn)(uint64_t topic_id, void *arg),
                                    void *arg);
void topo_cmd_forget_tiered_topic(struct buf *out, uint64_t topic_id);
/* Creates a topic together with its states. */
void topo_cmd_topic_adopt(struct buf *out, const struct topo_topic *t, struct slice states);
/* The name of a state, or of a description if `index` is negative. */
enum { TIER_SETTING_BYTES = 32 };
struct slice tier_setting_name(uint64_t topic_id, int64_t index, char ret[TIER_SETTING_BYTES]);

bool topo_topic_is_tiered(const struct topo_topic *t);
bool topo_topic_uploads(const struct topo_topic *t);
bool topo_topic_discards_remote(const struct topo_topic *t);

#endif
