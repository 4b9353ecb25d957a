/* Settings as the Kafka protocol knows them: those of topics (topic_configs.def).
 * Any thread. */
#ifndef GM_KAFKA_CONFIG_TABLE_H
#define GM_KAFKA_CONFIG_TABLE_H

#include "config/config.h"
#include "cluster/topology/topology.h"

enum kafka_config_source { KAFKA_SOURCE_TOPIC = 1, KAFKA_SOURCE_STATIC = 4, KAFKA_SOURCE_DEFAULT = 5 };

struct kafka_config_row {
    const char *name;
    int8_t type;     /* ConfigType of the protocol */
    const char *def; /* "=field" or the value */
    int64_t least, most;
    const char *words, *synonym, *help;
};

#define KAFKA_CONFIG_TEXT 64
#define KAFKA_PRODUCER_IDLE_MS 86400000 /* producer.id.expiration.ms */

unsigned kafka_topic_config_count(void);
const struct kafka_config_row *kafka_topic_config_row(unsigned i);
const struct kafka_config_row *kafka_topic_config_find(struct slice name);
/* What holds when the topic sets nothing, as text; the source it comes from. */
enum kafka_config_source kafka_topic_config_default(const struct config *cfg,
                                                    const struct kafka_config_row *row,
                                                    char ret[KAFKA_CONFIG_TEXT]);
/* 0, or ERR_INVALID with a phrase in why[size]. `level`: the cluster's feature level. */
int kafka_topic_config_check(uint32_t level, struct slice name, struct slice value, char *why, size_t size);
bool kafka_config_is_list(const struct kafka_config_row *row);

struct kafka_cleanup {
    bool compact, drop; /* the words of cleanup.policy: compact and delete */
};
struct kafka_cleanup kafka_topic_cleanup(const struct topo_topic *t);
double kafka_topic_fraction(const struct topo_topic *t, const char *name); /* a setting of type DOUBLE */

/* A topic's set of settings (struct topo_topic's form: pairs, sorted by name): a copy with one set, or with
 * value.data == NULL removed. */
void kafka_config_pairs_put(struct buf *pairs, struct slice name, struct slice value);
struct slice kafka_config_pairs_get(struct slice pairs, struct slice name);

#endif
