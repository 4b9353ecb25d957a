/* Transactions in the Kafka front end. The coordinator (stream/txn_coordinator.h) keeps only each partition's next
 * deadline in memory, so its successor needs only the log. On a worker unless noted otherwise. */
#ifndef GM_KAFKA_COORDINATOR_TXN_H
#define GM_KAFKA_COORDINATOR_TXN_H

#include "protocols/kafka/coordinator/internode_rpc_transport.h"

/* ---- txn_requests.c ------------------------------------------------------------------------ */
int16_t kafka_txn_code(enum txn_error err);
/* 0, or why a request with this transactional id is not served. */
int16_t kafka_txn_refusal(struct kafka_session *s, uint32_t operation, struct slice id);
int kafka_txn_init(struct kafka_session *s,
                   struct kafka_request *rq); /* InitProducerId with a transactional id */

/* ---- producer_ids.c ------------------------------------------------------------------------ */
int64_t kafka_take_producer_id(void *front); /* on -1, call kafka_ask_producer_ids */
/* Returns KAFKA_RETRY, which the caller must propagate, or 0 if an earlier attempt failed. */
int kafka_ask_producer_ids(struct kafka_session *s);
int kafka_put_producer_id(struct kafka_session *s, const struct kafka_request *rq, int16_t code,
                          struct txn_producer p); /* writes the response; KAFKA_DONE */

/* ---- txn_complete.c -------------------------------------------------------------------------- */
bool kafka_txn_load(const struct kafka_front *f, struct partition_guard *g, struct slice id, struct txn *ret);
/* Schedules an open or decided transaction for the periodic tick. */
void kafka_txn_watch(struct kafka_front *f, struct partition_guard *g, const struct txn *t);

/* One attempt to complete a decided transaction. The tick retries until one succeeds. */
struct txn_ending {
    struct kafka_async async;           /* for a request that waits for it */
    void (*done)(struct txn_ending *e); /* called just before it is freed; may be NULL */
    struct txn_producer producer;       /* id and epoch to continue with */
    bool decided;                       /* the decision is committed and final */
    /* private */
    struct kafka_rpcs step, markers;
    struct rpc_args order;
    struct list node;
};
struct txn_ending *kafka_ending_new(struct kafka_front *f, struct partition_guard *g, const struct txn *t);
/* Call after unlocking the partition. Returns true if it completed immediately; `done` is then not called,
 * and the caller frees it. */
bool kafka_ending_start(struct txn_ending *e);
void kafka_ending_free(struct txn_ending *e); /* NULL is fine */

void kafka_txns_tick(struct kafka_front *f, struct worker *w); /* timeouts and completions; on worker 0 */
void kafka_txns_forget(struct kafka_front *f);                 /* idle ids; on a background thread */

#endif
