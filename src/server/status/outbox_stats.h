/* What waits in the outboxes of the partitions that this node leads. Not on a worker. A partition that is
 * busy for long is left out, so that asking never hangs. */
#ifndef GM_SERVER_STATUS_OUTBOX_STATS_H
#define GM_SERVER_STATUS_OUTBOX_STATS_H

#include "server/internal.h"

admin_handler admin_outbox; /* a row a lane */
/* For the node's statistics: "waiting", "bytes", "full" (lanes), and "worst", the row of a lane that is full or
 * else has waited longest. Owned. */
json_t *server_outbox_summary(struct server *s);
void server_outbox_gauges(struct server *s);

#endif
