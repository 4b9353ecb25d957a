#include "base/local_peer.h"

#include <netinet/in.h>
#include <string.h>

static const uint8_t ipv4_loopback[16] = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1};
static const uint8_t istio_sidecar[16] = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 6};

static bool is_loopback(const uint8_t ip[16])
{
    return memcmp(ip, ipv4_loopback, 13) == 0 || memcmp(ip, &in6addr_loopback, 16) == 0;
}

/* A unix socket counts as 127.0.0.1. */
static void read_ip(const struct sockaddr_storage *address, uint8_t ret[16])
{
    memcpy(ret, ipv4_loopback, 16);
    if (address->ss_family == AF_INET)
        memcpy(ret + 12, &((const struct sockaddr_in *)address)->sin_addr, 4);
    else if (address->ss_family == AF_INET6)
        memcpy(ret, &((const struct sockaddr_in6 *)address)->sin6_addr, 16);
}

bool peer_ip_is_local(const uint8_t ip[16])
{
    return is_loopback(ip) && memcmp(ip, istio_sidecar, 16) != 0;
}

bool peer_is_local(int fd, const struct sockaddr_storage *peer)
{
    struct sockaddr_storage destination = {0};
    socklen_t len = sizeof(destination);
    uint8_t ip[16];

    read_ip(peer, ip);
    if (!peer_ip_is_local(ip) || getsockname(fd, (struct sockaddr *)&destination, &len) < 0)
        return false;
    read_ip(&destination, ip);
    return is_loopback(ip);
}
