/* Rewrites a snapshot's cluster id. state.h describes the header fields. */
#include "kv/snapshot_cluster_id.h"

#include "base/crc32c.h"
#include "base/fileio.h"
#include "kv/state.h"

int kv_snapshot_adopt(int fd, const uint8_t cluster_id[16])
{
    uint8_t h[SNAPSHOT_HEADER];
    int err = file_pread_all(fd, h, sizeof(h), 0);

    if (err != 0)
        return err;
    memcpy(h + 8, cluster_id, 16);
    be32_put(h + SNAPSHOT_HEADER - 4, crc32c(0, h, SNAPSHOT_HEADER - 4));
    return file_pwrite_all(fd, h, sizeof(h), 0);
}
