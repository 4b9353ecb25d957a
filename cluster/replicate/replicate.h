/* Replication: followers fetch the logs of the partitions they hold from each partition's leader (R6 to R25, rules 1 to 3, 12 to 14).
 *
 * Partitions are divided among shards (shards.c). Each shard has a follower side and a leader side, both on its data worker (a *replication thread* of rule 25); applying to memory and rebuilding runs on background threads.
 *
 *   follower   one FETCH at a time and pair of shards, long-polled: positions (end, last epoch, durable end) of the logs that changed since the last one. Answers carry batches as the leader has them, the leader's high
 *              watermark and start, or that the logs diverge (R10, R11), or that the follower must install a snapshot (rule 3).
 *   leader     keeps a session a follower (KIP-227 in spirit): logs with news stand in its ready list, put there by the log's watch when something was appended. What a follower asks for tells its end; the high
 *              watermark is computed from ends, the maximal in-sync set and rule 12, and published with log_set_hw, which wakes the commits that waited.
 *   in-sync    shrinking after cluster.replica_lag_max, scanned every 250 ms; expanding when a follower has reached HW in every log of the partition (rule 1). A proposal to the controller (INSYNC), one at a time a partition.
 *
 * Roles follow the topology: replication_topology_changed compares each partition's record with the role it plays here and steps it (partition_set_role): none -> follower -> opening -> leader -> follower ... */
#ifndef GM_CLUSTER_REPLICATE_H
#define GM_CLUSTER_REPLICATE_H

#include "cluster/bus/bus.h"
#include "cluster/topology/topology.h"
#include "partition/partition.h"
#include "stream/stream.h"

struct replication;

struct replication_options {
    struct workers *workers;
    const char *data_dir; /* borrowed */
    struct bus *bus;
    struct topology_store *topology;
    struct partitions *partitions;
    struct stream_table *streams;
    struct log_store *logs;
    struct tls *link_tls; /* borrowed; NULL: this node cannot fetch from another cluster */
    uint32_t replica_lag_max_ms;
    uint32_t lease_ms; /* cluster.lease; 0: 1000 */
    uint32_t late_ms; /* how long a commit waits for the slowest ISR member before it needs an fsync; 0: 5 */
    uint32_t min_insync; /* cluster.min_insync */
    uint64_t machine; /* equal on nodes that lose power together; 0: unknown */
    uint64_t queue_segment_bytes; /* of queues' logs here; 0: QUEUE_SEGMENT_BYTES */
    /* This node leads a partition (also again: in its next epoch, or after a handover that was given up), stopped leading it, or holds it no more;
     * after the fact, on any thread, may only post: fronts free blocked clients, re-attach gateways. */
    void (*role_changed)(void *arg, uint32_t partition, bool leader);
    void *arg;
    void (*mark_synced)(const struct topology *v, bool *synced); /* as in struct plan_input; may be NULL */
};
int replication_new(const struct replication_options *options, struct replication **ret);
void replication_start(struct replication *r);
void replication_set_timing(struct replication *r, uint32_t lease_ms, uint32_t replica_lag_max_ms); /* any thread, one at a time */
/* A copy that has left its partition is deleted after so long; 0, as at first: never. Any thread. */
void replication_set_discard_after(struct replication *r, uint64_t ms);
/* Before a planned stop, while workers and bus run; not on a worker: hands every partition led here over to another in-sync member, or to an active one that gets in sync meanwhile, and waits until that is done or given up.
 * From then on nothing that is led here serves clients, and it waits until the followers have what was answered. */
void replication_leave(struct replication *r, uint32_t timeout_ms);
void replication_stop(struct replication *r);
void replication_free(struct replication *r);

/* On the control worker, after a new version of the topology was published. */
void replication_topology_changed(struct replication *r);
/* rule 21. On the control worker; answered through the topology. */
void replication_hand_over(struct replication *r, uint32_t partition, uint32_t to_node);
uint32_t replication_age_ms(const struct replication *r); /* since the last pass of the slowest shard, any thread */

/* ---- WAIT and WAITAOF ----------------------------------------------------------------------------------------------- */
/* How many in-sync followers have this log up to `end` (durably: synced there), 0 until the high watermark covers it (rule 13). Any worker. */
uint32_t replication_acked(struct replication *r, struct partition *p, int64_t end, bool durable);
/* How much of the main log the whole ISR had when this node last handed the partition over. Any worker. */
int64_t replication_left_on_isr(struct replication *r, const struct partition *p);
/* Whether the main log up to `end`, or with `topics` any topic, was partly in the memory of only one machine when this
 * node's last leadership ended. */
bool replication_left_unsynced(struct replication *r, const struct partition *p, int64_t end, bool topics);
struct replication_copies {
    bool local;         /* on this node's disk */
    uint32_t followers; /* in sync */
};
/* The records below `end` of a topic's first partition. */
struct replication_goal {
    uint64_t topic_id;
    uint8_t topic_uuid[16];
    int64_t end;
};
/* Calls `changed` by mail on `worker` whenever positions of followers of this partition moved, until it is taken away: WAIT looks again then. */
struct replication_waiter {
    struct mail mail; /* private */
    struct list node; /* private */
    struct worker *worker;
    void (*changed)(struct replication_waiter *w);
    bool posted; /* private, atomic: a mail is under way; the memory stays until it arrived */
    uint32_t partition; /* private */
    const struct replication_goal *goals; /* borrowed and unchanged until replication_unwait */
    uint32_t goal_count;
    bool durable; /* followers count when they have synced the goals */
    bool counted; /* private, as `copies`; zero at first */
    struct replication_copies copies;
};
void replication_wait(struct replication *r, struct partition *p, struct replication_waiter *w);
void replication_unwait(struct replication *r, struct replication_waiter *w);
/* Who has the waiter's goals; nobody until they are committed. False: not counted yet, which only a leader does. */
bool replication_topic_copies(struct replication *r, const struct replication_waiter *w, struct replication_copies *ret);

/* ---- for people; any thread ---- */
struct replica_info {
    uint32_t node_id;
    int64_t end;          /* of the main log, as last heard; -1 unknown */
    uint64_t lag_records; /* over all logs of the partition */
    uint64_t lag_ms;      /* since it was last caught up */
};
/* Of a partition led here; returns how many. */
unsigned replication_replicas(struct replication *r, uint32_t partition, struct replica_info *ret, unsigned max);
struct replication_totals {
    uint32_t led, followed;    /* partitions */
    uint32_t below_min_insync; /* of those led */
    uint32_t out_of_sync;      /* followers of partitions led */
    uint32_t damaged;          /* copies here that are damaged and not repaired yet */
    uint64_t lag_records_max, lag_ms_max;
};
void replication_totals(struct replication *r, struct replication_totals *ret);

#endif
