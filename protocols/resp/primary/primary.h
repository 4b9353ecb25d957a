/* Primary mode: the cluster looks like one Redis primary with read-only replicas.
 *
 * All keys are in PRIMARY_PARTITION. Its leader is the primary, and every other node reports itself as a
 * replica. A leader without a lease may have been replaced, so it serves nothing.
 *
 * Any worker. In cluster mode and on a standalone node, the predicates are false. */
#ifndef GM_RESP_PRIMARY_PRIMARY_H
#define GM_RESP_PRIMARY_PRIMARY_H

#include "protocols/resp/cluster.h"

#define PRIMARY_READONLY_ERROR "READONLY You can't write against a read only replica."

/* The node that the topology names as the primary; 0 during an election. */
uint32_t primary_node(const struct resp_front *f);
/* This node neither leads the keys nor is elected to. */
bool primary_is_follower(const struct resp_front *f);
/* Primary mode is configured but not yet in effect: the node is starting, or keys are moving. */
bool primary_mode_pending(const struct resp_front *f);
/* ROLE, INFO and HELLO report a replica: this node is a follower or has no lease. */
bool primary_reports_replica(const struct resp_front *f);
/* This node is in the ISR of the keys, and its topology is current. */
bool primary_link_is_up(const struct resp_front *f);

/* Returns true after answering a write on a follower with READONLY. */
bool primary_reject_write(struct exec *x);
/* The same for a read on a replica that has never caught up, or must not serve stale data. Also true if the
 * read was parked for a write that the replica has received. */
bool primary_reject_read(struct exec *x);
/* On a follower: whether primary_reject_read may park a read of this key. */
bool primary_key_is_pending(const struct resp_front *f, struct slice key);
bool primary_command_writes(const struct exec *x); /* for EXEC: any of its commands */
/* cluster_refuse in this mode. */
void primary_refuse(struct exec *x, int err, bool may_wait);
/* If this node has lost the primary role, or the lease as its holder, since the last call, disconnects the
 * clients that connected before. Returns resp_front.role_version. Any thread. */
uint32_t primary_check_deposed(struct resp_front *f);
bool primary_at_last_check(const struct resp_front *f);

#endif
