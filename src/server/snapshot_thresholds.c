/* Derives the partitions' snapshot thresholds from the options. */
#include "server/snapshot_thresholds.h"

#include "server/internal.h"

static uint64_t resolve(int64_t value)
{
    return value != 0 ? (uint64_t)value : PARTITION_PROPORTIONAL;
}

void server_set_snapshot_sizes(struct server *s)
{
    uint64_t log, keep = PARTITION_KEEP_NONE; /* a standalone node has no replicas that lag (rule 3) */

    if (s->partitions == NULL)
        return;
    log = resolve(CONFIG_GET(s->config, kv_snapshot_log_bytes));
    if (server_is_clustered(s))
        keep = resolve(CONFIG_GET(s->config, kv_snapshot_keep_bytes));
    partitions_set_snapshot_sizes(s->partitions, log, keep);
}
