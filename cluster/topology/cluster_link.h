/* The link to another cluster, as the topology stores it (docs/internals/cluster-links.md). Pure; any thread.
 *
 *   "link"                 struct cluster_link; see cluster_link_encode
 *   "link.end.<log>"       a log's position at the recovery point: struct link_end
 *   "link.address.<node>"  where the other cluster reaches that node
 *   "link.consumers"       whether a diverged source runs its shovels (src/server/link/hold_consumers.c)
 *   "link.chunk.<n>"       part of a patch that is too large for one Raft entry */
#ifndef GM_CLUSTER_TOPOLOGY_CLUSTER_LINK_H
#define GM_CLUSTER_TOPOLOGY_CLUSTER_LINK_H

#include "cluster/topology/topology.h"

#define LINK_SETTING "link"
#define LINK_END_SETTING "link.end."
#define LINK_ADDRESS_SETTING "link.address."
#define LINK_CONSUMERS_SETTING "link.consumers"
#define LINK_CHUNK_SETTING "link.chunk."

enum {
    LINK_NAME_SIZE = 65,
    LINK_ADDRESSES_SIZE = 1024,
    LINK_PROBLEM_SIZE = 256,
    LINK_CHUNK_BYTES = 512 << 10
};

/* The numbers are on disk. */
enum link_role {
    LINK_SOURCE,    /* accepts writes; also a cluster without a link */
    LINK_DEMOTED,   /* a source during a switchover, or one that was replaced */
    LINK_RESETTING, /* truncates its logs to the history that it shares with the source */
    LINK_STANDBY,
    LINK_PROMOTING, /* has stopped fetching */
};

struct cluster_link {
    uint64_t version; /* increases with every update */
    enum link_role role;
    uint32_t generation; /* increases with every promotion */
    uint8_t peer_id[16];
    uint64_t throttle; /* bytes per second and node; 0: none */

    int64_t point_ms; /* the source's writes before this time are in the recovery point; 0: no point yet */
    uint64_t lag_bytes;
    bool partial; /* some logs are being copied again, so the point is not consistent */

    /* The last promotion. The state machine sets the epochs. */
    bool lossless;
    bool truncates;      /* leaders drop earlier epochs' records beyond the recovery point, until all have */
    int32_t first_epoch; /* of all partitions */
    int32_t lossy_epoch; /* first_epoch of the last promotion that may have lost writes; 0: none */

    /* Absent from settings that were stored before level 14. */
    uint64_t history; /* a source raises it for new recovery points; a standby has the last value received */
    bool drill;       /* the promotion is a test, and the peer is still production */
    bool starts_over; /* only in an update to LINK_RESETTING: nothing is shared with the source */

    /* From REPLACED_SOURCE_LEVEL on (src/server/link/replaced.c). */
    uint64_t replaced_version; /* the version of the peer's link that showed its promotion; 0: not replaced */
    uint32_t tolerated_generation; /* a peer's promotions up to this one do not replace this cluster */

    char name[LINK_NAME_SIZE];            /* empty: no link */
    char addresses[LINK_ADDRESSES_SIZE];  /* of the peer, comma-separated, as the administrator gave them */
    char advertised[LINK_ADDRESSES_SIZE]; /* as the peer reported them */
    char problem[LINK_PROBLEM_SIZE];      /* why the recovery point does not advance */
};

void cluster_link_encode(const struct cluster_link *l, struct buf *out);
bool cluster_link_decode(struct slice in, struct cluster_link *ret);
void topo_cluster_link(const struct topology *v, struct cluster_link *ret);
/* Both address lists, comma-separated. Owned. */
char *cluster_link_all_addresses(const struct cluster_link *l);

/* A source that refuses writes because it has learned of its standby's promotion. */
static inline bool link_is_replaced(const struct cluster_link *l)
{
    return l->role == LINK_DEMOTED && l->replaced_version != 0;
}

static inline bool topo_is_standby(const struct topology *v)
{
    return v->link_role != LINK_SOURCE;
}

/* A partition's own replication factor in this cluster; 0: the cluster's. A standby ignores a lower one, so that
 * the loss of a node costs it neither a topic nor the progress of its recovery point. */
unsigned topo_partition_factor(const struct topology *v, const struct topo_partition *p);

/* Applies a patch (image.h) and stores `next`. All but the last chunk of the patch must have been stored with
 * topo_cmd_link_chunk. ERR_MISMATCH: next->version is not the stored one, or the chunks differ. */
void topo_cmd_link_update(struct buf *out, const struct cluster_link *next, struct slice patch);
void topo_cmd_link_chunk(struct buf *out, struct slice patch, uint32_t index);

static inline uint32_t link_stored_chunks(struct slice patch)
{
    return (uint32_t)(patch.len / LINK_CHUNK_BYTES);
}

#endif
