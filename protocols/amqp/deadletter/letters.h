/* Dead letters and delayed messages on their way from queue to queue (queue/dead_letters.h has the steps).
 * The server's relays call these functions to route the messages and to append them to their targets.
 *
 * An x-delayed-message exchange keeps what is to wait in a hidden queue. There it expires, and goes on as a
 * letter without a death. */
#ifndef GM_AMQP_DEADLETTER_LETTERS_H
#define GM_AMQP_DEADLETTER_LETTERS_H

#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/session.h"

/* ---- letter_route.c; under the partition's lock ---- */

/* As queue_route_dead, but for `route`; ERR_NOT_FOUND: the queue was deleted, and has not had its last call. */
int amqp_letters_route(const struct amqp_front *f, struct worker *w, struct queue *q,
                       struct queue_routing *r);
/* Whether the letters of this queue need not wait for a target that is full. */
bool amqp_letters_may_drop(const struct amqp_front *f, uint64_t source);

/* ---- letter_receive.c ---- */

/* A request is u64 target | u64 source | u8 may drop | letters; its answer, u64 queue_receipt.end. */
#define AMQP_MESSAGE_BATCH_HEAD 17
void amqp_message_batch_begin(struct buf *out, uint64_t target, uint64_t source, bool may_drop);
/* Enters without waiting: ERR_BUSY and ERR_AGAIN soon pass. */
int amqp_letters_enter(const struct amqp_front *f, uint32_t partition, bool exclusive,
                       struct partition_guard *g);
/* On any worker of the target's node. 0: *ret_end holds once `commit` is done, which is to be armed. */
int amqp_message_batch_take(const struct amqp_front *f, struct worker *w, struct slice request,
                            struct log_commit *commit, int64_t *ret_end);

/* Requests of other nodes; the data worker's. */
struct amqp_arrivals {
    struct amqp_front *front;
    struct list waiting; /* answers, for their commits */
    bool stopped;
};
void amqp_arrivals_init(struct amqp_arrivals *a, struct amqp_front *f); /* before bus_start */
void amqp_arrivals_stop(struct amqp_arrivals *a);

#endif
