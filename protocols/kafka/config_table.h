/* Settings as the Kafka protocol knows them: those of topics (topic_configs.def).
 * Any thread. */
#ifndef GM_KAFKA_CONFIG_TABLE_H
#define GM_KAFKA_CONFIG_TABLE_H

#include "config/config.h"
#include "cluster/topology/topology.h"

/* ConfigSource, ConfigType and ConfigOperation of the protocol. */
enum kafka_config_source { KAFKA_SOURCE_TOPIC = 1, KAFKA_SOURCE_BROKER, KAFKA_SOURCE_CLUSTER, KAFKA_SOURCE_STATIC, KAFKA_SOURCE_DEFAULT };
enum { KAFKA_TYPE_BOOL = 1, KAFKA_TYPE_STRING = 2, KAFKA_TYPE_INT = 3, KAFKA_TYPE_LONG = 5, KAFKA_TYPE_DOUBLE = 6, KAFKA_TYPE_LIST = 7 };
enum { KAFKA_OP_SET, KAFKA_OP_DELETE, KAFKA_OP_APPEND, KAFKA_OP_SUBTRACT };

struct kafka_config_row {
    const char *name;
    int8_t type;     /* ConfigType of the protocol */
    enum { KAFKA_LIVE, KAFKA_KEEPS, KAFKA_SHOWN, KAFKA_LEGACY } effect;
    const char *def; /* "=field" or the value */
    int64_t least, most;
    const char *words, *synonym, *help;
};

#define KAFKA_CONFIG_TEXT 64

unsigned kafka_topic_config_count(void);
const struct kafka_config_row *kafka_topic_config_row(unsigned i);
const struct kafka_config_row *kafka_topic_config_find(struct slice name);
/* What holds when the topic sets and inherits nothing, as text; the source it comes from. */
enum kafka_config_source kafka_topic_config_default(const struct config *cfg,
                                                    const struct kafka_config_row *row,
                                                    char ret[KAFKA_CONFIG_TEXT]);
/* 0, or ERR_INVALID with a phrase in why[size]. */
int kafka_topic_config_check(struct slice name, struct slice value, char *why, size_t size);
/* The same for a row under that name, and a value that is not null. */
int kafka_config_check(const struct kafka_config_row *row, const char *name, struct slice value,
                       char *why, size_t size);
/* A whole number as Java reads it: it may have a plus and zeros in front. */
bool kafka_config_number(struct slice value, int64_t *ret);
bool kafka_config_is_list(const struct kafka_config_row *row);
/* Adds or takes words of a list setting. */
void kafka_config_change_list(struct buf *out, struct slice was, struct slice words, bool add);
/* The brokers' default; SLICE_NONE: there is none, or the topic is spared it. */
struct slice kafka_topic_inherited(const struct config *cfg, const struct topo_topic *t,
                                   const struct kafka_config_row *row);

bool kafka_topic_config_is_listed(const struct topo_topic *t, const struct kafka_config_row *row);
/* The effective message.timestamp.before.max.ms or message.timestamp.after.max.ms. */
int64_t kafka_topic_timestamp_limit(const struct config *cfg, const struct topo_topic *t, const char *name);
/* A fast check; false means that the topic accepts records of any age. */
bool kafka_topic_may_limit_age(const struct config *cfg, const struct topo_topic *t);
double kafka_topic_fraction(const struct topo_topic *t, const char *name); /* a setting of type DOUBLE */

/* A topic's set of settings (struct topo_topic's form: pairs, sorted by name): a copy with one set, or with
 * value.data == NULL removed. */
void kafka_config_pairs_put(struct buf *pairs, struct slice name, struct slice value);

#endif
