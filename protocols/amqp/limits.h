/* Limits of vhosts and users on connections and channels, over the whole cluster.
 *
 * Each node counts its own. Where there is a limit, a newcomer is counted first and the other nodes are
 * asked then, so two that come at once never both take the last place; they may both be refused. A node
 * that is fenced or does not answer in time counts as having none. On the session's worker. */
#ifndef GM_AMQP_LIMITS_H
#define GM_AMQP_LIMITS_H

#include "protocols/amqp/session.h"

struct amqp_usage *amqp_usage_new(struct amqp_front *f); /* before bus_start */
void amqp_usage_free(struct amqp_usage *u);

/* 0: it is counted. AMQP_AGAIN: the session was parked. ERR_LIMIT: the connection was failed. */
int amqp_limits_admit_connection(struct amqp_session *s, struct slice vhost);
int amqp_limits_admit_channel(struct amqp_session *s);
void amqp_limits_channel_closed(struct amqp_session *s);
/* The session counts no more. False: answers are under way, and amqp_session_continue follows. */
bool amqp_limits_leave(struct amqp_session *s);

#endif
