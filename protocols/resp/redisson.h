/* What CLUSTER NODES shows to Redisson (resp.redisson_workarounds).
 *
 * Redisson 4.7 permanently loses the sharded subscriptions of a slot that moves to a master it
 * already knows: PublishSubscribeService.reattachPubSub(int) passes a null codec. It resubscribes
 * correctly if the master's address is new, as after a failover of Redis Cluster. It compares
 * addresses as text and prefers the hostname field of CLUSTER NODES. That field therefore holds an
 * alias: the node's IPv4 address with leading zeros, which change when the node gains slots.
 *
 * Redisson also cannot follow MOVED to a node that had no slots at its last scan, which runs every
 * five seconds. A returning node is therefore listed with its slots before the handovers, and
 * redirects to the current leaders until then.
 *
 * docs/reference/clients.md lists the limits. */
#ifndef GM_RESP_REDISSON_H
#define GM_RESP_REDISSON_H

#include "protocols/resp/cluster.h"

/* Whether the workarounds apply to this client. It is then shown no replicas, whose masters would not match. */
bool redisson_is_client(const struct session *s);

/* Appends ",ALIAS" if this client needs an alias and `host`, the node's address, can have one. */
void redisson_append_alias(const struct session *s, const struct topology *v, uint32_t node, const char *host,
                           struct buf *b);

/* The node to list with the partition's slots; 0: none. For other clients it is the leader. */
uint32_t redisson_listed_leader(const struct session *s, const struct topology *v,
                                const struct topo_partition *p);

/* Redisson registers new masters on several threads without synchronization. If two finish at once,
 * it can miscount the references to the old master and never move its subscriptions. After an alias
 * change, each node therefore delays new connections by a different time. True: PING was parked. */
bool redisson_delay_first_ping(struct exec *x);

#endif
