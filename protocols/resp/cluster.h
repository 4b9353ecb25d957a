/* What a cluster adds to RESP: whose slot a key is, and what a client is told that asked the wrong node.
 * https://redis.io/docs/reference/cluster-spec
 *
 * A partition is a contiguous range of slots, so a slot is never half here and half there: there is no ASK
 * phase, ASKING is accepted and changes nothing. The way to the right node costs a command nothing: it tries
 * the partition, and only when that refuses (ERR_NOT_LEADER and its kin) the topology is asked who leads.
 *
 * A partition that is being opened here is worth waiting for: the session is parked for a moment and tries
 * again (cluster_retry), for OPENING_MAX_MS at most.
 *
 * On the session's worker. On a node alone (no cluster mode) nothing of this is called. */
#ifndef GM_RESP_CLUSTER_H
#define GM_RESP_CLUSTER_H

#include "cluster/topology/topology.h"
#include "protocols/resp/exec.h"

#define CLUSTER_SLOTS 16384u
#define CLUSTER_NO_SLOT UINT32_MAX

struct cluster_retry;

static inline bool cluster_on(const struct resp_front *f)
{
    return f->o.cluster_mode;
}
/* resp.mode is primary (primary/primary.h). A standalone node can be in this mode, too. */
static inline bool primary_mode(const struct resp_front *f)
{
    return partitions_in_primary_mode(f->o.partitions);
}
/* Clients see a Redis Cluster: slots, MOVED and CROSSSLOT. */
static inline bool cluster_has_slots(const struct resp_front *f)
{
    return cluster_on(f) && !primary_mode(f);
}
/* This node leads the partition at this moment (its lease apart). */
bool cluster_leads(const struct resp_front *f, uint32_t partition);
/* It leads the partition or is handing it over. No other node answers for it then, and the handover
 * may be given up. */
bool cluster_answers_for(const struct resp_front *f, uint32_t partition);
/* The same, or it is elected and has yet to open it. Commands over all keys must not leave these out.
 * In primary mode they leave nothing out. */
bool cluster_covers(const struct resp_front *f, uint32_t partition);
/* The same for a client: at the replica address, the partitions of its master. */
bool cluster_session_covers(const struct session *s, uint32_t partition);
/* The command can run on a follower's keys without READONLY: in primary mode, on a standby or at the replica
 * address. Scripts fail at their first write. */
bool cluster_replica_serves(const struct exec *x);
/* True: this node has yet to open a partition, and the command is parked or an error was written. */
bool cluster_await_opening(struct exec *x);

/* The slot of all keys of the command; false: "CROSSSLOT …" was written. */
bool cluster_common_slot(struct exec *x, const struct command_keys *keys, uint32_t *ret_slot);
/* A partition could not be entered or left: writes MOVED, CLUSTERDOWN or the error's words; or sets
 * x->outcome to EXEC_PARKED, when it is worth trying again in a moment. `may_wait`: nothing was done yet. */
void cluster_refuse(struct exec *x, uint32_t slot, int err, bool may_wait);
/* Writes MOVED to the slot's leader, even if that is this node, or an error if there is none. */
void cluster_redirect(struct exec *x, uint32_t slot);
/* Whether the command, queued in a transaction or about a shard channel, is for this node at all: else MOVED,
 * CLUSTERDOWN or CROSSSLOT was written, or it is parked. `replica_too`: a replica will do. */
bool cluster_check_here(struct exec *x, uint32_t slot, bool replica_too);

/* The command is run again in a moment; false: it has waited long enough. Nothing of it was done yet. */
bool cluster_retry_later(struct exec *x);
bool cluster_retry_soon(struct exec *x); /* the same with the shortest delay */
/* Parks the command until `ms` after its first try. False: that time has passed. */
bool cluster_delay(struct exec *x, uint32_t ms);
/* Parks a read until a replica has applied up to `end`, for a few milliseconds at most. False: run it now. */
bool cluster_await_applied(struct exec *x, const struct partition *p, int64_t end);
/* The session waits for an opening partition no more (it got through, or goes away). */
void cluster_retry_end(struct session *s);
void cluster_retry_free(struct session *s);

static inline bool cluster_node_is_up(const struct topo_node *n)
{
    return n->state == TOPO_NODE_ACTIVE || n->state == TOPO_NODE_DRAINING;
}
/* The node that the client has connected to. */
uint32_t session_node(const struct session *s);
/* The topology setting of a node with listeners that are bound to databases: "BINDING:TLS:PORT ..." for each Redis
 * listener. BINDING is as session.binding, and port 0 stands for the advertised one. */
enum { DATABASE_PORTS_SETTING_MAX = 32 };
const char *database_ports_setting(uint32_t node, char name[DATABASE_PORTS_SETTING_MAX]);
/* Where a node is told to be: what it advertises, of ourselves else the address the client reached. False:
 * that node has no RESP listener. */
bool cluster_node_address(struct session *s, const struct topo_node *n, char *host, size_t size, uint16_t *ret_port);
/* How many nodes that are up hold copies of what this one leads. */
uint32_t cluster_followers(const struct resp_front *f);

#endif
