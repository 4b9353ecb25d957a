/* The max_connections of an AMQP listener. Its clients understand a refusal only at the end of their
 * handshake. So it accepts a few sockets more, and each session asks for a place then. Any thread. */
#ifndef GM_IO_CONNECTION_LIMIT_H
#define GM_IO_CONNECTION_LIMIT_H

#include "io/listener.h"

#define LISTENER_SURPLUS_MAX 32

struct listener *conn_listener(struct conn *c); /* borrowed; NULL: it was adopted */
bool listener_take_place(struct listener *l);   /* with a reference; false: counted as refused */
void listener_leave_place(struct listener *l);
uint32_t listener_places(const struct listener *l); /* 0: unlimited */
uint32_t listener_places_taken(const struct listener *l);
/* Of any listener: whether it would refuse the next client, for want of places or of descriptors. */
bool listener_is_full(const struct listener *l);
bool listener_lacks_descriptors(const struct listener *l);

#endif
