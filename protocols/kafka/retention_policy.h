/* Decides which retention applies to a topic and to committed offsets. A limit that somebody has set works as
 * in Kafka. The default deletes less (docs/kafka/compatibility.md). Any thread. */
#ifndef GM_KAFKA_RETENTION_POLICY_H
#define GM_KAFKA_RETENTION_POLICY_H

#include "cluster/topology/topology.h"
#include "config/config.h"
#include "stream/stream.h"

/* Whether the topic has no age limit because it holds another protocol's stream, and nobody has set one. */
bool kafka_topic_skips_default_retention(const struct config *cfg, const struct topology *v,
                                         const struct topo_topic *t);
/* The limits for both tiers together. The caller checks cleanup.policy. */
struct stream_retention kafka_topic_retention(const struct config *cfg, const struct topology *v,
                                              const struct topo_topic *t);
bool kafka_offsets_retention_is_explicit(const struct config *cfg);

#endif
