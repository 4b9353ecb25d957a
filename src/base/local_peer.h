/* Whether a client runs on this machine, judged by the addresses of its socket. Any thread. */
#ifndef GM_BASE_LOCAL_PEER_H
#define GM_BASE_LOCAL_PEER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

/* A loopback address other than 127.0.0.6, from which Istio's sidecar forwards remote clients.
 * `ip` is IPv6, with IPv4 as ::ffff:a.b.c.d. */
bool peer_ip_is_local(const uint8_t ip[16]);
/* A unix socket, or a connection from such an address to a loopback address. A transparent proxy
 * connects from loopback to the address that its client asked for. */
bool peer_is_local(int fd, const struct sockaddr_storage *peer);

#endif
