/* Reports a node's read-only settings under Kafka's broker config names. */
#include "protocols/kafka/admin/readonly_broker_configs.h"

#include <inttypes.h>

#include "base/check.h"
#include "protocols/kafka/admin/dynamic_broker_configs.h"
#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/listeners.h"
#include "stream/group_consumer_heartbeat.h"

enum { BOOL = 1, STRING = 2, INT = 3, LONG = 5, LIST = 7 };

struct emitter {
    void (*fn)(const struct kafka_node_config *c, void *arg);
    void *arg;
    struct buf text; /* the next value to emit */
};

static void emit(struct emitter *t, const char *name, int8_t type, enum kafka_config_source source)
{
    t->fn(&(struct kafka_node_config){name, type, (int8_t)source,
                                      t->text.len == 0 ? SLICE_LIT("") : buf_slice(&t->text), false, NULL},
          t->arg);
    buf_clear(&t->text);
}

static void emit_text(struct emitter *t, const char *name, int8_t type, const char *value)
{
    buf_put_str(&t->text, value);
    emit(t, name, type, KAFKA_SOURCE_STATIC);
}

static const char *protocol_of(const struct kafka_session *s, bool tls)
{
    return kafka_user(s).len != 0 ? (tls ? "SASL_SSL" : "SASL_PLAINTEXT") : tls ? "SSL" : "PLAINTEXT";
}

/* Appends NAME://ADDRESS. */
static void put_listener(struct buf *out, struct slice name, struct slice address)
{
    buf_put_str(out, out->len == 0 ? "" : ",");
    buf_put_slice(out, name);
    buf_put_str(out, "://");
    buf_put_slice(out, address);
}

static void emit_listeners(const struct kafka_session *s, struct emitter *t)
{
    const struct config *cfg = s->front->options.config;
    const struct config_list *lists[] = {&cfg->kafka_listen, &cfg->kafka_tls_listen};
    const struct topo_node *me = topo_node_find(kafka_view(s), (uint32_t)kafka_node_id(s));
    struct buf address = {0};

    for (unsigned tls = 0; tls < ARRAY_LEN(lists); tls++)
        if (lists[tls]->count != 0)
            put_listener(&t->text, slice_str(protocol_of(s, tls)), slice_str(lists[tls]->items[0]));
    for (const struct kafka_listener *l = s->front->listeners; l->front != NULL; l++)
        put_listener(&t->text, l->is.name, l->is.listen);
    emit(t, "listeners", STRING, KAFKA_SOURCE_STATIC);
    for (unsigned tls = 0; tls < ARRAY_LEN(lists); tls++) {
        struct kafka_endpoint at;

        if (s->listener == NULL && conn_is_tls(s->conn) == tls)
            kafka_endpoint_of(s, &at);
        else if (me == NULL || !topo_node_address(me, tls ? TOPO_KAFKA_TLS : TOPO_KAFKA, at.host,
                                                  sizeof(at.host), &at.port))
            continue;
        buf_clear(&address);
        buf_printf(&address, strchr(at.host, ':') != NULL ? "[%s]:%u" : "%s:%u", at.host, at.port);
        put_listener(&t->text, slice_str(protocol_of(s, tls)), buf_slice(&address));
    }
    for (const struct kafka_listener *l = s->front->listeners; l->front != NULL; l++)
        put_listener(&t->text, l->is.name, l->is.advertise);
    emit(t, "advertised.listeners", STRING, KAFKA_SOURCE_STATIC);
    buf_fini(&address);
    if (me != NULL && me->rack.len != 0) {
        buf_put_slice(&t->text, me->rack);
        emit(t, "broker.rack", STRING, KAFKA_SOURCE_STATIC);
    }
}

static int64_t retention_hours(const struct kafka_session *s, uint32_t node)
{
    struct kafka_config_values all;
    int64_t ms;

    kafka_broker_values(s, node, kafka_topic_config_find(SLICE_LIT("retention.ms")), &all);
    return !slice_to_i64(all.at[0].value, &ms) || ms < 0 ? -1 : MIN_OF(ms / 3600000, (int64_t)INT32_MAX);
}

