/* RPCs: the steps of a transaction or a share group (share.h) that lead from one log to
 * another. Each is done by the leader of a partition, this node or another, and is over when what
 * it wrote or saw is committed there. Doing one twice, or late, does no harm to a transaction.
 * Only DeleteRecords' RPC_START_SEEN goes to a follower.
 *
 *   kafka_rpcs_init -> _add ... -> _start -> done -> the results are read -> _fini
 *
 * All on one worker. */
#ifndef GM_KAFKA_COORDINATOR_RPC_H
#define GM_KAFKA_COORDINATOR_RPC_H

#include "protocols/kafka/session.h"
#include "stream/txn.h"

#define RPC_PATIENCE_MS 2000 /* for so long an RPC that was turned away is tried again */

/* They go over the bus by these numbers, but for the two of "this node". */
enum rpc_kind {
    RPC_VERIFY,      /* the coordinator: has the transaction this target? Gives a voucher. */
    RPC_ADD,         /* the same, after adding it (KIP-890, part 2) */
    RPC_MARK,        /* the target's leader: the marker */
    RPC_DECIDED,     /* this node, coordinator at the marker's epoch: its decision is committed */
    RPC_COMPLETE,    /* the same: all markers are */
    RPC_SHARE_ENROL, /* the group's coordinator: the target's topic is about to have state */
    RPC_SHARE_READ,  /* the target's leader: start offset and lag */
    RPC_SHARE_SET,   /* the same: it begins anew at the offset */
    RPC_SHARE_ERASE, /* the leader of our partition `target.index`: the topic; id 0: all */
    RPC_START_SEEN,  /* `follower`, while it is in sync: the target starts at the offset, or behind */
    /* The group's coordinator, if the group is empty. The offset is 1 for a share group. */
    RPC_GROUP_RESET, /* the target's name is a list of offsets; a share group is barred instead */
    RPC_GROUP_UNBAR,
    RPC_GROUP_DELETE,
};

struct rpc_order {
    enum rpc_kind kind;
    struct slice id; /* the transactional id, or the share group's */
    struct txn_target target;
    struct stream_marker marker; /* of the first two, the producer only */
    int64_t offset;
    uint32_t follower; /* a node's id */
    unsigned nth;      /* for the caller */
};

struct rpc_result {
    struct rpc_order order;
    int16_t code; /* with rpc_may_pass, the outcome is unknown */
    int64_t voucher;
    int64_t offset, lag; /* -1: the share group has no state there */
};

struct kafka_rpcs {
    struct kafka_front *front; /* borrowed */
    struct worker *worker;
    void (*done)(struct kafka_rpcs *all);
    bool only_here;              /* other nodes are not asked */
    struct rpc_result **results; /* owned */
    unsigned count;
    /* inside */
    unsigned left;
    struct list node; /* of its worker's, while some are left */
};

void kafka_rpcs_init(struct kafka_rpcs *all, struct kafka_front *f, struct worker *w,
                     void (*done)(struct kafka_rpcs *all));
void kafka_rpcs_add(struct kafka_rpcs *all, const struct rpc_order *order); /* copies it */
/* True: all are over already, and `done` is not called. No partition may be held. */
bool kafka_rpcs_start(struct kafka_rpcs *all);
/* Gives up those that are left, without `done`; more may be added then. */
void kafka_rpcs_fini(struct kafka_rpcs *all);
bool rpc_may_pass(int16_t code);
bool rpc_follower_is_in_sync(const struct kafka_front *f, const struct rpc_order *order);
void kafka_rpcs_serve(struct kafka_front *f); /* those of other nodes; before bus_start */

/* RPCs whose results the request being handled needs: they are in s->asked until it is over. */
struct kafka_asked {
    struct kafka_async async;
    struct kafka_rpcs before, rpcs;
    struct buf notes; /* what the request remembers until it runs again */
};
struct kafka_asked *kafka_asked(struct kafka_session *s); /* makes it if need be */
void kafka_ask_add(struct kafka_session *s, const struct rpc_order *order);
/* The RPCs begin only when what this coordinator of `id` has written is committed. If that fails,
 * they end with COORDINATOR_NOT_AVAILABLE. */
void kafka_ask_behind_commit(struct kafka_session *s, const struct partition_guard *g, struct slice id);
int kafka_ask_start(struct kafka_session *s); /* 0: they are over. KAFKA_RETRY: hand it up. */
void kafka_ask_drop(struct kafka_session *s);

/* ---- what an RPC does where it belongs: rpc_handlers.c ---------------------------------- */
uint32_t rpc_partition(const struct kafka_front *f, const struct rpc_order *order);
/* In the background; nobody waits for it: the RPC looks again. */
void rpc_open_stream(struct kafka_front *f, const struct topo_topic *t, uint32_t index);
/* Fills in the result, which holds once `commit` is done. `open`: a stream that is not open is to
 * be opened. */
void rpc_perform(struct kafka_front *f, struct rpc_result *r, bool open, struct log_commit *commit);
/* Inside the group's partition: group_reset.c. Returns its code. */
int16_t group_rpc_step(struct kafka_front *f, struct partition_guard *g, const struct rpc_order *order);

#endif
