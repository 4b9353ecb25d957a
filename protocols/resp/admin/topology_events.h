/* What Redis clients are told of the topology without asking (gomsg-events(7)): the channel of events,
 * and maintenance notifications. The server calls these from any thread, while the workers run. */
#ifndef GM_RESP_ADMIN_TOPOLOGY_EVENTS_H
#define GM_RESP_ADMIN_TOPOLOGY_EVENTS_H

#include "base/slice.h"

struct resp_front;
struct session;

/* ---- topology_events.c ---- */
bool resp_events_wanted(struct resp_front *f); /* somebody subscribes to the channel */
/* To this node's subscribers of the channel, never to patterns. `messages`: for each its id, type and text,
 * with their lengths. */
void resp_events_publish(struct resp_front *f, struct slice messages);
bool resp_events_permitted(struct session *s); /* on its worker */

/* ---- maint_notifications.c ---- */
struct resp_move {
    uint32_t partition;
    uint32_t from, to; /* nodes */
};
/* This node begins to hand a partition over. */
void resp_maintenance_begin(struct resp_front *f, uint64_t sequence, uint32_t partition);
/* Partitions have other leaders; ascending by `from`, `to` and partition. It ends what was begun, also
 * without any. Clients take two with one sequence number for the same. */
void resp_maintenance_end(struct resp_front *f, uint64_t sequence, const struct resp_move *moves,
                          size_t count);

#endif
