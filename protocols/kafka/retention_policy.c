#include "protocols/kafka/retention_policy.h"

#include "base/check.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/topic_defaults.h"
#include "protocols/kafka/session.h"

enum { DEFAULT_MS = 7 * 24 * 3600 * 1000 }; /* of log.retention and kafka.offsets_retention */

/* The installed gomsg.yaml lists every default, and a cluster stores the defaults when it forms. So the default
 * value is an explicit setting only if it comes from another source. */
static bool is_explicit(const struct config *cfg, const char *option, int64_t value_ms)
{
    struct buf source = {0};
    bool stated;

    if (value_ms != DEFAULT_MS)
        return true;
    CHECK(config_get_source(cfg, option, &source) == 0);
    stated = slice_eq(buf_slice(&source), SLICE_LIT("command line")) ||
             slice_eq(buf_slice(&source), SLICE_LIT("runtime")) ||
             slice_begins_with(buf_slice(&source), SLICE_LIT("environment "));
    buf_fini(&source);
    return stated;
}

/* A broker default is not meant for a `spared` topic, so it can only extend that topic's default retention. */
static bool has_default_age(const struct config *cfg, const struct topo_topic *t)
{
    struct slice name = SLICE_LIT("retention.ms");

    return topo_pairs_get(t->configs, name).data == NULL &&
           (t->spared || topo_pairs_get(t->inherited, name).data == NULL) &&
           !is_explicit(cfg, "log.retention", CONFIG_GET(cfg, log_retention_ms));
}

bool kafka_topic_skips_default_retention(const struct config *cfg, const struct topology *v,
                                         const struct topo_topic *t)
{
    const struct topo_queue *q = topo_stream_queue(v, t->name);

    return (topo_is_redis_stream(t) || (q != NULL && q->owns_topic)) && has_default_age(cfg, t);
}

struct stream_retention kafka_topic_retention(const struct config *cfg, const struct topology *v,
                                              const struct topo_topic *t)
{
    bool is_default = has_default_age(cfg, t);

    return (struct stream_retention){.max_age_ms = kafka_topic_skips_default_retention(cfg, v, t)
                                                       ? -1
                                                       : kafka_topic_number(cfg, t, "retention.ms"),
                                     .max_bytes = kafka_topic_number(cfg, t, "retention.bytes"),
                                     .segment_ms = kafka_topic_number(cfg, t, "segment.ms"),
                                     .ages_from_append = is_default,
                                     .waits_for_sink = is_default && topo_topic_has_sink(v, t)};
}

bool kafka_offsets_retention_is_explicit(const struct config *cfg)
{
    return is_explicit(cfg, "kafka.offsets_retention", CONFIG_GET(cfg, kafka_offsets_retention_ms));
}
