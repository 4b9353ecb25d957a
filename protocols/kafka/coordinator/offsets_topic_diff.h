/* Computes the records that bring one partition of __consumer_offsets up to date. One thread at a time. */
#ifndef GM_KAFKA_COORDINATOR_OFFSETS_TOPIC_DIFF_H
#define GM_KAFKA_COORDINATOR_OFFSETS_TOPIC_DIFF_H

#include "cluster/topology/pmap.h"
#include "stream/group_store.h"

/* Zero-initialize. */
struct offsets_diff {
    struct pmap latest; /* by record key: the hash of its latest value; owns the entries */
    uint64_t comparisons;
    struct buf records; /* to be appended: lslice key | lslice value, empty for a tombstone */
};

/* Registers a record that is in the topic already. */
void offsets_diff_load(struct offsets_diff *d, struct slice key, struct slice value);
/* Adds the group's changes to `records`. `g` is NULL if it does not exist. Under the partition's lock. */
void offsets_diff_group(struct offsets_diff *d, struct kv_ctx *kv, struct slice id, const struct group *g);
void offsets_diff_fini(struct offsets_diff *d); /* leaves it empty */

#endif
