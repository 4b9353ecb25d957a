/* Enforces cluster-wide connection and channel limits per vhost and user.
 *
 * Each node counts its own. If a limit is set, a new connection or channel is counted first and the other
 * nodes are queried afterwards. Two concurrent requests can therefore never both take the last slot, though
 * both may be refused. A fenced or unresponsive node counts as zero. On the session's worker. */
#ifndef GM_AMQP_CONNECTION_LIMITS_H
#define GM_AMQP_CONNECTION_LIMITS_H

#include "protocols/amqp/session.h"

struct amqp_usage *amqp_usage_new(struct amqp_front *f); /* before bus_start */
void amqp_usage_free(struct amqp_usage *u);

/* 0: it is counted. AMQP_AGAIN: the session was parked. ERR_LIMIT: the connection was failed. */
int amqp_limits_admit_connection(struct amqp_session *s, struct slice vhost);
int amqp_limits_admit_channel(struct amqp_session *s);
void amqp_limits_channel_closed(struct amqp_session *s);
/* Removes the session from the counts. Returns false if replies are pending; amqp_session_continue
 * follows. */
bool amqp_limits_leave(struct amqp_session *s);

#endif
