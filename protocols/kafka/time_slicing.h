/* Requests that are handled in turns, since an answer over a million partitions takes a second in which the
 * worker's other connections would stand still.
 *
 *     if (s->turns == NULL)
 *         kafka_turns_begin(...)                 the first turn, and the answer's beginning
 *     t = kafka_turns_go_on(s, rq)               every turn
 *     while (... && !kafka_turn_is_over(t))
 *         ...                                    one partition, topic or so; its place is kept in a structure
 *                                                around t, t->in or the walk
 *     return kafka_turns_yield(t)                not done: the same request runs again when others had their
 *                                                turn
 *     return kafka_turns_end(t)                  done: the answer leaves
 *
 * What is read of the topology holds for one turn. On the connection's worker. */
#ifndef GM_KAFKA_TIME_SLICING_H
#define GM_KAFKA_TIME_SLICING_H

#include "protocols/kafka/session.h"

struct kafka_turns {
    struct kafka_async async;
    struct mail mail;
    struct kafka_session *session; /* NULL: it went */
    bool posted;
    unsigned looks;
    uint64_t until_us;
    const uint8_t *body; /* where the request was in the last turn */
    ptrdiff_t moved;     /* from there to where it is now */
    struct kin in;       /* at the request; moved with it */
    struct list
        pieces; /* of the answer so far: buffers of a few 100 KiB, since one that grows is copied in one go */
    size_t told; /* bytes of those that are full */
    struct kafka_reply reply;
    void (*release)(struct kafka_turns *t); /* frees the structure it is in */
};

void kafka_turns_begin(struct kafka_session *s, const struct kafka_request *rq, struct kafka_turns *t,
                       void (*release)(struct kafka_turns *t));
struct kafka_turns *kafka_turns_go_on(struct kafka_session *s, const struct kafka_request *rq);
bool kafka_turn_is_over(struct kafka_turns *t);
int kafka_turns_yield(struct kafka_turns *t);   /* KAFKA_RETRY; ERR_TOO_LARGE above KAFKA_ANSWER_MAX */
int kafka_turns_end(struct kafka_turns *t);     /* KAFKA_DONE */
void kafka_turns_drop(struct kafka_session *s); /* without an answer; none is fine */

#endif
