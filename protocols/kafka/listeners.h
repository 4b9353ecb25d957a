/* Named listeners: see listeners.c. They do not change while the front end lives. */
#ifndef GM_KAFKA_LISTENERS_H
#define GM_KAFKA_LISTENERS_H

#include "config/kafka_listeners.h"
#include "protocols/kafka/session.h"

#define KAFKA_LISTENER_MAGIC 0x4b4c534eu

struct kafka_listener {
    uint32_t magic;
    struct kafka_front *front; /* borrowed; NULL terminates the array */
    struct config_listener is;
};

void kafka_listeners_init(struct kafka_front *f);
void kafka_listeners_fini(struct kafka_front *f);
/* Sets the session's front and listener from what kafka_front_listener_arg gave. */
void kafka_listener_enter(struct kafka_session *s, void *arg);
/* For a session that has a named listener. False: the node has none of that name. */
bool kafka_listener_endpoint(const struct kafka_session *s, int32_t node, struct kafka_endpoint *ret);
/* Publishes this node's listeners if the topology has different ones. On worker 0. */
void kafka_listeners_tick(struct kafka_front *f, struct worker *w);

#endif
