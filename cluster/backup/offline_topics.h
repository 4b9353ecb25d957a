/* A partition that has only topics and fewer than three replicas goes offline with a single node. A backup
 * continues without it. The manifest needs no field for that, because its topology shows no leader. No I/O. */
#ifndef GM_CLUSTER_BACKUP_OFFLINE_TOPICS_H
#define GM_CLUSTER_BACKUP_OFFLINE_TOPICS_H

#include "cluster/backup/manifest.h"

struct offline_log {
    struct slice topic;
    uint32_t index, partition;
    uint64_t id;
};

/* Adds an empty main log for each such partition. The manifest must be sorted, and stays so. */
void manifest_add_offline_partitions(struct manifest *m);
/* Visits their topic partitions. */
void manifest_each_offline_log(const struct manifest *m, void (*fn)(const struct offline_log *l, void *arg),
                               void *arg);

#endif
