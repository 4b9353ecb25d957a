/* Handles long requests in time slices ("turns"). A response with a million partitions takes a second, which
 * would stall the worker's other connections.
 *
 *     if (s->turns == NULL)
 *         kafka_turns_begin(...)                 first slice: start the response
 *     t = kafka_turns_resume(s, rq)              every slice
 *     while (... && !kafka_turn_is_over(t))
 *         ...                                    one partition or topic; keep the position in the
 *                                                struct that embeds t, in t->in or in the iterator
 *     return kafka_turns_yield(t)                not done: the request reruns after other work
 *     return kafka_turns_end(t)                  done: sends the response
 *
 * Topology data is valid for one slice only. On the connection's worker. */
#ifndef GM_KAFKA_TIME_SLICING_H
#define GM_KAFKA_TIME_SLICING_H

#include "protocols/kafka/session.h"

struct kafka_turns {
    struct kafka_async async;
    struct mail mail;
    struct kafka_session *session; /* NULL once it has closed */
    bool posted;
    unsigned steps;
    uint64_t until_us;
    const uint8_t *body; /* the request's address in the last slice */
    ptrdiff_t moved;     /* how far it has moved since */
    struct kin in;       /* reads the request; relocated with it */
    struct list pieces;  /* the response, in buffers of a few 100 KiB to avoid one large copy */
    size_t written;      /* bytes in the full buffers */
    struct kafka_reply reply;
    void (*release)(struct kafka_turns *t); /* frees the enclosing struct */
};

void kafka_turns_begin(struct kafka_session *s, const struct kafka_request *rq, struct kafka_turns *t,
                       void (*release)(struct kafka_turns *t));
struct kafka_turns *kafka_turns_resume(struct kafka_session *s, const struct kafka_request *rq);
bool kafka_turn_is_over(struct kafka_turns *t);
int kafka_turns_yield(struct kafka_turns *t);   /* KAFKA_RETRY; ERR_TOO_LARGE above KAFKA_ANSWER_MAX */
int kafka_turns_end(struct kafka_turns *t);     /* KAFKA_DONE */
void kafka_turns_drop(struct kafka_session *s); /* sends no response; safe if none is active */

#endif
