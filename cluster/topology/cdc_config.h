/* Stores change data capture (CDC) definitions in the topology, one setting "capture/NAME" each, from level 6
 * on.
 *
 *   be64 id | u8 database | u8 flags (1 before, 2 snapshot) | uvarint value_max |
 *   lslice match | lslice topic | lslice vhost | lslice exchange
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_CDC_CONFIG_H
#define GM_CLUSTER_TOPOLOGY_CDC_CONFIG_H

#include "base/features.h"
#include "cluster/topology/topology.h"

#define TOPO_CAPTURE_SETTING "capture/"

/* The events of a captured key. A routing key consists of the event, a dot and the key. */
#define CAPTURE_EVENT_SET "set"
#define CAPTURE_EVENT_DEL "del"
#define CAPTURE_EVENT_EXPIRED "expired"
#define CAPTURE_EVENT_EVICTED "evicted"
#define CAPTURE_EVENTS CAPTURE_EVENT_SET, CAPTURE_EVENT_DEL, CAPTURE_EVENT_EXPIRED, CAPTURE_EVENT_EVICTED

/* Its slices are borrowed. */
struct topo_capture {
    uint64_t id; /* random; a re-enabled capture gets a new one */
    struct slice name, match;
    struct slice topic, vhost, exchange; /* topic or exchange may be empty */
    uint32_t database;                   /* as in SELECT */
    uint32_t value_max;                  /* values up to this size are sent whole with each change */
    bool before, snapshot;
};

void topo_capture_put(struct buf *out, const struct topo_capture *c);
bool topo_capture_read(struct slice name, struct slice value, struct topo_capture *ret);
/* Ignores the ids. */
bool topo_captures_equal(const struct topo_capture *a, const struct topo_capture *b);

/* Ordered by name. */
void topo_each_capture(const struct topology *v, void (*fn)(const struct topo_capture *c, void *arg),
                       void *arg);
bool topo_is_capture_target(const struct topology *v, struct slice topic);
bool topo_database_is_captured(const struct topology *v, uint32_t database);

/* The next appended command applies only if all captures are still as in `v` (compare_and_set.h). */
void topo_cmd_guard_captures(struct buf *out, const struct topology *v);
void topo_cmd_capture_put(struct buf *out, const struct topo_capture *c);
void topo_cmd_capture_delete(struct buf *out, struct slice name); /* ERR_NOT_FOUND */

#endif
