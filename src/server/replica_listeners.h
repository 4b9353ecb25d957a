/* Opens the replica addresses (protocols/resp/replica_address.h) when the node first serves sharded keys,
 * and advertises them in the topology. A failure is only a warning: the node is then listed as no replica. */
#ifndef GM_SERVER_REPLICA_LISTENERS_H
#define GM_SERVER_REPLICA_LISTENERS_H

struct server;

/* Call after server_open_resp, before the workers start. */
void replica_listeners_start(struct server *s);
/* Call on worker 0 before the listeners close. */
void replica_listeners_stop(struct server *s);
/* Call after topology_close. */
void replica_listeners_free(struct server *s);

#endif
