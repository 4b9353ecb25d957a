/* Finds the process that listens on a TCP port, for "address already in use" errors. Reads Linux' /proc and
 * may take milliseconds. Any thread. */
#ifndef GM_BASE_FIND_PROCESS_ON_PORT_H
#define GM_BASE_FIND_PROCESS_ON_PORT_H

#include <stdint.h>

/* Returns "redis-server, pid 812", or "a process of user redis" if only root can see the process, or NULL if
 * unknown. The caller frees it. */
char *port_holder(uint16_t port);

#endif
