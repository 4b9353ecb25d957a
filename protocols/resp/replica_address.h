/* The second Redis address of a node in cluster mode.
 *
 * Cluster clients assume that an address is a master, or a replica of one master. A node leads some
 * partitions and follows others, so its usual address is always a master. Its replica address has the port
 * raised by resp.replica_port_offset. If every node has every slot, that address replicates the preceding
 * node that leads slots. In a larger cluster no node has all slots of another, so it serves its own node's.
 *
 * On a worker. */
#ifndef GM_RESP_REPLICA_ADDRESS_H
#define GM_RESP_REPLICA_ADDRESS_H

#include "protocols/resp/cluster.h"

enum { REPLICA_SETTING_MAX = 40 };

/* The topology setting in which a node that can be reached at its replica address has its offset. */
const char *replica_offset_setting(uint32_t node, char name[REPLICA_SETTING_MAX]);
const struct conn_ops *replica_conn_ops(const struct resp_front *f);
/* `offset` is that of the open listeners. With 0, their connections are refused and closed. */
void replica_address_enable(struct resp_front *f, uint16_t offset);

static inline bool replica_address_is_enabled(const struct resp_front *f)
{
    return __atomic_load_n(&f->replica_port_offset, __ATOMIC_RELAXED) != 0 && cluster_has_slots(f);
}

static inline bool at_replica_address(const struct session *s)
{
    return GM_UNLIKELY(s->replica_port);
}

/* The master of the node's replica address. 0 if that address is not listed: it is not advertised, or the
 * node is down or not in the ISR of all the master's slots. */
uint32_t replica_master_of(const struct topology *v, const struct topo_node *n);
/* The same for this node. */
uint32_t replica_own_master(const struct session *s);
/* As cluster_node_address. Leaves the port unchanged if the node advertises no replica address. */
bool replica_node_address(struct session *s, const struct topo_node *n, char *host, size_t size,
                          uint16_t *ret_port);

/* At the replica address: whether the partition belongs to its master. */
bool replica_covers(const struct session *s, uint32_t partition);
/* At the replica address: true after writing an error, unless the address is listed. */
bool replica_refuse_unlisted(struct exec *x);
/* At the replica address: true after answering a command that a Redis Cluster replica would not run. */
bool replica_refuse(struct exec *x);

#endif
