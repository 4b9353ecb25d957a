/* Streams groups (KIP-1071): consumer protocol groups (group_consumer_heartbeat.h) that assign tasks.
 *
 * Subtopology n is the group's "topic" with id n, and its tasks are that topic's partitions. A member's
 * active tasks are its assigned partitions, so no two members have the same one. Standby tasks are reconciled
 * in the same way. The members of one process share a state directory, so they never hold a task twice, in
 * whatever role.
 *
 * The front end interprets the application's topology. For threading and time, see group.h. */
#ifndef GM_STREAM_GROUP_STREAMS_H
#define GM_STREAM_GROUP_STREAMS_H

#include "stream/group_consumer_heartbeat.h"

enum { STREAMS_MEMBERS_MAX = 1024, STREAMS_TASKS_MAX = 16384, STREAMS_STANDBY_MAX = 2 };

struct streams_group {
    struct buf topology;   /* opaque; it changes only while the group is empty */
    bool topology_changed; /* it must be stored */
    bool shutdown;         /* a member asked all members to stop */
    uint32_t standby_replicas;
    /* For subtopology n, key n is tp_key(n, 2 * tasks + stateful). Empty while no tasks can be assigned. */
    struct tp_set task_counts;
    uint64_t delayed_until_ms; /* the end of the initial rebalance delay; not stored */
};

struct streams_member {
    struct buf process_id;
    struct buf endpoint, tags; /* opaque; empty: none */
    struct tp_set standby_target, standby, standby_revoking;
    /* The last epoch in which it had an active task that it no longer has. Commits with a later epoch are
     * valid, so that an unrelated rebalance does not abort its transaction. */
    int32_t revocation_epoch;
};

struct streams_subtopology {
    struct slice id;
    uint32_t tasks;
    bool stateful;
};

/* All borrowed. A field that is NULL, or has data NULL, is unchanged. */
struct streams_heartbeat {
    struct slice topology;                           /* the group's, unless the group is empty */
    const struct streams_subtopology *subtopologies; /* of that topology */
    uint32_t subtopology_count;
    bool ready; /* all its topics exist and are correctly partitioned */
    struct slice process_id, endpoint, tags;
    const struct tp_set *owned_standby;
    bool shutdown;
    uint32_t standby_replicas, initial_delay_ms;
};

#endif
