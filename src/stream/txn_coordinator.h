/* The transaction coordinator's state machine (KIP-98, KIP-360, KIP-890). All its state is in the internal
 * database of the partition that the transactional id hashes to.
 *
 *   Empty, CompleteCommit, CompleteAbort --add--> Ongoing
 *   Ongoing --end, timeout, a new instance--> PrepareCommit, PrepareAbort      the decision
 *   PrepareCommit, PrepareAbort --every target has its marker--> CompleteCommit, CompleteAbort
 *
 * The hash "txn:<id>" has these fields:
 *
 *   m                                   u8 version 1 | u8 state | u8 renews | be32 timeout |
 *                                       be64 started, decided, used | 3 x (be64 producer id,
 *                                       be16 epoch): current, last, marked | be32 era
 *   t be64 topic id, be32 index, topic  a topic partition of the transaction; no value
 *   g group                             a group whose offsets it commits
 *
 * The hash "txns" lists incomplete transactions: id -> be64 deadline, 0 once decided. The hash "txn-era"
 * holds the *era*: "e" -> be32 the last leader epoch at which writes may have been lost. Call under the
 * partition lock, with ctx->db set to KV_DB_INTERNAL. The context's time is the only clock. */
#ifndef GM_STREAM_TXN_COORDINATOR_H
#define GM_STREAM_TXN_COORDINATOR_H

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
const char *txn_state_name(enum txn_state state); /* as in DescribeTransactions */

enum txn_error {
    TXN_OK,
    TXN_ERR_UNKNOWN_PRODUCER, /* the transactional id has another producer id, or none */
    TXN_ERR_FENCED,
    TXN_ERR_BUSY, /* the last transaction is decided and not complete */
    TXN_ERR_STATE,
    TXN_ERR_NO_ID, /* no new producer id is available; nothing changed */
};

struct txn_producer {
    int64_t id; /* -1: none */
    int16_t epoch;
};

struct txn {
    struct slice id; /* borrowed */
    enum txn_state state;
    bool renews;                  /* the epoch is bumped per transaction (KIP-890, part 2) */
    struct txn_producer producer; /* id -1: the transactional id is not known */
    struct txn_producer last;     /* the previous one, if the client may have missed the bump */
    struct txn_producer marked;   /* written in the markers */
    int32_t timeout_ms;
    int64_t started_ms; /* -1: no transaction so far */
    int64_t decided_ms; /* time of the last decision, strictly increasing; 0: none */
    int64_t used_ms;
    int32_t era;    /* in which it got its producer id */
    bool stale_era; /* that era is over */
};

struct txn_target {
    struct slice name; /* of the topic or group */
    uint64_t topic_id; /* 0: a group */
    uint32_t index;
};

struct txn_ids {
    int64_t (*take)(void *arg); /* returns an unused producer id, or -1 */
    void *arg;
};

/* Call if acknowledged writes before this leader epoch may be lost. A producer would not notice and would
 * commit a partial transaction, so all existing producers are fenced. The next instance gets a new producer
 * id, because the issued epochs are no longer known. */
void txn_begin_era(struct kv_ctx *c, int32_t epoch);

/* Returns false if the id is unknown or idle for more than max_idle_ms. *ret is valid in any case. */
bool txn_load(struct kv_ctx *c, struct slice id, int64_t max_idle_ms, struct txn *ret);
static inline bool txn_is_decided(const struct txn *t)
{
    return t->state == TXN_PREPARE_COMMIT || t->state == TXN_PREPARE_ABORT;
}

/* InitProducerId. `held` is the requester's current id and epoch, if any. Aborts an open transaction and
 * returns TXN_ERR_BUSY; retry when the abort is complete. */
enum txn_error txn_init(struct kv_ctx *c, struct txn *t, struct txn_producer held, int32_t timeout_ms,
                        const struct txn_ids *ids);
/* Opens a transaction unless one is open; then txn_add for each target. */
enum txn_error txn_begin(struct kv_ctx *c, struct txn *t, struct txn_producer by, bool renews);
void txn_add(struct kv_ctx *c, const struct txn *t, const struct txn_target *target);
/* Whether this producer's transaction is open and has the target. */
enum txn_error txn_verify(struct kv_ctx *c, const struct txn *t, struct txn_producer by,
                          const struct txn_target *target);
/* EndTxn, or its retry. With `renews`, the producer continues as t->producer. */
enum txn_error txn_end(struct kv_ctx *c, struct txn *t, struct txn_producer by, bool commit, bool renews,
                       const struct txn_ids *ids);
/* Aborts an open transaction and fences its producer. */
void txn_time_out(struct kv_ctx *c, struct txn *t);
/* Call when the markers of the decision at decided_ms are committed. Idempotent. */
void txn_complete(struct kv_ctx *c, struct txn *t, int64_t decided_ms);

/* Both iterate in no particular order; `fn` must not change the store. */
void txn_each_target(struct kv_ctx *c, const struct txn *t,
                     void (*fn)(const struct txn_target *target, void *arg), void *arg);
void txn_each_incomplete(struct kv_ctx *c, void (*fn)(struct slice id, int64_t due_ms, void *arg), void *arg);
/* Incremental scan, like kv_scan. Appends each transactional id to `ids` as an lslice. */
uint64_t txn_scan(struct kv_ctx *c, uint64_t cursor, struct buf *ids);
/* Incremental scan, like kv_scan. Erases ids that are idle for more than max_idle_ms. */
uint64_t txn_expire_ids(struct kv_ctx *c, uint64_t cursor, int64_t max_idle_ms);

#endif
