/* How channels end, and what a synchronous reply waits for. */
#ifndef GM_AMQP_CHANNEL_CLOSE_H
#define GM_AMQP_CHANNEL_CLOSE_H

#include "protocols/amqp/session.h"

/* Removes consumers and requeues what is unsettled. 0, or ERR_PARKED: call again. */
int amqp_channel_drain(struct amqp_channel *ch);
/* Proposes the deletion of a queue that has ended by itself, to wait for it: AMQP_AGAIN. Its engine has asked for
 * that, too; the second finds nothing. */
int amqp_await_deletion(struct amqp_session *s, uint64_t queue_id);
/* Of a consumer at another node: its end may be that of its queue, and the leader can be waited for. */
bool amqp_may_end_remote_queue(const struct amqp_consumer *c);
/* Before a close-ok: the auto-delete queues that draining has ended are gone. 0 or AMQP_AGAIN. */
int amqp_await_ended_queues(struct amqp_session *s);
void amqp_channel_free(struct amqp_channel *ch); /* drained */
int amqp_channels_drain(
    struct amqp_session *s); /* those that end, all of a connection that does; ERR_PARKED: call again */
/* Carries out what was raised on this connection: the closing methods are written. */
void amqp_failures_end(struct amqp_session *s);
/* Rule 8: before a synchronous reply. Output from here on waits for the commit of this channel's
 * acknowledgements. 0 or AMQP_AGAIN. */
int amqp_channel_settle_acks(struct amqp_channel *ch);

#endif
