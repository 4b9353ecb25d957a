/* An *image* is what a standby copies from its source's topology, as base/sorted_pairs.h. A key is a kind
 * followed by the object's key in its map. Objects have the encoding of topology snapshots (codec.c).
 *
 *   IMAGE_COUNTERS    no key          be64 next id | be64 next producer id | be32 defaults_level
 *   IMAGE_PARTITION   be32 index      be32 leader epoch | u8 use | u8 factor
 *   IMAGE_END         be32 partition | u8 log kind | be64 id | be32 index      struct link_end as varints
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_IMAGE_H
#define GM_CLUSTER_TOPOLOGY_IMAGE_H

#include "base/sorted_pairs.h"
#include "cluster/topology/topology.h"

/* The numbers are on disk. An object refers only to kinds before its own. */
enum image_kind {
    IMAGE_COUNTERS,
    IMAGE_PARTITION,
    IMAGE_SLOTS,
    IMAGE_VHOST,
    IMAGE_USER,
    IMAGE_PERMISSION,
    IMAGE_RULE,
    IMAGE_PARAMETER,
    IMAGE_EXCHANGE,
    IMAGE_QUEUE,
    IMAGE_BINDING,
    IMAGE_TOPIC,
    IMAGE_SETTING,
    IMAGE_END,
};

/* Both append to `out`: all kinds before IMAGE_END, and the stored recovery point. */
void topo_image_definitions(const struct topology *v, struct buf *out);
void topo_image_ends(const struct topology *v, struct buf *out);

/* Whether an entry of a patch replaces a queue or topic with another of the same name. */
bool topo_image_replaces_logs(const struct topology *v, const struct key_value *change);

/* The epoch of a main log's position if the partition was offline. Its topics are at an earlier point. */
enum { LINK_EPOCH_OFFLINE = -2 };

/* A log's position at a recovery point. Logs that were never written have none, except for main logs. */
struct link_end {
    uint32_t partition, index;
    uint8_t kind; /* enum log_kind */
    uint64_t id;

    int64_t start, end;
    int32_t epoch;         /* of the last record; -1: unknown */
    uint32_t record_bytes; /* average */
};

void link_end_put(struct buf *out, const struct link_end *e);
void link_end_put_deletion(struct buf *out, const struct link_end *e);
/* Skips deletions and other kinds. */
bool link_end_next(struct reader *pairs, struct link_end *ret);

bool link_end_next_deletion(struct reader *pairs, struct link_end *ret); /* sets only the log's name */
/* Looks up the log that `e` names in the stored recovery point. */
bool topo_link_end(const struct topology *v, struct link_end *e);
void topo_link_ends_of(const struct topology *v, uint32_t partition, struct buf *out);
/* Whether a standby has given the log another home since it stored its recovery point. */
bool topo_moved_since_point(const struct topology *v, const struct link_end *e);

#endif
