/* What the coordinators of a cluster link ask a node about its logs (docs/internals/cluster-links.md). */
#ifndef GM_CLUSTER_REPLICATE_LINK_H
#define GM_CLUSTER_REPLICATE_LINK_H

#include "cluster/replicate/replicate.h"
#include "cluster/topology/cluster_link.h"

/* The numbers are on the wire. Each query covers the partitions that this node leads, unless noted. */
enum link_query_kind {
    LINK_MARK_ENDS, /* notes the end offsets; the partitions must be paused */
    LINK_LIST_ENDS, /* `result`: those offsets, as link_end pairs; ready once they are committed */
    /* `ends`: what differs from the stored point. `result`: logs that the source deleted, or during a promotion
     * those that are not at the point */
    LINK_FETCH_TO,
    LINK_CHECK_ROLE,      /* of all partitions: ready once the local replica has the role */
    LINK_LIST_DIVERGENT,  /* `ends`: the peer's promotion point. `result`: the ranges beyond it */
    LINK_CHECK_TRUNCATED, /* of all partitions: ready once a promotion has nothing left to truncate here */
    LINK_CHECK_CLEARED,   /* no partitions: fails unless the node may run shovels; the server answers it */
};

enum link_gap {
    LINK_GAP_NEW_LOG = 1,      /* a topic or durable queue was deleted before its records were fetched */
    LINK_GAP_STORED_LOG = 2,   /* the same, for one that the stored point has */
    LINK_GAP_STORED_POINT = 4, /* a log can no longer be truncated to the stored point */
};

struct link_query {
    enum link_query_kind kind;
    enum link_role role;                /* partitions in another role are skipped */
    uint64_t point;                     /* a random id */
    struct slice ends;                  /* borrowed */
    void (*done)(struct link_query *q); /* on a data worker */

    /* The answer. The caller zeroes it and frees the buffers. */
    struct buf ready; /* be32 partition indexes */
    struct buf result;
    uint8_t gaps;     /* enum link_gap */
    bool unreachable; /* this point can no longer be reached */
    uint64_t missing_bytes;
    char problem[LINK_PROBLEM_SIZE];

    /* private */
    struct mail mail;
    struct replication *replication;
    unsigned shard;
};

/* Any thread. */
void replication_link_query(struct replication *r, struct link_query *q);

#endif
