/* The exchange for topology events (gomsg-events(7)). It is created on the first bind, and only the server
 * publishes to it. Events use the same path as firehose copies (trace.h). */
#ifndef GM_AMQP_EXCHANGES_EVENT_EXCHANGE_H
#define GM_AMQP_EXCHANGES_EVENT_EXCHANGE_H

#include "cluster/topology/events/events.h"

struct amqp_channel;
struct amqp_front;

static inline bool amqp_is_event_exchange(struct slice vhost, struct slice name)
{
    return slice_eq(name, EVENTS_EXCHANGE) && slice_eq(vhost, EVENTS_VHOST);
}

/* Call before adding a binding to it. If *ret_ready is false, the handler returns the result: the channel has
 * failed, or the exchange is being created. */
int amqp_events_prepare_binding(struct amqp_channel *ch, bool *ret_ready);

/* Both functions below may be called on any thread. */
bool amqp_events_wanted(const struct topology *v); /* something is bound to it */

enum amqp_events_reach {
    AMQP_EVENTS_TO_OWN,    /* the exclusive queues of this node's connections */
    AMQP_EVENTS_TO_SHARED, /* all queues that are not exclusive, wherever they are led */
};
/* `messages` holds the length-prefixed id, type and text of each event. They are published in call order. */
void amqp_events_publish(struct amqp_front *f, enum amqp_events_reach reach, struct slice messages);

#endif
