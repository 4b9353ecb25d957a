/* The rules between the configs of a tiered topic (KIP-405, KIP-950). Any thread. */
#ifndef GM_KAFKA_TIERED_CONFIGS_H
#define GM_KAFKA_TIERED_CONFIGS_H

#include "cluster/topology/topology.h"
#include "config/config.h"

enum { KAFKA_LOCAL_IS_TOTAL = -2 }; /* of local.retention.ms and local.retention.bytes */

/* Why a topic cannot have these configs, or NULL. `before` is NULL for a new topic. */
const char *kafka_tiering_refusal(const struct config *cfg, const struct topology *v, struct slice configs,
                                  const struct topo_topic *before);

#endif
