/* Topology events (gomsg-events(7)): what an entry of the topology's log has changed.
 *
 * An event follows from the entry and the state before it alone, so every node makes the same events
 * with the same ids, and none travels between nodes. The control worker notes the latest in a ring,
 * one a process, without encoding them; a thread of the server reads it at its own pace.
 *
 * Any thread, unless a function says otherwise. */
#ifndef GM_CLUSTER_TOPOLOGY_EVENTS_EVENTS_H
#define GM_CLUSTER_TOPOLOGY_EVENTS_EVENTS_H

#include "cluster/topology/topology.h"

#define EVENTS_CHANNEL "__gomsg__:events"
#define EVENTS_TOPIC SLICE_LIT("__gomsg_events")
#define EVENTS_EXCHANGE SLICE_LIT("amq.gomsg.events")
#define EVENTS_VHOST SLICE_LIT("/")
/* The log does not say who led a term, so each controller puts its node id and term here. */
#define EVENTS_CONTROLLER_SETTING "events.controller"

enum topo_event_type {
#define X(NAME, type, name) EVENT_##NAME,
#include "cluster/topology/events/events.def"
#undef X
};

struct topo_event_id {
    uint64_t index;   /* of the entry */
    uint32_t ordinal; /* within it, from 1; 0 stands before the entry's first */
};

static inline bool topo_event_is_before(struct topo_event_id a, struct topo_event_id b)
{
    return a.index != b.index ? a.index < b.index : a.ordinal < b.ordinal;
}

struct topo_event {
    struct topo_event_id id;
    int64_t wall_ms; /* of the entry's proposer; 0: not known */
    enum topo_event_type type;
    struct slice members;     /* JSON, each with a comma in front; no text of users */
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
void topo_events_open(void);  /* before the topology is opened; without it nothing is noted */
void topo_events_close(void); /* after it was closed */

/* On the thread that applies the log. */
void topo_events_note(const struct topo_entry *entry);
void topo_events_skip(uint64_t index); /* a snapshot stands for the entries up to this one */
void topo_events_publish(void);        /* the view shows all that was noted: now it may be read */

/* Copies up to `max` events behind *cursor to `out`, and moves the cursor. The first is a gap when some
 * are not kept any more. */
void topo_events_read(struct topo_event_id *cursor, unsigned max, struct buf *out);
/* The next of those copies, borrowed from them; false: there is none. */
bool topo_events_next(struct reader *copies, struct topo_event *ret);

/* Cursors. */
struct topo_event_id topo_events_end(void);
/* Before the latest events, as far back as none is older than this. */
struct topo_event_id topo_events_since(int64_t wall_ms);
/* Before the last event of this type and name; zeros when that is not kept. */
struct topo_event_id topo_events_find(enum topo_event_type type, struct slice name);

/* For the one reader: returns when the end is behind `seen`, after topo_events_wake, or after so long
 * (0: no limit). */
void topo_events_wait(struct topo_event_id seen, uint32_t wait_ms);
void topo_events_wake(void);

/* ---- events_targets.c: commands that make the topic and the exchange, at their first use ---- */
void topo_events_topic_command(struct buf *out);
void topo_events_exchange_command(struct buf *out);

#endif
