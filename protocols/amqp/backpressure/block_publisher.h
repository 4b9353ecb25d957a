/* Blocks publishers when memory or disk space is low, as RabbitMQ does. The connection is not read, its
 * channels stay open, and a timer retries. A message waits in one of three places, depending on when the
 * shortage was detected:
 *
 *   in the socket    at its content header or within a large body (publish.c); a tx.commit (tx_commit.c)
 *   in its batch     a local queue refused it (publish_backpressure.c)
 *   at the gateway   a queue's or stream's leader refused it (remote.c, stream_write.c)
 *
 * A publish also waits in the socket while the node's view may lack a binding (rule 17, metadata).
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

/* Management API sessions fail immediately instead, because the API has few threads. */
static inline bool amqp_may_block(const struct amqp_session *s, int err)
{
    return amqp_is_shortage(err) && s->conn != NULL && s->state == AMQP_RUNNING && !s->visit;
}

/* The server's own publisher of traces and events. It cannot be blocked, so a shortage drops its messages. */
static inline bool amqp_is_internal(const struct amqp_session *s)
{
    return s->aw->tracer != NULL && s == &s->aw->tracer->session;
}

void amqp_block_init(struct amqp_session *s);
/* Whether publishes to stream queues, or to other queues, have to wait for disk space. */
bool amqp_lacks_disk(struct amqp_worker *aw, bool stream);
bool amqp_block_is_possible(struct amqp_worker *aw); /* false: skip the check at the content header */
/* Parks the session until its next try. Returns AMQP_AGAIN. */
int amqp_block(struct amqp_session *s, int err);
/* For a message that an outdated view could route wrongly. The wait is limited, so that the client tries another
 * node, and short if the view lacks the exchange or queue. Returns AMQP_AGAIN, or 0 after failing the
 * connection. */
int amqp_block_for_view(struct amqp_session *s, bool has_route);
/* The same for a memory shortage within a body or at a commit (size 0). Returns false without parking if the
 * wait would never end. */
bool amqp_block_with_content(struct amqp_session *s, uint64_t body_size);
void amqp_block_cancel_retry(struct amqp_session *s); /* when the session resumes or closes */
void amqp_unblock(struct amqp_session *s);            /* unless its last try has blocked it again */
/* Sends connection.blocked or connection.unblocked if that has changed; at least once a second. */
void amqp_block_notify(struct amqp_session *s);
/* Whether the session is or recently was blocked, so that its acknowledgements may be unread. */
bool amqp_was_blocked(const struct amqp_session *s, uint64_t now_us);
struct slice amqp_block_reason(const struct amqp_session *s); /* empty: it is not blocked */

#endif
