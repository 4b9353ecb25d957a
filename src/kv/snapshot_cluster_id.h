/* Adapts a keyspace snapshot restored from a backup to its new cluster. Any thread. */
#ifndef GM_KV_SNAPSHOT_CLUSTER_ID_H
#define GM_KV_SNAPSHOT_CLUSTER_ID_H

#include <stdint.h>

/* Rewrites the cluster id in the header. The file must be validated, and open for reading and writing. */
int kv_snapshot_adopt(int fd, const uint8_t cluster_id[16]);

#endif
