/* Opens the Sentinel listeners, and keeps their addresses in the topology for the other nodes.
 *
 * Configured addresses open at startup. The default port opens when the node is first in primary mode, and a
 * failure is only a warning, because several nodes can share a host. */
#ifndef GM_SERVER_SENTINEL_LISTENERS_H
#define GM_SERVER_SENTINEL_LISTENERS_H

struct server;

/* Call before the workers start. Logs why it failed. */
int sentinel_listeners_open(struct server *s);
/* Call on worker 0 before the listeners close. */
void sentinel_listeners_stop(struct server *s);
/* Call after topology_close. */
void sentinel_listeners_free(struct server *s);

#endif
