/* Pushing topology events (gomsg-events(7)) to the clients of the three protocols. Private to src/server.
 *
 * One thread reads the ring of cluster/topology/events/events.h. Each way out has a cursor of its own, which is
 * only moved on while nobody listens there: then no event is encoded. */
#ifndef GM_SERVER_EVENTS_H
#define GM_SERVER_EVENTS_H

#include "cluster/topology/events/events.h"
#include "server/internal.h"

/* ---- events.c ---- */
void server_events_start(struct server *s); /* on the main thread, before the node takes partitions */
void server_events_stop(struct server *s);  /* the same, while the workers run */
void server_events_free(struct server *s);  /* after the topology was closed */
/* On the control worker: this node has become the controller. */
void server_events_leading(struct server *s, uint64_t term);
/* Any thread: this node begins to hand a partition over. */
void server_events_handover(struct server *s, uint32_t partition);

/* The next events behind the cursor, encoded: for each its id, type and JSON, with their lengths. False:
 * there are none. */
bool events_encode_next(struct topo_event_id *cursor, struct buf *ret_messages);

/* ---- events_topic.c: the thread's ---- */
struct events_topic {
    struct stream *stream; /* counted; NULL: this node does not write the topic */
    uint64_t topic_id;
    int32_t epoch;
    struct topo_event_id cursor;
    uint64_t ahead_us; /* since when the topic has events that this node has not; 0: it has none */
    struct batch_builder batch;
};
/* Appends what the topic lacks, if this node leads it. False: that has to be tried again. */
bool events_topic_turn(struct events_topic *t, struct server *s);
void events_topic_fini(struct events_topic *t);

/* ---- events_leaders.c: maintenance notifications; the thread's ---- */
struct events_leaders {
    struct topo_event_id cursor;
    uint32_t *told;             /* owned, by partition: the leader that clients were told last */
    uint64_t sequence;          /* of the next end */
    uint64_t first_us, last_us; /* of the changes that were not told yet; 0: there are none */
    uint64_t begun_us;          /* a beginning was told, and no end; 0: not so */
};
void events_leaders_init(struct events_leaders *l, struct server *s);
void events_leaders_begin(struct events_leaders *l, struct server *s, uint32_t partition);
/* False: something is held back, and it has to be called again. `last`: it will not be. */
bool events_leaders_turn(struct events_leaders *l, struct server *s, bool last);
void events_leaders_fini(struct events_leaders *l);

#endif
