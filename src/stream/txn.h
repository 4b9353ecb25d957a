/* The coordinator of transactions (KIP-98, KIP-360, KIP-890): a state machine whose whole state is
 * in the internal database of the partition that a transactional id hashes to.
 *
 *   Empty, CompleteCommit, CompleteAbort --add--> Ongoing
 *   Ongoing --end, timeout, a new instance--> PrepareCommit, PrepareAbort      the decision
 *   PrepareCommit, PrepareAbort --every target has its marker--> CompleteCommit, CompleteAbort
 *
 * A hash "txn:<id>" has the fields
 *
 *   m                                   u8 version 1 | u8 state | u8 renews | be32 timeout | be64 started,
 *                                       decided, used | 3 x (be64 producer id, be16 epoch): now, last, marked |
 *                                       be32 era
 *   t be64 topic id, be32 index, topic  a topic partition of the transaction; no value
 *   g group                             a group whose offsets it commits
 *
 * and the hash "txns" names those that are not complete: id -> be64 time of the timeout, 0 once
 * decided. The hash "txn-era" has "e" -> be32 leader epoch at which writes may last have been lost.
 * Under the partition's lock; ctx->db is KV_DB_INTERNAL, and its time is the only one. */
#ifndef GM_STREAM_TXN_H
#define GM_STREAM_TXN_H

#include "base/features.h"
#include "kv/kv.h"

/* The numbers are on disk. */
enum txn_state {
    TXN_EMPTY,
    TXN_ONGOING,
    TXN_PREPARE_COMMIT,
    TXN_PREPARE_ABORT,
    TXN_COMPLETE_COMMIT,
    TXN_COMPLETE_ABORT,
};
const char *txn_state_name(enum txn_state state); /* as DescribeTransactions says */

enum txn_error {
    TXN_OK,
    TXN_ERR_UNKNOWN_PRODUCER, /* the transactional id has another producer id, or none */
    TXN_ERR_FENCED,
    TXN_ERR_BUSY, /* the last transaction is decided and not complete */
    TXN_ERR_STATE,
    TXN_ERR_NO_ID, /* a new producer id is needed and none was to be had; nothing has changed */
};

struct txn_producer {
    int64_t id; /* -1: none */
    int16_t epoch;
};

struct txn {
    struct slice id; /* borrowed */
    enum txn_state state;
    bool renews;                  /* every transaction has an epoch of its own (KIP-890, part 2) */
    struct txn_producer producer; /* id -1: the transactional id is not known */
    struct txn_producer last;     /* what it was, when its holder may not have heard of the change */
    struct txn_producer marked;   /* of the markers */
    int32_t timeout_ms;
    int64_t started_ms; /* -1: no transaction so far */
    int64_t decided_ms; /* of the last decision, each later than the one before; 0: none */
    int64_t used_ms;
    int32_t era;  /* in which it got its producer id */
    bool doubted; /* that era is over */
};

struct txn_target {
    struct slice name; /* of the topic or group */
    uint64_t topic_id; /* 0: a group */
    uint32_t index;
};

struct txn_ids {
    int64_t (*take)(void *arg); /* a producer id that was never used; -1: none now */
    void *arg;
};

/* Acknowledged writes from before this leader epoch may be lost. A producer would not notice, and would
 * commit what is left of its transaction. So all of them are fenced from now on. The next instance gets
 * another producer id, since nobody knows any more which epochs were given out. */
void txn_begin_era(struct kv_ctx *c, int32_t epoch);

/* False: not known, or idle for longer than that; *ret is valid then too. */
bool txn_load(struct kv_ctx *c, struct slice id, int64_t max_idle_ms, struct txn *ret);
static inline bool txn_is_decided(const struct txn *t)
{
    return t->state == TXN_PREPARE_COMMIT || t->state == TXN_PREPARE_ABORT;
}

/* InitProducerId; `held` is what the asking producer had, if anything. An open transaction is
 * aborted: TXN_ERR_BUSY, ask again when that is complete. */
enum txn_error txn_init(struct kv_ctx *c, struct txn *t, struct txn_producer held, int32_t timeout_ms,
                        const struct txn_ids *ids);
/* Opens a transaction unless one is open; then txn_add for each target. */
enum txn_error txn_begin(struct kv_ctx *c, struct txn *t, struct txn_producer by, bool renews);
void txn_add(struct kv_ctx *c, const struct txn *t, const struct txn_target *target);
/* Whether this producer's transaction is open and has the target. */
enum txn_error txn_verify(struct kv_ctx *c, const struct txn *t, struct txn_producer by,
                          const struct txn_target *target);
/* EndTxn, or its repeat. With `renews` the producer goes on as t->producer. */
enum txn_error txn_end(struct kv_ctx *c, struct txn *t, struct txn_producer by, bool commit, bool renews,
                       const struct txn_ids *ids);
/* Aborts an open one, and fences its producer. */
void txn_time_out(struct kv_ctx *c, struct txn *t);
/* The markers of the decision of that time are committed. Does nothing when that is known. */
void txn_complete(struct kv_ctx *c, struct txn *t, int64_t decided_ms);

/* These two call in no order, and `fn` must not change the store. */
void txn_each_target(struct kv_ctx *c, const struct txn *t,
                     void (*fn)(const struct txn_target *target, void *arg), void *arg);
void txn_each_incomplete(struct kv_ctx *c, void (*fn)(struct slice id, int64_t due_ms, void *arg), void *arg);
/* A part of all ids, as kv_scan: each is put into `ids` as an lslice. */
uint64_t txn_scan(struct kv_ctx *c, uint64_t cursor, struct buf *ids);
/* Erases those of a part of all ids that are idle for longer than that, as kv_scan. */
uint64_t txn_forget(struct kv_ctx *c, uint64_t cursor, int64_t max_idle_ms);

#endif
