/* Copies the remote records of a backup to another bucket or prefix, in the layout that a cluster reads. The copy
 * has its own claims, so that it is pruned by the usual rules. Errors are described in `why`. */
#ifndef GM_CLUSTER_BACKUP_REMOTE_COPY_H
#define GM_CLUSTER_BACKUP_REMOTE_COPY_H

#include "base/map.h"
#include "cluster/backup/remote_records.h"

struct remote_copy {
    struct s3 *from, *to;
    uint32_t grace_s;
    uint64_t copied_objects, copied_bytes;
};

/* Claims the objects, copies those that are missing, and makes m->remote refer to them. */
int remote_copy_add(struct remote_copy *c, struct manifest *m, struct buf *why);
/* Releases the claims of that cluster's copies that were deleted or never completed, and deletes the objects that
 * none needs. `kept` has the tokens of the others. No other copy may be running. */
int remote_copy_prune(struct remote_copy *c, const uint8_t cluster_id[16], const struct map *kept,
                      struct buf *why);

#endif
