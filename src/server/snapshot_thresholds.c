/* Derives the partitions' snapshot thresholds from the options. */
#include "server/snapshot_thresholds.h"

#include "server/internal.h"

/* Clusters formed below this feature level keep the fixed sizes unless the options are set. */
#define PROPORTIONAL_SINCE 8
#define FIXED_LOG_BYTES (UINT64_C(64) << 20)
#define FIXED_KEEP_BYTES (UINT64_C(256) << 20)

static uint64_t resolve(struct server *s, const char *option, int64_t value, uint64_t fixed)
{
    uint32_t formed_level;

    if (value != 0)
        return (uint64_t)value;
    formed_level = topology_pin(s->topology)->formed_level;
    topology_unpin(s->topology);
    return formed_level >= PROPORTIONAL_SINCE || config_is_set(s->config, option) ? PARTITION_PROPORTIONAL
                                                                                  : fixed;
}

void server_set_snapshot_sizes(struct server *s)
{
    uint64_t log, keep = PARTITION_KEEP_NONE; /* a standalone node has no replicas that lag (rule 3) */

    if (s->partitions == NULL)
        return;
    log = resolve(s, "kv.snapshot_log_bytes", CONFIG_GET(s->config, kv_snapshot_log_bytes), FIXED_LOG_BYTES);
    if (server_is_clustered(s))
        keep = resolve(s, "kv.snapshot_keep_bytes", s->config->kv_snapshot_keep_bytes, FIXED_KEEP_BYTES);
    partitions_set_snapshot_sizes(s->partitions, log, keep);
}
