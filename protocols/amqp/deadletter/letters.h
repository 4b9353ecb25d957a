/* Dead letters and delayed messages on their way from queue to queue (queue/dead_letters.h has the steps).
 * The server's relays call these functions to route the messages and to append them to their targets.
 *
 * An x-delayed-message exchange keeps what is to wait in a hidden queue. There it expires, and goes on as a
 * letter without a death. */
#ifndef GM_AMQP_DEADLETTER_LETTERS_H
#define GM_AMQP_DEADLETTER_LETTERS_H

#include "cluster/bus/shards.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/session.h"

/* ---- letter_route.c; under the partition's lock ---- */

/* Calls queue_route_dead and supplies `route`. ERR_NOT_FOUND: the queue was deleted, and its final pass has
 * not started. */
int amqp_letters_route(const struct amqp_front *f, struct worker *w, struct queue *q,
                       struct queue_routing *r);
/* What a full target is to do with this queue's dead letters. Those of a deleted queue cannot wait. */
enum queue_when_full amqp_letters_when_full(const struct amqp_front *f, const struct queue *source);
/* Whether the source must route this backlog again, because it is unrouted or its target was deleted. */
bool amqp_letters_need_rerouting(const struct amqp_front *f, uint64_t source, uint64_t target);

/* ---- append_to_target.c ---- */

/* A request is u64 target | u64 source | u8 when full | letters; its answer, u64 queue_receipt.end. */
#define AMQP_MESSAGE_BATCH_HEAD 17
void amqp_message_batch_begin(struct buf *out, uint64_t target, uint64_t source,
                              enum queue_when_full when_full);
/* Locks the partition without waiting. ERR_BUSY and ERR_AGAIN are transient. */
int amqp_letters_enter(const struct amqp_front *f, uint32_t partition, bool exclusive,
                       struct partition_guard *g);
/* Call on any worker of the target's node. On 0, the caller arms `commit`, and *ret_end is valid once it
 * completes. */
int amqp_message_batch_take(const struct amqp_front *f, int64_t now_ms, struct slice request,
                            struct log_commit *commit, int64_t *ret_end);

/* Requests from other nodes. */
struct amqp_arrivals {
    struct amqp_front *front;
    struct amqp_arrivals_shard {
        struct worker *worker; /* the data worker that owns it; NULL: unused */
        struct list waiting;   /* replies that wait for a commit */
        bool stopped;
    } shards[BUS_SHARDS_MAX];
};
void amqp_arrivals_init(struct amqp_arrivals *a, struct amqp_front *f); /* before bus_start */
void amqp_arrivals_stop(struct amqp_arrivals *all, struct worker *w);   /* on every worker */

#endif
