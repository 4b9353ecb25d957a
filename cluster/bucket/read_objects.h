/* Reads the remote records of a topic partition without a node, for gomsgctl. The requests block. */
#ifndef GM_CLUSTER_BUCKET_READ_OBJECTS_H
#define GM_CLUSTER_BUCKET_READ_OBJECTS_H

#include "cluster/bucket/object_manifest.h"

/* Verifies it. Returns ERR_CORRUPT or the error of the request, described in `why`. */
int object_download(struct s3 *s3, const struct tier_place *p, const struct tier_object *o, struct buf *ret,
                    struct tier_block ret_blocks[BLOCKS_MAX], struct buf *why);

/* Gets whole batches, of which the first may begin before the requested offset, and an array of the struct
 * stream_txn that were aborted and reach into them. Returns 0 to continue. */
typedef int object_batches_fn(void *arg, struct slice batches, struct slice aborted);

/* Downloads and verifies the objects of a catalog that has the records from `from` up to `to`, in order. `fn` may
 * be NULL. Returns ERR_NOT_FOUND, ERR_CORRUPT or the error of a request, described in `why`; or that of `fn`. */
int objects_read(struct s3 *s3, const struct tier_place *p, const struct catalog *c, int64_t from, int64_t to,
                 object_batches_fn *fn, void *arg, struct buf *why);

#endif
