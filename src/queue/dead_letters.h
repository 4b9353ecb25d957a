/* Dead-lettering: moves a message from one queue's log to other queues exactly once (rule 15, intents).
 *
 *   1  The message is rejected, expires, or exceeds the length or delivery limit. One batch settles it
 *      and adds its offset to the *dead list*, without reading it (dead_letter_pending.c).
 *   2  The host routes it (queue_route_dead). One batch removes it from the dead list and adds an
 *      *intent*: the outgoing message and its target ids. Each target has a *backlog*, with one bit
 *      per undelivered intent (dead_letter_backlog.c).
 *   3  The first intents of a backlog are read as a *message batch*. Once they are committed, the host
 *      sends it to the target, which logs the messages and its position in this source in one batch
 *      (dead_letter_target_dedup.c).
 *   4  When that is committed, the intents leave the backlog (queue_message_batch_done).
 *
 * A new leader resumes at the step that its log shows, and the target drops duplicates. Backlogs block
 * neither each other nor consumers. Call everything under the partition lock. */
#ifndef GM_QUEUE_DEAD_LETTERS_H
#define GM_QUEUE_DEAD_LETTERS_H

#include "queue/queue.h"

/* These values are stored in logs. */
enum queue_death { QUEUE_REJECTED, QUEUE_EXPIRED, QUEUE_MAXLEN, QUEUE_DELIVERY_LIMIT, QUEUE_DEATHS };

/* ---- routing ---- */

enum { QUEUE_WAITING_MAX = 128 }; /* log readers rely on it: never lower it */

/* A dead letter can also wait for a route in an *unrouted backlog*, where it delays no routable message. Such
 * a backlog has a target id that no queue gets, and is routed again like that of a deleted target. Its
 * messages leave in order, so they are spread over several backlogs by routing key. The ids are stored in logs. */
#define QUEUE_UNROUTED_TARGET (UINT64_C(1) << 62)
enum { QUEUE_UNROUTED_TARGETS = 64 };
static inline bool queue_target_is_unrouted(uint64_t target)
{
    return target >= QUEUE_UNROUTED_TARGET;
}

struct queue_routing {
    /* Calls queue_routing_add unless the message has no target. Returns false if the message must wait for a
     * route. Later messages overtake it until QUEUE_WAITING_MAX are waiting. */
    bool (*route)(struct queue_routing *r, const struct queue_message_view *m, enum queue_death reason);
    uint64_t version;        /* of the routes; a change retries waiting messages */
    bool read_cold;          /* as in struct queue_take */
    struct log_span cold;    /* likewise; set with ERR_AGAIN */
    uint32_t count;          /* result: how many were routed */
    bool deferred;           /* result: all remaining messages wait, or too many do */
    bool enough;             /* set by `route` to stop after this message */
    bool lists_former;       /* with `deleted_target`: new intents also list the former targets */
    struct buf intents;      /* filled by queue_routing_add */
    uint64_t deleted_target; /* not 0: route the backlog of this target again, instead of the dead list */
    struct slice former;     /* private: the intent that is being routed again */
};
/* `filter`: id of the struct queue_filter that applies to these targets, or 0. */
void queue_routing_add(struct queue_routing *r, const uint64_t *targets, size_t n, uint64_t filter,
                       const struct queue_message *m);
/* While a message is routed again: whether this queue was among its targets before. */
bool queue_routing_had_target(const struct queue_routing *r, uint64_t target);
/* Expires due messages, then routes up to a few hundred dead letters. Returns 0, ERR_AGAIN or the log's
 * append error. */
int queue_route_dead(struct queue *q, struct queue_routing *r, int64_t now_ms);
bool queue_has_implicit_limit(const struct queue *q); /* queue_spec.implicit_limit */
uint64_t queue_dead_count(const struct queue *q);
uint64_t queue_relay_pending(const struct queue *q); /* unrouted, plus those in each backlog */
/* Messages that wait for a delayed retry, a route, or a full or unavailable target. */
uint64_t queue_waiting_count(const struct queue *q);
/* Returns the target of an unserved backlog, or 0 if there is none. The caller serves it until
 * queue_message_batch_read finds it empty. */
uint64_t queue_backlog_adopt(struct queue *q);
/* The relay started by queue_table_options.letters calls this last. Returns true if it has no work left; the
 * next dead letter then triggers the callback again. */
bool queue_relay_try_idle(struct queue *q);

/* ---- sending ---- */

struct queue_message_batch {
    size_t max_bytes; /* at least one message is always read */
    bool read_cold;
    struct log_span cold;
    struct buf *out; /* receives n x (uvarint offset, time and filter; lslice message) */
    int64_t end;     /* result: send only after the log commits this far */
};
/* Returns 0, ERR_NOT_FOUND (the backlog was empty and is removed), ERR_AGAIN or a log read error. */
int queue_message_batch_read(struct queue *q, uint64_t target, struct queue_message_batch *p);
/* The target has committed the messages below `end`. Pass INT64_MAX if the target was deleted. */
void queue_message_batch_done(struct queue *q, uint64_t target, int64_t end);
/* Marks the target as down or full until the next queue_message_batch_done. */
void queue_message_batch_failed(struct queue *q, uint64_t target);

bool queue_has_dead_letters(const struct queue *q);   /* unrouted or in a backlog */
bool queue_relay_can_progress(const struct queue *q); /* not all wait for a route, target or space */
/* Call when the queue is about to be deleted and has left the host's tables. Stores the declaration that the
 * host needs for routing, borrowed until queue_delete. */
void queue_relay_before_delete(struct queue *q, const void *declared);
const void *queue_relay_declaration(const struct queue *q); /* NULL before that */

/* ---- receiving ---- */

struct queue_dead_letter {
    int64_t offset, time_ms; /* of its intent */
    uint64_t filter;
    struct queue_message_view m;
};
bool queue_dead_letter_next(struct reader *message_batch,
                            struct queue_dead_letter *ret); /* false at the end or if `bad` */

/* What a full queue with reject-publish does. These values are sent between nodes. */
enum queue_when_full { QUEUE_FULL_REJECTS, QUEUE_FULL_DROPS, QUEUE_FULL_ACCEPTS };

struct queue_receipt {
    uint64_t source;
    struct slice letters;
    enum queue_when_full when_full;
    bool (*gone)(const void *arg, uint64_t queue_id); /* true: forget this source */
    const struct queue_filter *(*filter_of)(const void *arg, uint64_t id, struct slice properties,
                                            struct queue_filter *space);
    const void *arg;
    int64_t end;      /* result: for queue_message_batch_done, once the log's end is committed */
    uint32_t dropped; /* result: count dropped by QUEUE_FULL_DROPS */
};
/* Accepts the messages that are new, while there is space. Returns 0 if the queue has at least one of them,
 * ERR_MALFORMED, ERR_AGAIN while it is closed or claims are outstanding, or the error of queue_publish. */
int queue_message_batch_take(struct queue *q, struct queue_receipt *r, int64_t now_ms);

#endif
