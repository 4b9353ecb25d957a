/* Dead letters: how a message goes from one queue's log to others', exactly once (rule 15, intents).
 *
 *   1  It dies: rejected, expired, over the length or over the delivery limit. It is settled, and its
 *      offset joins the queue's *dead* in the same batch. Nothing is read for that (dead_letter_pending.c).
 *   2  The host routes it (queue_route_dead). One batch takes it from the dead and adds an *intent*: the
 *      message as it is to arrive, and the ids of its targets. Each target has a *lane*, a bit for each
 *      intent that it lacks (target_backlog.c).
 *   3  The first intents of a lane are read as a *message batch*. When they are committed, the host carries it to
 *      the target, which logs in one batch the messages and how far it has this source (dead_letter_receive.c).
 *   4  When that is committed, the lane lets go of them (queue_message_batch_done).
 *
 * A new leader goes on from whatever step its log shows, and the target drops repeats. Lanes do not wait for
 * each other, and consumers wait for none. All under the partition's lock. */
#ifndef GM_QUEUE_DEAD_LETTERS_H
#define GM_QUEUE_DEAD_LETTERS_H

#include "queue/queue.h"

/* The numbers are in logs. */
enum queue_death { QUEUE_REJECTED, QUEUE_EXPIRED, QUEUE_MAXLEN, QUEUE_DELIVERY_LIMIT, QUEUE_DEATHS };

/* ---- routing ---- */

enum { QUEUE_WAITING_MAX = 128 }; /* the readers of logs rely on it: it may not shrink */

struct queue_routing {
    /* Calls queue_routing_add, unless the message goes nowhere. False: this message waits
     * for a route. Those behind it pass, unless QUEUE_WAITING_MAX wait. */
    bool (*route)(struct queue_routing *r, const struct queue_message_view *m, enum queue_death reason);
    uint64_t version;     /* of the routes: what waits is tried again when it is another */
    bool read_cold;       /* as in struct queue_take */
    struct log_span cold; /* with ERR_AGAIN, as there */
    uint32_t count;       /* result: how many were routed */
    bool put_off;         /* result: only letters that wait are left, or too many of them */
    bool enough;          /* set by `route`: the next message is left to the next call */
    struct buf intents;   /* grows with queue_routing_add */
};
/* `filter`: the id of a struct queue_filter on the way to these targets; 0: none. */
void queue_routing_add(struct queue_routing *r, const uint64_t *targets, size_t n, uint64_t filter,
                       const struct queue_message *m);
/* Routes the first of the dead, a few hundred at most, after it has expired what is due. 0; ERR_AGAIN; or
 * why the log takes nothing. */
int queue_route_dead(struct queue *q, struct queue_routing *r, int64_t now_ms);
uint64_t queue_dead_count(const struct queue *q);
/* The target of a lane that nobody serves; the caller does from now on, until queue_message_batch_read finds it
 * empty. 0: there is none. */
uint64_t queue_lane_adopt(struct queue *q);
/* Whoever was called by queue_table_options.letters asks this last. True: nothing is left for it to do,
 * and the next death calls again. */
bool queue_letters_rest(struct queue *q);

/* ---- carrying ---- */

struct queue_message_batch {
    size_t max_bytes; /* one letter is read whatever its size */
    bool read_cold;
    struct log_span cold;
    struct buf *out; /* gets n x letter: uvarint offset, time and filter; lslice message */
    int64_t end;     /* result: they may be sent when the log is committed up to here */
};
/* 0; ERR_NOT_FOUND: the lane is empty, and is no more; ERR_AGAIN; or why the log cannot be read. */
int queue_message_batch_read(struct queue *q, uint64_t target, struct queue_message_batch *p);
/* The target has committed the letters below `end`. INT64_MAX: it was deleted. */
void queue_message_batch_done(struct queue *q, uint64_t target, int64_t end);
/* The target did not take them: it is down or full. Holds until the next queue_message_batch_done. */
void queue_message_batch_failed(struct queue *q, uint64_t target);

bool queue_has_letters(const struct queue *q);  /* dead, or in a lane */
bool queue_letters_move(const struct queue *q); /* some wait for no route, target or space */
/* The queue is about to be deleted, and the host's tables have it no more. It keeps for the host what routing
 * needs, which is borrowed until queue_delete. */
void queue_letters_last_call(struct queue *q, const void *declared);
const void *queue_letters_declared(const struct queue *q); /* NULL before that */

/* ---- receiving ---- */

struct queue_letter {
    int64_t offset, time_ms; /* of its intent */
    uint64_t filter;
    struct queue_message_view m;
};
bool queue_letter_next(struct reader *message_batch, struct queue_letter *ret); /* false: the end, or `bad` */

struct queue_receipt {
    uint64_t source;
    struct slice letters;
    bool may_drop;                                    /* what x-overflow refuses counts as taken */
    bool (*gone)(const void *arg, uint64_t queue_id); /* a source that need not be remembered */
    const struct queue_filter *(*filter_of)(const void *arg, uint64_t id, struct slice properties,
                                            struct queue_filter *space);
    const void *arg;
    int64_t end;      /* result: for queue_message_batch_done, once the log's end is committed */
    uint32_t dropped; /* result: by may_drop */
};
/* Takes the letters that it has not yet, as far as there is room. 0: it has one at least; ERR_MALFORMED;
 * ERR_AGAIN: not before its claims are in; or what queue_publish says. */
int queue_message_batch_take(struct queue *q, struct queue_receipt *r, int64_t now_ms);

#endif
