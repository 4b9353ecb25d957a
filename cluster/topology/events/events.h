/* Topology events (gomsg-events(7)) describe the changes made by a Raft log entry.
 *
 * Events depend only on the entry and the preceding state, so every node derives the same events with the
 * same ids, and none is sent between nodes. The control worker stores the latest ones unencoded in a
 * process-wide ring buffer, which a server thread reads at its own pace.
 *
 * Any thread, unless noted otherwise. */
#ifndef GM_CLUSTER_TOPOLOGY_EVENTS_EVENTS_H
#define GM_CLUSTER_TOPOLOGY_EVENTS_EVENTS_H

#include "cluster/topology/topology.h"

#define EVENTS_CHANNEL "__gomsg__:events"
#define EVENTS_TOPIC SLICE_LIT("__gomsg_events")
#define EVENTS_EXCHANGE SLICE_LIT("amq.gomsg.events")
#define EVENTS_VHOST SLICE_LIT("/")
/* The log does not record a term's leader, so each controller stores its node id and term here. */
#define EVENTS_CONTROLLER_SETTING "events.controller"

enum topo_event_type {
#define X(NAME, type, name) EVENT_##NAME,
#include "cluster/topology/events/events.def"
#undef X
};

struct topo_event_id {
    uint64_t index;   /* of the entry */
    uint32_t ordinal; /* within the entry, from 1; 0: before the first */
};

static inline bool topo_event_is_before(struct topo_event_id a, struct topo_event_id b)
{
    return a.index != b.index ? a.index < b.index : a.ordinal < b.ordinal;
}

struct topo_event {
    struct topo_event_id id;
    int64_t wall_ms; /* of the entry's proposer; 0: not known */
    enum topo_event_type type;
    struct slice members;     /* JSON members, each after a comma; no user-supplied text */
    struct slice name, vhost; /* any bytes */
};
typedef void topo_event_fn(const struct topo_event *e, void *arg); /* `e` is borrowed for the call */

/* ---- events_diff.c: pure ---- */
struct topo_entry {
    const struct topology *before, *after;
    const struct topology_change *changes;
    size_t changes_from, changes_to; /* those of this entry */
    int64_t wall_ms;
};
void topo_events_of(const struct topo_entry *entry, topo_event_fn *fn, void *arg);

/* ---- events_ring.c ---- */
void topo_events_open(void);  /* call before opening the topology to enable recording */
void topo_events_close(void); /* after it was closed */

/* On the thread that applies the log. */
void topo_events_record(const struct topo_entry *entry);
void topo_events_skip(uint64_t index); /* a snapshot replaced the entries up to `index` */
void topo_events_publish(void);        /* the view is published: make its events readable */

/* Copies up to `max` events after *cursor to `out` and advances the cursor. If events were evicted, the first
 * is a gap event. */
void topo_events_read(struct topo_event_id *cursor, unsigned max, struct buf *out);
/* Reads the next copied event, which borrows from `copies`. Returns false at the end. */
bool topo_events_next(struct reader *copies, struct topo_event *ret);

/* Cursors. */
struct topo_event_id topo_events_end(void);
/* The cursor before the trailing run of events that are no older than wall_ms. */
struct topo_event_id topo_events_since(int64_t wall_ms);
/* The cursor before the last event of this type and name; zeroed if the ring has none. */
struct topo_event_id topo_events_find(enum topo_event_type type, struct slice name);

/* For the single reader. Returns when there are events after `seen`, on topo_events_wake, or after wait_ms
 * (0: no limit). */
void topo_events_wait(struct topo_event_id seen, uint32_t wait_ms);
void topo_events_wake(void);

/* ---- events_create_topic_exchange.c: commands that create the topic and the exchange on first use ---- */
void topo_events_topic_command(struct buf *out);
void topo_events_exchange_command(struct buf *out);

#endif
