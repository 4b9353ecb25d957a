/* Pushes topology events (gomsg-events(7)) to clients of the three protocols. Private to src/server.
 *
 * One thread reads the ring of cluster/topology/events/events.h. Each output has its own cursor. While an
 * output has no subscribers, its cursor advances without encoding any events. */
#ifndef GM_SERVER_TOPOLOGY_EVENTS_PUSH_H
#define GM_SERVER_TOPOLOGY_EVENTS_PUSH_H

#include "cluster/topology/events/events.h"
#include "server/internal.h"

/* ---- topology_events_push.c ---- */
void server_events_start(struct server *s); /* on the main thread, before the node takes partitions */
void server_events_stop(struct server *s);  /* the same, while the workers run */
void server_events_free(struct server *s);  /* after the topology was closed */
/* On the control worker: this node has become the controller. */
void server_events_leading(struct server *s, uint64_t term);
/* Any thread: this node begins to hand a partition over. */
void server_events_handover(struct server *s, uint32_t partition);

/* Encodes the events after the cursor, each as length-prefixed id, type and JSON. False if there are none. */
bool events_encode_next(struct topo_event_id *cursor, struct buf *ret_messages);

/* ---- topology_events_to_kafka.c: events thread only ---- */
struct events_topic {
    struct stream *stream; /* a reference; NULL: this node does not write the topic */
    uint64_t topic_id;
    int32_t epoch;
    struct topo_event_id cursor;
    uint64_t ahead_us; /* since when the topic is ahead of this node, or 0 */
    struct batch_builder batch;
};
/* Appends missing events if this node leads the topic. Returns false if a retry is needed. */
bool events_topic_step(struct events_topic *t, struct server *s);
void events_topic_fini(struct events_topic *t);

/* ---- Redis maintenance notifications: events thread only ---- */
struct events_leaders {
    struct topo_event_id cursor;
    uint32_t *announced;        /* owned; last announced leader per partition */
    uint64_t sequence;          /* of the next end notification */
    uint64_t first_us, last_us; /* times of unannounced changes; 0: none */
    uint64_t begun_us;          /* when a still open begin was announced, or 0 */
};
void events_leaders_init(struct events_leaders *l, struct server *s);
void events_leaders_begin(struct events_leaders *l, struct server *s, uint32_t partition);
/* Returns false if a notification is deferred and needs another call. `last`: this is the final call. */
bool events_leaders_step(struct events_leaders *l, struct server *s, bool last);
void events_leaders_fini(struct events_leaders *l);

#endif
