#include "protocols/kafka/tiered_configs.h"

#include "cluster/topology/tiered_topics.h"
#include "cluster/topology/topic_defaults.h"
#include "protocols/kafka/session.h"

static const char *retention_refusal(const struct config *cfg, const struct topo_topic *t)
{
    static const struct {
        const char *local, *total, *too_large;
    } limits[] = {
        {"local.retention.ms", "retention.ms", "local.retention.ms must not be more than retention.ms"},
        {"local.retention.bytes", "retention.bytes",
         "local.retention.bytes must not be more than retention.bytes"},
    };

    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        int64_t local = kafka_topic_number(cfg, t, limits[i].local),
                total = kafka_topic_number(cfg, t, limits[i].total);

        if (local == KAFKA_LOCAL_IS_TOTAL || (local < 0 && total < 0))
            continue;
        if (local < 0 || (total >= 0 && local > total))
            return limits[i].too_large;
        if (local != total && !topo_topic_uploads(t))
            return "with remote.log.copy.disable, local retention must equal the total retention or be -2";
    }
    return NULL;
}

const char *kafka_tiering_refusal(const struct config *cfg, const struct topology *v, struct slice configs,
                                  const struct topo_topic *before)
{
    struct topo_topic t =
        before != NULL ? *before : (struct topo_topic){.inherited = topo_defaults(v, TOPO_ALL_NODES)};
    bool was_tiered = topo_topic_is_tiered(&t);

    t.configs = configs;
    if (was_tiered && !topo_topic_is_tiered(&t) && !topo_topic_discards_remote(&t))
        return "disabling remote.storage.enable deletes the remote records and needs "
               "remote.log.delete.on.disable=true; "
               "remote.log.copy.disable=true only stops uploads";
    if (!topo_topic_is_tiered(&t))
        return NULL;
    if (!was_tiered && cfg->s3_bucket[0] == '\0')
        return "remote.storage.enable needs the option s3.bucket";
    if (topo_topic_is_compacted(&t))
        return "a compacted topic cannot have remote.storage.enable";
    return retention_refusal(cfg, &t);
}
