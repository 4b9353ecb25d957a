/* Placement of topic partitions and queues (docs/kafka/placement.md).
 *
 * The state machine chooses the partition when it creates the object, and stores it (but see topic_move.h).
 * Replicas and leadership belong to partitions, so a topic that needs its own replica lists gets partitions
 * without Redis slots. Those are reused after the topic is deleted.
 *
 * A command may end with a request:
 *
 *   TOPIC_CREATE, TOPIC_PARTITIONS   u8 factor | be32 dedicated_max | lslice lists
 *   QUEUE_DECLARE, STREAM_DECLARE    u8 locator | be32 the client's node
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_PLACEMENT_H
#define GM_CLUSTER_TOPOLOGY_PLACEMENT_H

#include "cluster/topology/topology.h"

enum {
    TOPO_FACTOR_MAX = TOPO_REPLICAS_MAX - 1, /* a reassignment needs room for one more */
    TOPO_POOLED_MAX = 1024,
};

/* The numbers of both enums are on disk. */
enum topo_partition_use {
    TOPO_USE_GENERAL,   /* keys, queues, groups, and topics with the cluster's replication factor */
    TOPO_USE_DEDICATED, /* one topic partition */
    TOPO_USE_POOLED,    /* topic partitions that requested the same factor, or the same replica list */
    TOPO_USE_FREE,      /* nothing; awaits reuse */
};
enum topo_locator {
    TOPO_LOCATOR_HASH,
    TOPO_LOCATOR_BALANCED,
    TOPO_LOCATOR_CLIENT_LOCAL
}; /* as in options.def */

/* All zero: general partitions. */
struct topo_placement {
    uint8_t factor;         /* 0: the cluster's */
    uint32_t dedicated_max; /* the new partitions are dedicated if the cluster then has at most this many */
    struct slice lists;     /* a manual assignment: `factor` be32 nodes for each new topic partition */
};

/* Both append a request to the command in `out`. A topic command can then fail
 * with ERR_LIMIT (too many partitions), ERR_AGAIN (no usable node yet) or ERR_INVALID (a bad list). */
void topo_cmd_add_placement(struct buf *out, const struct topo_placement *p);
void topo_cmd_add_locator(struct buf *out, enum topo_locator locator, uint32_t node);

const char *topo_partition_use_name(const struct topo_partition *p);
/* The replication factor of the topic's first partition; 0 if it is the cluster's. */
unsigned topo_topic_own_factor(const struct topology *v, const struct topo_topic *t);
/* The highest replication factor that a topic has of its own; 0 if none has one. */
unsigned topo_highest_own_factor(const struct topology *v);

#endif
