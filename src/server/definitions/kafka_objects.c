/* Declared Kafka ACLs and topics. */
#include "base/diag.h"
#include "base/rand.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/reassignment.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/session.h"
#include "protocols/kafka/tiered_configs.h"
#include "server/definitions/private.h"

enum { TOPIC_PARTITIONS_MAX = 100000 };

#define PRINCIPAL_PREFIX SLICE_LIT("User:")

/* ---- ACLs ---- */

static bool parse_rule(const json_t *item, struct buf *space, struct topo_rule *ret, struct buf *why)
{
    const json_t *list = json_object_get(item, "operations");
    struct slice words[] = {item_text(item, "user"), SLICE_LIT(""), item_text(item, "resource")};
    struct buf operations = {0};
    bool good;

    if (slice_begins_with(words[0], PRINCIPAL_PREFIX))
        (void)slice_cut(&words[0], ':');
    buf_put_slice(&operations, api_slice(list));
    for (size_t i = 0; i < json_array_size(list); i++)
        buf_printf(&operations, "%s%s", i == 0 ? "" : ",", json_string_value(json_array_get(list, i)));
    if (operations.len != 0)
        words[1] = buf_slice(&operations);
    good = rule_parse(words, ARRAY_LEN(words), false, space, ret, why);
    ret->deny = slice_ieq(item_text(item, "deny"), "true");
    if (item_text(item, "host").data != NULL)
        ret->host = item_text(item, "host");
    buf_fini(&operations);
    return good;
}

static const char *rule_error(struct topo_rule rule, struct slice deny)
{
    struct rule_hosts hosts;

    if (deny.data != NULL && !rule.deny && !slice_ieq(deny, "false"))
        return "deny must be true or false";
    if (rule_kinds[rule.kind].face != FACE_KAFKA)
        return "the resource must be topic:NAME, group:NAME, transactional-id:NAME or cluster";
    if (rule.operations & ~(rule_kinds[rule.kind].operations | MAY_ALL))
        return "an operation does not apply to this kind of resource";
    if (!rule_hosts_read(rule.host, &hosts))
        return "host must be an address, or a range such as 10.0.0.0/8";
    rule.operations &= -rule.operations; /* a stored rule has one operation */
    return rule_check(&rule);
}

bool declared_acl_check(const struct definitions *d, const json_t *item, struct buf *why)
{
    struct buf space = {0}, reason = {0};
    struct topo_rule rule;
    bool good = parse_rule(item, &space, &rule, &reason) ||
                item_error(item, why, "%.*s", (int)reason.len, (const char *)reason.data);
    const char *error = good ? rule_error(rule, item_text(item, "deny")) : NULL;

    (void)d;
    buf_fini(&space);
    buf_fini(&reason);
    return error == NULL ? good : item_error(item, why, "%s", error);
}

void declared_acl_plan(const struct definitions *d, const struct server *s, const json_t *item,
                       struct buf *command)
{
    const struct topology *v = topology_pin(s->topology);
    struct buf space = {0};
    struct topo_rule rule, one;

    (void)d;
    CHECK(parse_rule(item, &space, &rule, NULL));
    one = rule;
    for (one.operations = 1; one.operations != 0; one.operations <<= 1)
        if ((rule.operations & one.operations) && !topo_rule_exists(v, &one))
            topo_cmd_rules_change(command, true, &one);
    topology_unpin(s->topology);
    buf_fini(&space);
}

/* ---- topics ---- */

static bool read_configs(const json_t *item, struct buf *pairs, struct buf *why)
{
    json_t *config = json_object_get(item, "config"), *value;
    const char *name;
    char reason[512];

    json_object_foreach (config, name, value) {
        if (strcmp(name, API_PLACE) == 0)
            continue;
        if (!json_is_string(value))
            return item_error(config, why, "%s must be a single value", name);
        if (kafka_topic_config_check(slice_str(name), api_slice(value), reason, sizeof(reason)) != 0)
            return item_error(config, why, "%s", reason);
        kafka_config_pairs_put(pairs, slice_str(name), api_slice(value));
    }
    return true;
}

/* ret->configs borrows from `pairs`. */
static bool read_topic(const json_t *item, int64_t default_partitions, struct buf *pairs,
                       struct topo_topic *ret, struct buf *why)
{
    struct slice given = item_text(item, "partitions");
    int64_t partitions;
    const char *error;

    *ret = (struct topo_topic){.name = item_text(item, "name"), .replication_factor = -1};
    if (!kafka_topic_name_ok(ret->name) || kafka_topic_is_reserved(ret->name))
        return item_error(item, why, "the topic name is invalid or reserved");
    if (!read_configs(item, pairs, why))
        return false;
    ret->configs = buf_slice(pairs);
    partitions = topo_is_redis_stream(ret) ? 1 : default_partitions;
    if (given.data != NULL &&
        (!slice_to_i64(given, &partitions) || partitions < 1 || partitions > TOPIC_PARTITIONS_MAX))
        return item_error(item, why, "partitions must be from 1 to %d", TOPIC_PARTITIONS_MAX);
    ret->partitions = (uint32_t)partitions;
    error = topo_redis_stream_refusal(ret, NULL);
    return error == NULL || item_error(item, why, "%s", error);
}

bool declared_topic_check(const struct definitions *d, const json_t *item, struct buf *why)
{
    struct buf pairs = {0};
    struct topo_topic topic;
    bool good = read_topic(item, 1, &pairs, &topic, why);

    (void)d;
    buf_fini(&pairs);
    return good;
}

static bool differs(const struct topo_topic *declared, const struct topo_topic *existing)
{
    for (struct reader r = reader_of(declared->configs); reader_left(&r) > 0;) {
        struct slice name = reader_lslice(&r), value = reader_lslice(&r);

        if (!slice_eq(topo_pairs_get(existing->configs, name), value))
            return true;
    }
    return declared->partitions != existing->partitions;
}

/* An existing topic is never changed: restoring a shorter retention would delete records. */
void declared_topic_plan(const struct definitions *d, const struct server *s, const json_t *item,
                         struct buf *command)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *old = topo_topic_find(v, item_text(item, "name"));
    int64_t partitions = old != NULL ? old->partitions : CONFIG_GET(s->config, kafka_num_partitions);
    struct buf pairs = {0}, why = {0};
    struct topo_topic topic;
    bool good = read_topic(item, partitions, &pairs, &topic, &why);
    const char *refusal =
        good && old == NULL ? kafka_tiering_refusal(s->config, v, topic.configs, NULL) : NULL;

    (void)d;
    if (refusal != NULL)
        good = item_error(item, &why, "%s", refusal);
    if (good && old != NULL && differs(&topic, old))
        good = item_error(item, &why, "the topic exists with other settings, which are kept");
    if (good && old == NULL && topo_factor_is_below_min_insync(v, &topic))
        good = item_error(item, &why, "min.insync.replicas " TOPO_FACTOR_TOO_LOW);
    if (good && old == NULL && kafka_topic_collision(v, topic.name) != NULL)
        good = item_error(item, &why, "the name differs from that of an existing topic only in . and _");
    if (!good) {
        diag_warn("a declared topic was not applied", "why=\"%.*s\"", (int)why.len, (const char *)why.data);
    } else if (old == NULL) {
        rand_secure(topic.uuid, sizeof(topic.uuid));
        topo_cmd_topic_create(command, &topic);
    }
    topology_unpin(s->topology);
    buf_fini(&pairs);
    buf_fini(&why);
}
