/* A snapshot of keys that comes from a backup. Any thread. */
#ifndef GM_KV_SNAPSHOT_ADOPT_H
#define GM_KV_SNAPSHOT_ADOPT_H

#include <stdint.h>

/* Makes the file another cluster's. It was checked before, and is open for reading and writing. */
int kv_snapshot_adopt(int fd, const uint8_t cluster_id[16]);

#endif
