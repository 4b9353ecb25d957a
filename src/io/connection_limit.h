/* Enforces max_connections on an AMQP listener. AMQP clients understand a refusal only at the end of the
 * handshake, so the listener accepts a few extra sockets, and each session acquires a slot at that point. Any
 * thread. */
#ifndef GM_IO_CONNECTION_LIMIT_H
#define GM_IO_CONNECTION_LIMIT_H

#include "io/listener.h"

#define LISTENER_SURPLUS_MAX 32

struct listener *conn_listener(struct conn *c); /* borrowed; NULL: it was adopted */
bool listener_acquire_slot(struct listener *l); /* takes a reference; false counts a refusal */
void listener_release_slot(struct listener *l);
uint32_t listener_slots(const struct listener *l); /* 0: unlimited */
uint32_t listener_slots_used(const struct listener *l);
/* For any listener: whether it would refuse the next client for lack of slots or of file descriptors. */
bool listener_is_full(const struct listener *l);
bool listener_lacks_descriptors(const struct listener *l);

#endif
