/* Three nodes that run splits and mode changes, and that are as slow as they may be.
 *
 * Logs, partitions, replication and the topology are real (tests/unit/replicate/sim.h). But a request of the
 * coordinator sees no commit, fsync, applied record or new topology until it has been told to wait for it.
 * A step that the coordinator does not wait for therefore never happens, whatever the machine's speed.
 *
 * Node 1 coordinates. The coordinator, the request handlers and the hooks all run on the test's thread. */
#ifndef GM_TESTS_UNIT_SERVER_SLOW_CLUSTER_H
#define GM_TESTS_UNIT_SERVER_SLOW_CLUSTER_H

#include "server/common/context.h"
#include "tests/unit/replicate/sim.h"

enum { NODES = 3, PARTITIONS = 2 };

/* The offsets that a replica has reached in its main log, as requests see them. */
struct progress {
    int64_t committed, fsynced, applied;
};

struct slow_cluster {
    struct sim sim;
    struct server servers[NODES + 1]; /* by node id */
    struct progress progress[NODES + 1][PARTITIONS];
    uint64_t proposed_index;                /* of the view after the last proposal */
    unsigned outbox_checks_left;            /* the outboxes are empty after so many checks */
    uint32_t truncations;                   /* added to those of every partition */
    uint64_t uncommitted_bytes[PARTITIONS]; /* see slow_cluster_note_write */

    /* Hooks; each may be NULL. */
    void (*before_request)(struct reader request);
    void (*after_proposal)(void);
    void (*before_pause)(void);
    void (*before_sink_marks)(void);
};

extern struct slow_cluster cluster; /* each test is a process of its own */

/* Node i + 1 leads partition i. */
void slow_cluster_begin(uint32_t partitions);
void slow_cluster_end(void);
/* Whether the node lacks the last proposal. A change of the ISR can bring it the latest view at any time. */
bool slow_cluster_has_old_view(uint32_t node);
/* Applies a command, which all nodes see at once. Frees it. */
void slow_cluster_apply(struct buf *command);

/* Writes the keys with these numbers on their leaders. */
void slow_cluster_set_keys(unsigned first, unsigned count, size_t value_bytes);
uint64_t slow_cluster_key_count(uint32_t partition);
void slow_cluster_fill_outboxes(void);
/* Fails the test if too much was sent to the partition since its last commit. */
void slow_cluster_note_write(uint32_t partition, size_t bytes);

/* Whether the leader's whole main log has this state, on all replicas. */
bool is_committed(uint32_t partition);
bool is_fsynced(uint32_t partition);
bool is_applied(uint32_t partition);

#endif
