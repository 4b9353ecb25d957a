/* Restores a backup into the data directory of a new cluster's node. Offline and single-threaded.
 * Errors are described in `why`. */
#ifndef GM_CLUSTER_BACKUP_RESTORE_H
#define GM_CLUSTER_BACKUP_RESTORE_H

#include "cluster/backup/directory.h"
#include "cluster/topology/identity.h"

struct restore_source {
    struct backup_folder *folder;
    const struct manifest *manifest;
    void (*progress)(void *arg, size_t bytes); /* `bytes` more bytes were read */
    void *arg;
    /* For a restore onto several nodes: this one's number from 1, their count, and a text that they share and
     * that no other restore has. With a count of 0, one node gets everything. */
    unsigned node, nodes;
    struct slice shared_id;
};

struct backup_contents {
    uint64_t queues, topics, users;
    uint64_t remote_bytes;      /* of tiered topics */
    uint32_t partitions_option; /* the value of cluster.total_partitions */
};

/* Reads all that a restore would, and writes nothing. */
int backup_verify(const struct restore_source *from, struct buf *why, struct backup_contents *ret);
/* `data_dir` must be empty or missing, and is emptied after an error. No node can start from it until
 * everything is verified and durable. */
int backup_restore(const struct restore_source *from, const char *data_dir, struct buf *why,
                   struct backup_contents *ret, struct identity *ret_identity);

#endif
