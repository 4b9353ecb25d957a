/* Back pressure: a publisher that finds no memory or disk space is blocked, as in RabbitMQ. Its connection
 * is not read, its channels stay open, and it tries again by a timer. A message waits in one of three
 * places, by how far it had come when the shortage was known:
 *
 *   in the socket    from its content header on, or amid a long body (publish.c); a tx.commit (tx_commit.c)
 *   in its batch     a queue of this node refused it (publish_backpressure.c)
 *   at the gateway   a queue's or stream's leader refused it (remote.c, stream_write.c)
 *
 * On the session's worker. */
#ifndef GM_AMQP_BACKPRESSURE_BLOCK_PUBLISHER_H
#define GM_AMQP_BACKPRESSURE_BLOCK_PUBLISHER_H

#include "base/err.h"
#include "protocols/amqp/backpressure/alarm.h"
#include "protocols/amqp/exchanges/trace.h"

static inline bool amqp_is_shortage(int err)
{
    return err == ERR_NOSPACE || err == ERR_NOMEM;
}

/* The management API is answered at once instead: it has few threads. */
static inline bool amqp_may_block(const struct amqp_session *s, int err)
{
    return amqp_is_shortage(err) && s->conn != NULL && s->state == AMQP_RUNNING && !s->visit;
}

/* The server's own publisher of traces and events, which nothing can slow: without room they are dropped. */
static inline bool amqp_is_internal(const struct amqp_session *s)
{
    return s->aw->tracer != NULL && s == &s->aw->tracer->session;
}

void amqp_block_init(struct amqp_session *s);
/* Whether publishes to stream queues, or to other queues, have to wait for disk space. */
bool amqp_lacks_disk(struct amqp_worker *aw, bool stream);
bool amqp_block_is_possible(struct amqp_worker *aw); /* false: no message need be screened at its header */
/* Parks the session until its next try. Returns AMQP_AGAIN. */
int amqp_block(struct amqp_session *s, int err);
/* The same for memory, amid a body or at a commit (size 0). False: waiting would not end,
 * and the session is not parked. */
bool amqp_block_with_content(struct amqp_session *s, uint64_t body_size);
void amqp_block_cancel_retry(struct amqp_session *s); /* it continues or ends */
void amqp_unblock(struct amqp_session *s);            /* unless its last try has blocked it again */
/* Sends connection.blocked or connection.unblocked if that has changed; at least once a second. */
void amqp_block_notify(struct amqp_session *s);
/* Now or a moment ago, so that its acknowledgements may be unread. */
bool amqp_was_blocked(const struct amqp_session *s, uint64_t now_us);

#endif
