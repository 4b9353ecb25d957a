/* The exchange of topology events (gomsg-events(7)). It is made when a client first binds to it, and only
 * the server's events enter it. They travel as the firehose's copies do (trace.h). */
#ifndef GM_AMQP_EXCHANGES_EVENT_EXCHANGE_H
#define GM_AMQP_EXCHANGES_EVENT_EXCHANGE_H

#include "cluster/topology/events/events.h"

struct amqp_channel;
struct amqp_front;

static inline bool amqp_is_event_exchange(struct slice vhost, struct slice name)
{
    return slice_eq(name, EVENTS_EXCHANGE) && slice_eq(vhost, EVENTS_VHOST);
}

/* Before a binding to it is added. Unless it is ready, the handler returns the result: the channel has
 * failed, or the exchange is being made. */
int amqp_events_prepare_binding(struct amqp_channel *ch, bool *ret_ready);

/* Any thread, as the next. */
bool amqp_events_wanted(const struct topology *v); /* something is bound to it */

enum amqp_events_reach {
    AMQP_EVENTS_TO_OWN,    /* the exclusive queues of this node's connections */
    AMQP_EVENTS_TO_SHARED, /* all queues that are not exclusive, wherever they are led */
};
/* `messages`: for each its id, type and text, with their lengths. They keep the order of the calls. */
void amqp_events_publish(struct amqp_front *f, enum amqp_events_reach reach, struct slice messages);

#endif
