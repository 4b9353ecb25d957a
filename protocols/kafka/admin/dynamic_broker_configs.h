/* Dynamic broker configs (KIP-226): topic defaults for one node or the whole cluster
 * (cluster/topology/topic_defaults.h). On the session's worker. */
#ifndef GM_KAFKA_ADMIN_DYNAMIC_BROKER_CONFIGS_H
#define GM_KAFKA_ADMIN_DYNAMIC_BROKER_CONFIGS_H

#include "protocols/kafka/admin.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/admin/readonly_broker_configs.h"

/* All values of one setting, Kafka's synonyms. The first is in force. */
struct kafka_config_values {
    struct {
        const char *name;   /* empty: brokers have no name for it */
        struct slice value; /* borrowed from the view, the topic or `text` */
        int8_t source;
    } at[4];
    unsigned count;
    char text[KAFKA_CONFIG_TEXT];
};

void kafka_topic_values(const struct kafka_session *s, const struct topo_topic *t,
                        const struct kafka_config_row *row, struct kafka_config_values *ret);
/* `node` is this one or TOPO_ALL_NODES, here and below. */
void kafka_broker_values(const struct kafka_session *s, uint32_t node, const struct kafka_config_row *row,
                         struct kafka_config_values *ret);
/* Visits all dynamic configs; Kerberos ones only if they are set. */
void kafka_each_broker_config(const struct kafka_session *s, uint32_t node,
                              void (*fn)(const struct kafka_node_config *c, void *arg), void *arg);
/* Reads the "Configs" at the position of `in`. Fails the item, or writes its command if one is needed. */
void kafka_broker_configs_alter(const struct kafka_session *s, uint32_t node, struct kin *in,
                                bool incremental, struct kafka_admin_item *item);

#endif
