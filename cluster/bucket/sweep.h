/* Deletes the objects that a tombstone allows to delete and that no claim needs. It uses only the bucket, so any
 * cluster may run it, and several at once. The requests block. */
#ifndef GM_CLUSTER_BUCKET_SWEEP_H
#define GM_CLUSTER_BUCKET_SWEEP_H

#include "cluster/bucket/claim_list.h"

struct sweep_result {
    uint64_t deleted, deleted_bytes;
    uint64_t kept;                 /* objects that an erasure names, but somebody needs */
    char keeper[CLAIM_NAME_BYTES]; /* of one of them: a claim, or the id of a cluster that has none */
    bool unfinished;               /* the time was up */
    bool pending;                  /* some tombstone or release has yet to take its full effect */
};

/* `claims` must be a recent listing. Deletes for at most `limit_ms`. `kept` counts only the objects of `topic`,
 * unless that is SLICE_NONE. */
int bucket_sweep(struct s3 *s3, struct claims *claims, uint32_t limit_ms, struct slice topic,
                 struct sweep_result *ret, struct buf *why);

#endif
