/* Pushes topology changes to Redis clients (gomsg-events(7)), on the events channel and as maintenance
 * notifications. The server calls these functions from any thread while the workers run. */
#ifndef GM_RESP_ADMIN_TOPOLOGY_EVENTS_H
#define GM_RESP_ADMIN_TOPOLOGY_EVENTS_H

#include "base/slice.h"

struct resp_front;
struct session;

/* ---- topology_events.c ---- */
bool resp_events_wanted(struct resp_front *f); /* the channel has subscribers */
/* Publishes to this node's subscribers of the channel, never to patterns. Each entry in `messages` has a
 * length-prefixed id, type and text. */
void resp_events_publish(struct resp_front *f, struct slice messages);
bool resp_events_permitted(struct session *s); /* on its worker */

/* ---- maint_notifications.c ---- */
struct resp_move {
    uint32_t partition;
    uint32_t from, to; /* nodes */
};
/* This node begins to hand a partition over. */
void resp_maintenance_begin(struct resp_front *f, uint64_t sequence, uint32_t partition);
/* Announces leader changes, sorted by `from`, `to` and partition. Ends the maintenance even if `count` is 0.
 * Clients deduplicate by sequence number. */
void resp_maintenance_end(struct resp_front *f, uint64_t sequence, const struct resp_move *moves,
                          size_t count);

#endif
