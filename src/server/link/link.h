/* The link between a source and its standby cluster (docs/internals/cluster-links.md).
 *
 *   link.c            setup, and updates of the stored state
 *   peer.c            blocking requests to the other cluster
 *   serve_peer.c      answers them
 *   nodes.c           blocking requests to this cluster's nodes
 *   serve_nodes.c     answers them
 *   take_point.c      the source takes a recovery point
 *   follow.c          the standby's controller advances from point to point
 *   create.c          subcommands that make a cluster a standby
 *   repair.c          a standby replaces partitions whose replicas are lost
 *   switch.c          switchover, promotion, drills and deletion
 *   hold_consumers.c  whether a source may run shovels and federation links
 *   status.c          the listing and the metrics */
#ifndef GM_SERVER_LINK_LINK_H
#define GM_SERVER_LINK_LINK_H

#include "server/common/context.h"

struct replication;

enum { LINK_LAG_WARNING_MS = 10000 };

/* Whether the node needs the link's worker, which is the last one. */
bool links_are_enabled(const struct server *s);

/* On the main thread, in this order. All accept a server without links. */
int links_open(struct server *s); /* before the workers start */
struct tls *links_tls(const struct server *s);
void links_start(struct server *s, struct replication *replication);
void links_stop(struct server *s); /* while the workers and the bus run */
void links_free(struct server *s);

/* The other cluster was promoted or has newer data, and no administrator has declared this one production. */
bool links_are_outdated(const struct topology *v);
/* Why shovels and federation links must not run on this node, with advice; NULL: they may. Any thread. */
const char *links_hold_reason(struct server *s, const struct topology *v);

void links_register_metrics(struct server *s);

admin_handler admin_link_list, admin_link_create, admin_link_rejoin, admin_link_throttle,
    admin_link_switchover, admin_link_promote, admin_link_drill, admin_link_release, admin_link_delete;

/* On a standby: whether the partition was offline on the source at the recovery point. */
bool link_partition_is_behind(const struct topology *v, uint32_t partition);

#endif
