/* The topology in Sentinel's terms, shared by its replies and events. Any worker. */
#ifndef GM_RESP_PRIMARY_SENTINEL_STATE_H
#define GM_RESP_PRIMARY_SENTINEL_STATE_H

#include "base/address.h"
#include "config/config.h"
#include "protocols/resp/cluster.h"

#define SENTINEL_NO_SUCH_MASTER "ERR No such master with that name"

/* Events cover at most this many Sentinels. Replies list all of them. */
enum { SENTINEL_PEERS_MAX = 64, SENTINEL_ID_SIZE = 41 };

struct sentinel_state {
    uint32_t master; /* node ID; without a leader, the preferred replica; 0 while the cluster forms */
    int32_t epoch;
    bool has_lease;                           /* this node's view is current */
    bool is_up;                               /* the view is current, and `master` is the leader */
    struct topo_replica_set replicas, usable; /* without the master; usable: alive and in the ISR */
    uint32_t peer_count;
    uint32_t peers[SENTINEL_PEERS_MAX]; /* other nodes with a Sentinel port */
};

struct sentinel_quorum {
    uint32_t nodes, alive; /* all nodes */
    uint32_t needed;       /* a majority of the Raft voters */
};

struct sentinel_state sentinel_state_of(const struct resp_front *f);
struct sentinel_quorum sentinel_quorum_of(const struct resp_front *f);

/* The master names; none outside primary mode. Borrowed. */
struct config_list sentinel_names(const struct resp_front *f);
/* NULL for an unknown name. */
const char *sentinel_find_name(const struct resp_front *f, struct slice name);

/* A node's Redis address for this client. If it has none, returns false and sets "?" and port 0. */
bool sentinel_redis_address(struct session *s, uint32_t node, struct address *ret);
/* Where another node answers SENTINEL, on the kind of port that this client uses. */
bool sentinel_peer_address(struct session *s, uint32_t node, struct address *ret);
/* "HOST:PORT", with brackets for IPv6. The caller frees it. */
char *sentinel_address_text(const struct address *a);
/* 40 hex digits that identify a node across restarts. */
const char *sentinel_id(const struct resp_front *f, uint32_t node, char id[SENTINEL_ID_SIZE]);

#endif