static void emit_numbers(const struct kafka_session *s, uint32_t node, struct emitter *t)
{
    int64_t idle_ms = KAFKA_CONFIG(s, kafka_idle_timeout_ms);
    const struct {
        const char *name;
        int8_t type;
        int64_t value;
    } rows[] = {
        {"broker.id", INT, kafka_node_id(s)},
        {"connections.max.idle.ms", LONG, idle_ms == 0 ? -1 : idle_ms},
        {"default.replication.factor", INT, kafka_replication_factor(s)},
        {"group.consumer.heartbeat.interval.ms", INT, kafka_group_times(s, SLICE_NONE, false).heartbeat_ms},
        {"group.consumer.max.size", INT, CONSUMER_MEMBERS_MAX},
        {"group.consumer.session.timeout.ms", INT, KAFKA_CONFIG(s, kafka_group_session_timeout_ms)},
        {"group.initial.rebalance.delay.ms", INT, s->front->options.group_initial_rebalance_delay_ms},
        {"group.max.session.timeout.ms", INT, KAFKA_CONFIG(s, kafka_group_max_session_timeout_ms)},
        {"group.min.session.timeout.ms", INT, KAFKA_CONFIG(s, kafka_group_min_session_timeout_ms)},
        {"log.retention.hours", INT, retention_hours(s, node)},
        {"max.connections", INT, KAFKA_CONFIG(s, kafka_max_connections)},
        {"node.id", INT, kafka_node_id(s)},
        {"num.network.threads", INT, workers_count(s->front->options.workers)},
        {"num.partitions", INT, KAFKA_CONFIG(s, kafka_num_partitions)},
        {"offset.metadata.max.bytes", INT, KAFKA_CONFIG(s, kafka_offset_metadata_max_bytes)},
        {"offsets.retention.minutes", INT, KAFKA_CONFIG(s, kafka_offsets_retention_ms) / 60000},
        {"offsets.topic.replication.factor", INT, kafka_replication_factor(s)},
        {"producer.id.expiration.ms", INT, KAFKA_CONFIG(s, kafka_producer_id_expiration_ms)},
        {"socket.request.max.bytes", INT, KAFKA_CONFIG(s, kafka_max_request_bytes)},
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        buf_printf(&t->text, "%" PRId64, rows[i].value);
        emit(t, rows[i].name, rows[i].type, KAFKA_SOURCE_STATIC);
    }
}

/* Topic defaults that have no effect; dynamic_broker_configs.c reports the others. */
static void emit_fixed_defaults(struct emitter *t)
{
    for (unsigned i = 0; i < kafka_topic_config_count(); i++) {
        const struct kafka_config_row *row = kafka_topic_config_row(i);

        if (row->effect != KAFKA_SHOWN || row->synonym[0] == '\0')
            continue;
        buf_put_str(&t->text, row->def);
        emit(t, row->synonym, row->type, KAFKA_SOURCE_DEFAULT);
    }
}

void kafka_each_node_config(const struct kafka_session *s, uint32_t node,
                            void (*fn)(const struct kafka_node_config *c, void *arg), void *arg)
{
    struct emitter t = {fn, arg, {0}};

    emit_listeners(s, &t);
    emit_numbers(s, node, &t);
    emit_fixed_defaults(&t);
    emit_text(&t, "allow.everyone.if.no.acl.found", BOOL,
              KAFKA_CONFIG(s, kafka_allow_everyone_if_no_acl_found) ? "true" : "false");
    emit_text(&t, "auto.create.topics.enable", BOOL,
              KAFKA_CONFIG(s, kafka_auto_create_topics) ? "true" : "false");
    emit_text(&t, "auto.leader.rebalance.enable", BOOL, "true");
    emit_text(&t, "remote.log.storage.system.enable", BOOL,
              s->front->options.config->s3_bucket[0] != '\0' ? "true" : "false");
    emit_text(&t, "delete.topic.enable", BOOL, "true");
    emit_text(&t, "group.consumer.assignors", LIST, "uniform,range");
    emit_text(&t, "group.consumer.migration.policy", STRING, "bidirectional");
    emit_text(&t, "group.coordinator.rebalance.protocols", LIST, "classic,consumer,streams");
    emit_text(&t, "log.dirs", STRING, s->front->options.config->node_data_dir);
    emit_text(&t, "process.roles", LIST, "broker,controller");
    buf_fini(&t.text);
}
