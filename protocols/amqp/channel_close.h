/* Closes channels, and delays synchronous replies until a channel's acks are committed. */
#ifndef GM_AMQP_CHANNEL_CLOSE_H
#define GM_AMQP_CHANNEL_CLOSE_H

#include "protocols/amqp/session.h"

/* Removes consumers and requeues unacked deliveries. Returns 0, or ERR_PARKED to be called again. */
int amqp_channel_drain(struct amqp_channel *ch);
/* Proposes the deletion of a queue that has ended by itself, in order to wait for it; returns AMQP_AGAIN. The
 * engine has proposed the same, and the second proposal is a no-op. */
int amqp_await_deletion(struct amqp_session *s, uint64_t queue_id);
/* Whether cancelling this consumer may auto-delete its remote queue, and the queue has a leader to wait
 * for. */
bool amqp_may_end_remote_queue(const struct amqp_consumer *c);
/* Before close-ok, waits for the auto-deletions that draining triggered. Returns 0 or AMQP_AGAIN. */
int amqp_await_ended_queues(struct amqp_session *s);
void amqp_channel_free(struct amqp_channel *ch); /* must be drained */
int amqp_channels_drain(
    struct amqp_session *s); /* closing channels, or all on connection close; ERR_PARKED: retry */
/* Handles the connection's pending exceptions by writing their close methods. */
void amqp_failures_flush(struct amqp_session *s);
/* For replies that rely on an object's absence; NOT_FOUND checks it itself. False: the connection was failed. */
bool amqp_view_is_current(struct amqp_session *s);
/* Logs a connection that ends without the close handshake. `reason` is an ERR_*. */
void amqp_log_lost_connection(const struct amqp_session *s, int reason);
/* Call before a synchronous reply (rule 8). Later output waits until this channel's acks are committed.
 * Returns 0 or AMQP_AGAIN. */
int amqp_channel_settle_acks(struct amqp_channel *ch);

#endif
