/* Reports a node's read-only settings under Kafka's broker config names, for tools and consoles. The values
 * are the effective ones; configs without an equivalent are omitted. On the session's worker. */
#ifndef GM_KAFKA_ADMIN_READONLY_BROKER_CONFIGS_H
#define GM_KAFKA_ADMIN_READONLY_BROKER_CONFIGS_H

#include "protocols/kafka/session.h"

struct kafka_node_config {
    const char *name;
    int8_t type;   /* ConfigType of the protocol */
    int8_t source; /* enum kafka_config_source */
    struct slice value;
    bool alterable;
    const struct kafka_config_values *synonyms; /* borrowed; NULL: only itself */
};

/* Visits the read-only configs; dynamic_broker_configs.h has the dynamic ones. `node` is this one or
 * TOPO_ALL_NODES. */
void kafka_each_node_config(const struct kafka_session *s, uint32_t node,
                            void (*fn)(const struct kafka_node_config *c, void *arg), void *arg);

#endif
