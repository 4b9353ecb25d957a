/* Coordinator RPCs: the steps of a transaction or share group (share.h) that cross from one log to another.
 * Each runs on a partition's leader, local or remote, and completes when the data it wrote or read is
 * committed there. A duplicate or late RPC does not harm a transaction. Only RPC_START_SEEN, for
 * DeleteRecords, is sent to a follower.
 *
 *   kafka_rpcs_init -> _add ... -> _start -> done -> read the results -> _fini
 *
 * All on one worker. */
#ifndef GM_KAFKA_COORDINATOR_INTERNODE_RPC_TRANSPORT_H
#define GM_KAFKA_COORDINATOR_INTERNODE_RPC_TRANSPORT_H

#include "protocols/kafka/session.h"
#include "stream/txn_coordinator.h"

#define RPC_RETRY_FOR_MS 2000 /* how long a rejected RPC is retried */

/* These numbers are sent on the bus, except for the two local kinds. Each comment starts with the
 * receiver. */
enum rpc_kind {
    RPC_VERIFY,      /* coordinator: is the target in the transaction? Returns a voucher */
    RPC_ADD,         /* the same, after adding it (KIP-890, part 2) */
    RPC_MARK,        /* target's leader: write the marker */
    RPC_DECIDED,     /* local coordinator at the marker's epoch: await the decision's commit */
    RPC_COMPLETE,    /* the same: all markers are committed */
    RPC_SHARE_ENROL, /* group coordinator: register the target's topic before it gets state */
    RPC_SHARE_READ,  /* target's leader: read start offset and lag */
    RPC_SHARE_SET,   /* the same: restart at the offset */
    RPC_SHARE_ERASE, /* leader of partition `target.index`: erase the topic's state; id 0: all */
    RPC_START_SEEN,  /* in-sync `follower`: the target's log starts at or after the offset */
    /* The group's coordinator, if the group is empty. The offset is 1 for a share group. */
    RPC_GROUP_RESET, /* target.name lists offsets; a share group blocks joins instead */
    RPC_GROUP_UNBAR,
    RPC_GROUP_DELETE,
};

struct rpc_args {
    enum rpc_kind kind;
    struct slice id; /* the transactional id, or the share group's */
    struct txn_target target;
    struct stream_marker marker; /* RPC_VERIFY and RPC_ADD use only the producer */
    int64_t offset;
    uint32_t follower; /* a node's id */
    unsigned nth;      /* for the caller */
};

struct rpc_result {
    struct rpc_args order;
    int16_t code; /* if rpc_is_retriable, the outcome is unknown */
    int64_t voucher;
    int64_t offset, lag; /* -1: the share group has no state there */
};

struct kafka_rpcs {
    struct kafka_front *front; /* borrowed */
    struct worker *worker;
    void (*done)(struct kafka_rpcs *all);
    bool only_here;              /* never call other nodes */
    struct rpc_result **results; /* owned */
    unsigned count;
    /* private */
    unsigned left;
    struct list node; /* in the worker's list while RPCs are pending */
};

void kafka_rpcs_init(struct kafka_rpcs *all, struct kafka_front *f, struct worker *w,
                     void (*done)(struct kafka_rpcs *all));
void kafka_rpcs_add(struct kafka_rpcs *all, const struct rpc_args *order); /* copies it */
/* Returns true, without calling `done`, if all completed immediately. No partition lock may be held. */
bool kafka_rpcs_start(struct kafka_rpcs *all);
/* Cancels pending RPCs without calling `done`. More may be added afterwards. */
void kafka_rpcs_fini(struct kafka_rpcs *all);
bool rpc_is_retriable(int16_t code);
bool rpc_follower_is_in_sync(const struct kafka_front *f, const struct rpc_args *order);
void kafka_rpcs_serve(struct kafka_front *f); /* serves other nodes' RPCs; call before bus_start */

/* RPCs whose results the current request needs. They stay in s->asked until the request completes. */
struct kafka_asked {
    struct kafka_async async;
    struct kafka_rpcs before, rpcs;
    struct buf notes; /* state kept until the request reruns */
};
struct kafka_asked *kafka_asked(struct kafka_session *s); /* creates it if needed */
void kafka_ask_add(struct kafka_session *s, const struct rpc_args *order);
/* Delays the RPCs until this coordinator's writes for `id` are committed. If that fails, they end with
 * COORDINATOR_NOT_AVAILABLE. */
void kafka_ask_after_commit(struct kafka_session *s, const struct partition_guard *g, struct slice id);
int kafka_ask_start(struct kafka_session *s); /* 0 if complete; propagate KAFKA_RETRY */
void kafka_ask_drop(struct kafka_session *s);

/* ---- internode_rpc_handlers.c: the receiving side ---- */
uint32_t rpc_partition(const struct kafka_front *f, const struct rpc_args *order);
/* Opens the stream in the background without waiting; the RPC retries. */
void rpc_open_stream(struct kafka_front *f, const struct topo_topic *t, uint32_t index);
/* Fills in the result, which is valid once `commit` completes. With `open`, starts opening a closed
 * stream. */
void rpc_perform(struct kafka_front *f, struct rpc_result *r, bool open, struct log_commit *commit);
/* Inside the group's partition: group_reset.c. Returns its code. */
int16_t group_rpc_step(struct kafka_front *f, struct partition_guard *g, const struct rpc_args *order);

#endif
