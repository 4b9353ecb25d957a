/* Transactions in the Kafka front end. The coordinator (stream/txn.h) keeps nothing in memory but
 * the time at which a partition has to be looked at, so a successor needs no more than the log.
 * On a worker, unless said otherwise. */
#ifndef GM_KAFKA_COORDINATOR_TXN_H
#define GM_KAFKA_COORDINATOR_TXN_H

#include "protocols/kafka/coordinator/rpc.h"

/* ---- txn_requests.c ------------------------------------------------------------------------ */
int16_t kafka_txn_code(enum txn_error err);
bool kafka_has_transactions(const struct kafka_session *s); /* all nodes know them */
/* 0, or why a request with this transactional id is not served. */
int16_t kafka_txn_refusal(struct kafka_session *s, uint32_t operation, struct slice id);
int kafka_txn_init(struct kafka_session *s, struct kafka_request *rq); /* InitProducerId with one */

/* ---- producer_ids.c ------------------------------------------------------------------------ */
int64_t kafka_take_producer_id(void *front); /* -1: kafka_ask_producer_ids */
/* KAFKA_RETRY: hand it up. 0: that was tried, and failed. */
int kafka_ask_producer_ids(struct kafka_session *s);
int kafka_put_producer_id(struct kafka_session *s, const struct kafka_request *rq, int16_t code,
                          struct txn_producer p); /* the answer; KAFKA_DONE */

/* ---- txn_complete.c -------------------------------------------------------------------------- */
bool kafka_txn_load(const struct kafka_front *f, struct partition_guard *g, struct slice id, struct txn *ret);
/* It is open or decided: the tick will see to it. */
void kafka_txn_watch(struct kafka_front *f, struct partition_guard *g, const struct txn *t);

/* One attempt to take a decided transaction to its end; the tick makes others until one does. */
struct txn_ending {
    struct kafka_async async;           /* for a request that waits for it */
    void (*told)(struct txn_ending *e); /* it is over, and about to be freed; may be NULL */
    struct txn_producer producer;       /* as it goes on */
    bool decided;                       /* that is committed: the outcome is final */
    /* inside */
    struct kafka_rpcs step, markers;
    struct rpc_order order;
    struct list node;
};
struct txn_ending *kafka_ending_new(struct kafka_front *f, struct partition_guard *g, const struct txn *t);
/* When the partition has been left. True: it is over already, `told` is not called, and it is the
 * caller's to free. */
bool kafka_ending_start(struct txn_ending *e);
void kafka_ending_free(struct txn_ending *e); /* NULL is fine */

void kafka_txns_tick(struct kafka_front *f, struct worker *w); /* timeouts and endings; on worker 0 */
void kafka_txns_forget(struct kafka_front *f);                 /* idle ids; on a background thread */

#endif
