/* Reassigns topic partitions that share their partition with other data (docs/internals/topic-moves.md).
 *
 * A topic partition changes its *home* only between two partitions with the same leader and ISR, so its log
 * stays in its directory on the same nodes. The source's leader drives these steps (src/server/topic_move):
 *
 *   REQUEST   stores the wanted replicas of topic partitions
 *   RESERVE   acquires an empty *transit partition* with the source's replicas
 *   SWITCH    moves them there. The transit partition is then reassigned as usual (reassignment.h)
 *   REPIN     replaces both steps if all that a pooled partition holds wants the same replicas
 *   SWITCH    moves them on to the pooled partition that has those replicas, if there is one
 *   RELEASE   otherwise makes the transit partition that pooled partition; frees it if it is empty
 *   WITHDRAW  deletes these requests unless they have changed; all requests if it names none
 *
 * A topic that cannot move takes its general partition with it, so the other topics leave first:
 *
 *   EVACUATE  stores the partition's reassignment, which the controller ignores until RELEASE
 *   KEEP      requests the partition's current replicas for topic partitions that have no request
 *
 *   moves.topics.request.<topic id>.<index>   u8 count | be32 nodes
 *   moves.topics.transit.<partition>          be32 source, or a TRANSIT_ constant
 *   moves.topics.point.<be64 id, be32 index>  be32 home in a standby's stored recovery point
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_TOPIC_MOVE_H
#define GM_CLUSTER_TOPOLOGY_TOPIC_MOVE_H

#include "cluster/topology/placement.h"

enum {
    TOPIC_MOVE_BYTES = 6,                        /* of an entry in topo_topic.moves */
    TOPIC_MOVE_ENTRIES_MAX = 1024,               /* in one command */
    TOPIC_MOVE_LISTS_MAX = TOPO_POOLED_MAX - 24, /* the rest is for transit partitions */
    TOPIC_MOVE_NAME_BYTES = 64,
};
#define TRANSIT_LOADED UINT32_MAX /* it has received its topic partitions */
#define TRANSIT_NONE (UINT32_MAX - 1)
#define TRANSIT_EVACUATING (UINT32_MAX - 2)

#define TOPIC_MOVE_PREFIX "moves.topics."
#define TOPIC_MOVE_REQUEST_PREFIX TOPIC_MOVE_PREFIX "request."
#define TOPIC_MOVE_POINT_PREFIX TOPIC_MOVE_PREFIX "point."

/* The numbers are on disk. */
enum topic_move_op {
    MOVE_REQUEST,
    MOVE_RESERVE,
    MOVE_SWITCH,
    MOVE_REPIN,
    MOVE_RELEASE,
    MOVE_WITHDRAW,
    MOVE_EVACUATE,
    MOVE_KEEP
};

struct topic_move_entry {
    uint64_t topic_id;
    uint32_t index;
    struct topo_replica_set replicas; /* empty: withdraws the request, or switches without one */
};

/* RELEASE names only a target, and only SWITCH names both. It fails with ERR_MISMATCH unless both records
 * have these versions, and otherwise always changes the target's. Its entries are sorted. EVACUATE has one
 * entry, for the replicas. */
struct topic_move_step {
    enum topic_move_op op;
    uint32_t source, source_version, target, target_version;
    const struct topic_move_entry *entries; /* borrowed */
    uint32_t count;
};
void topo_cmd_topic_move(struct buf *out, const struct topic_move_step *step);

/* The partition whose directory has the log. */
uint32_t topo_topic_first_home(const struct topo_topic *t, uint32_t index);
/* The first leader epoch of its home that has the log; 0 if it never moved. */
int32_t topo_topic_arrival_epoch(const struct topo_topic *t, uint32_t index);
/* A stream queue is where its topic's first partition is now. */
uint32_t topo_queue_home(const struct topology *v, const struct topo_queue *q);
/* Whether the topic partition exists and has another home than this one. */
bool topo_topic_is_elsewhere(const struct topology *v, uint64_t topic_id, uint32_t index, uint32_t partition);
/* False for topics that must stay with a key, a group coordinator or a node's leaders. */
bool topo_topic_is_movable(const struct topology *v, const struct topo_topic *t);
/* Whether every replica that can become the target's leader has all that the source has committed. */
bool topo_may_switch(const struct topo_partition *source, const struct topo_partition *target);

/* False on a standby, and until all replicas have truncated their logs after a promotion. */
bool topo_link_allows_moves(const struct topology *v);

bool topo_has_topic_moves(const struct topology *v);
struct topo_replica_set topo_move_request(const struct topology *v, uint64_t topic_id, uint32_t index);
void topo_each_move_request(const struct topology *v, void (*fn)(const struct topic_move_entry *e, void *arg),
                            void *arg);
uint32_t topo_transit_source(const struct topology *v, uint32_t partition); /* or a TRANSIT_ constant */
/* The replicas that were requested for a pooled partition; empty: none, or it is not pooled. */
struct topo_replica_set topo_pool_replicas(const struct topology *v, uint32_t partition);

/* ---- for the state machine ---- */
const char *topo_move_request_name(uint64_t topic_id, uint32_t index, char name[TOPIC_MOVE_NAME_BYTES]);
const char *topo_transit_name(uint32_t partition, char name[TOPIC_MOVE_NAME_BYTES]);

#endif
