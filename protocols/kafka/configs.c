/* DescribeConfigs 1-4, AlterConfigs 0-2 and IncrementalAlterConfigs 0-1 (KIP-339). Topics are served here,
 * groups and brokers by group_configs.c and dynamic_broker_configs.c. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"
#include "protocols/kafka/admin/dynamic_broker_configs.h"
#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/tiered_configs.h"
#include "protocols/kafka/time_slicing.h"

#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/reassignment.h"

enum { RESOURCE_TOPIC = 2, RESOURCE_BROKER = 4, RESOURCE_GROUP = 32 };

/* ---- DescribeConfigs ---------------------------------------------------------------------------------- */

struct describe {
    struct kafka_turns turns;
    struct kout *o;
    bool synonyms, documentation;
    struct kin keys; /* at the list of names asked for */
};

static bool asked(const struct describe *d, const char *name)
{
    struct kin keys = d->keys;
    int64_t n = kin_list(&keys, "ConfigurationKeys");

    if (n <= 0) /* as in Kafka, an empty list means all, like none */
        return true;
    for (; n > 0; n--)
        if (slice_eq(kin_elem_string(&keys), slice_str(name)))
            return true;
    return false;
}

static void put_synonym(struct kout *o, const char *name, struct slice value, int8_t source)
{
    kout_item(o);
    kout_str(o, "Name", name);
    kout_string(o, "Value", value);
    kout_i8(o, "Source", source);
}

static void put_synonyms(struct kout *o, const struct kafka_config_values *all)
{
    for (unsigned i = 0; i < all->count; i++)
        if (all->at[i].name[0] != '\0')
            put_synonym(o, all->at[i].name, all->at[i].value, all->at[i].source);
}

static void put_topic_setting(struct kafka_session *s, struct describe *d, const struct topo_topic *t,
                              const struct kafka_config_row *row)
{
    struct kafka_config_values all;
    struct kout *o = d->o;

    kafka_topic_values(s, t, row, &all);
    kout_item(o);
    kout_str(o, "Name", row->name);
    kout_string(o, "Value", all.at[0].value);
    kout_bool(o, "ReadOnly", false);
    kout_i8(o, "ConfigSource", all.at[0].source);
    kout_bool(o, "IsSensitive", false);
    kout_array(o, "Synonyms"); /* the most specific first, itself included */
    if (d->synonyms)
        put_synonyms(o, &all);
    kout_array_end(o);
    kout_i8(o, "ConfigType", row->type);
    kout_str(o, "Documentation", d->documentation ? row->help : NULL);
}

static void put_node_setting(const struct kafka_node_config *c, void *arg)
{
    struct describe *d = arg;

    if (!asked(d, c->name))
        return;
    kout_item(d->o);
    kout_str(d->o, "Name", c->name);
    kout_string(d->o, "Value", c->value);
    kout_bool(d->o, "ReadOnly", !c->alterable);
    kout_i8(d->o, "ConfigSource", c->source);
    kout_bool(d->o, "IsSensitive", false);
    kout_array(d->o, "Synonyms");
    if (d->synonyms && c->synonyms != NULL)
        put_synonyms(d->o, c->synonyms);
    else if (d->synonyms)
        put_synonym(d->o, c->name, c->value, c->source);
    kout_array_end(d->o);
    kout_i8(d->o, "ConfigType", c->type);
    kout_str(d->o, "Documentation", NULL);
}

static bool is_this_node(const struct kafka_session *s, struct slice name)
{
    int64_t id;

    return name.len == 0 || (slice_to_i64(name, &id) && id == kafka_node_id(s));
}

static uint32_t node_of(const struct kafka_session *s, struct slice name)
{
    return name.len == 0 ? TOPO_ALL_NODES : (uint32_t)kafka_node_id(s);
}

/* The code of a resource, with the topic when it is one. */
static int16_t check_resource(struct kafka_session *s, uint32_t operation, int8_t type, struct slice name,
                              const struct topo_topic **ret, const char **ret_why)
{
    int16_t refusal = type == RESOURCE_TOPIC ? kafka_refusal(s, RULE_TOPIC, operation, name) : kafka_cluster_refusal(s, operation);

    *ret = NULL;
    *ret_why = refusal == 0 ? NULL : kafka_error_text(refusal);
    if (refusal != 0)
        return refusal;
    if (type == RESOURCE_TOPIC) {
        if (!kafka_topic_name_ok(name)) {
            *ret_why = kafka_error_text(KAFKA_ERR_INVALID_TOPIC_EXCEPTION);
            return KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
        }
        *ret = topo_topic_find(kafka_view(s), name);
        if (*ret == NULL)
            *ret_why = kafka_error_text(KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
        return *ret == NULL ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION : 0;
    }
    if (type == RESOURCE_GROUP) {
        if (name.len != 0 && name.len <= INT16_MAX && memchr(name.data, 0, name.len) == NULL)
            return 0;
        *ret_why = kafka_error_text(KAFKA_ERR_INVALID_GROUP_ID);
        return KAFKA_ERR_INVALID_GROUP_ID;
    }
    if (type == RESOURCE_BROKER && is_this_node(s, name))
        return 0;
    *ret_why =
        type == RESOURCE_BROKER ? "Unexpected broker id, expected that of this node or empty string" : "only topics, groups and nodes have settings here";
    return KAFKA_ERR_INVALID_REQUEST;
}

static void put_resource(struct kafka_session *s, struct describe *d)
{
    struct kin *in = &d->turns.in;
    int8_t type = kin_i8(in, "ResourceType", 0);
    struct slice name = kin_string(in, "ResourceName");
    const struct topo_topic *t;
    const char *why;
    int16_t code = check_resource(s, MAY_DESCRIBE_CONFIGS, type, name, &t, &why);

    d->keys = *in;
    kout_item(d->o);
    kout_i16(d->o, "ErrorCode", code);
    kout_str(d->o, "ErrorMessage", why);
    kout_i8(d->o, "ResourceType", type);
    kout_string(d->o, "ResourceName", name);
    kout_array(d->o, "Configs");
    for (unsigned i = 0; t != NULL && i < kafka_topic_config_count(); i++)
        if (kafka_topic_config_is_listed(t, kafka_topic_config_row(i)) && asked(d, kafka_topic_config_row(i)->name))
            put_topic_setting(s, d, t, kafka_topic_config_row(i));
    if (code == 0 && type == RESOURCE_BROKER) {
        kafka_each_node_config(s, node_of(s, name), put_node_setting, d);
        kafka_each_broker_config(s, node_of(s, name), put_node_setting, d);
    }
    if (code == 0 && type == RESOURCE_GROUP)
        kafka_each_group_config(s, name, put_node_setting, d);
    kout_array_end(d->o);
}

static void describe_free(struct kafka_turns *t)
{
    mem_free(CONTAINER_OF(t, struct describe, turns));
}

int kafka_handle_describe_configs(struct kafka_session *s, struct kafka_request *rq)
{
    struct describe *d;
    struct kin flags;

    if (s->turns == NULL) {
        d = mem_zalloc(sizeof(*d));
        kafka_turns_begin(s, rq, &d->turns, describe_free);
        d->o = &d->turns.reply.out;
        kin_init(&flags, rq->api->request, rq->version, rq->body);
        d->synonyms = kin_bool(&flags, "IncludeSynonyms", false);
        d->documentation = kin_bool(&flags, "IncludeDocumentation", false);
        kout_i32(d->o, "ThrottleTimeMs", 0);
        (void)kin_array(&d->turns.in, "Resources");
        kout_array(d->o, "Results");
    }
    d = CONTAINER_OF(kafka_turns_resume(s, rq), struct describe, turns);
    while (kin_item(&d->turns.in)) {
        put_resource(s, d);
        if (kafka_turn_is_over(&d->turns))
            return kafka_turns_yield(&d->turns);
    }
    kout_array_end(d->o);
    return kafka_turns_end(&d->turns);
}

/* ---- changing ----------------------------------------------------------------------------------------- */

static void apply_one(const struct config *cfg, const struct topo_topic *t,
                      struct kafka_admin_item *item, struct buf *pairs, struct slice name, int8_t op, struct slice value)
{
    const struct kafka_config_row *row = kafka_topic_config_find(name);
    struct buf list = {0};
    char why[KAFKA_ADMIN_WHY], text[KAFKA_CONFIG_TEXT];

    if (op == KAFKA_OP_DELETE && row != NULL) {
        kafka_config_pairs_put(pairs, name, SLICE_NONE);
        return;
    }
    if (op == KAFKA_OP_APPEND || op == KAFKA_OP_SUBTRACT) {
        struct slice was;

        if (row == NULL || !kafka_config_is_list(row) || value.data == NULL) {
            kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG,
                             "Can't %s to key %.*s because its type is not LIST.",
                             op == KAFKA_OP_APPEND ? "APPEND" : "SUBTRACT", (int)MIN_OF(name.len, (size_t)100),
                             (const char *)name.data);
            return;
        }
        was = topo_pairs_get(buf_slice(pairs), name);
        if (was.data == NULL)
            was = kafka_topic_inherited(cfg, t, row);
        if (was.data == NULL) {
            (void)kafka_topic_config_default(cfg, row, text);
            was = slice_str(text);
        }
        kafka_config_change_list(&list, was, value, op == KAFKA_OP_APPEND);
        value = list.len == 0 ? slice_str("") : buf_slice(&list);
    } else if (op != KAFKA_OP_SET && op != KAFKA_OP_DELETE) {
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REQUEST, "there is no such operation");
        return;
    }
    if (kafka_topic_config_check(name, value, why, sizeof(why)) != 0)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s", why);
    else
        kafka_config_pairs_put(pairs, name, value);
    buf_fini(&list);
}

static void alter_finish(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct kin in;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    (void)kin_array(&in, "Resources");
    kout_array(o, "Responses");
    for (unsigned i = 0; kin_item(&in); i++) {
        kout_item(o);
        kafka_admin_tell(o, &a->items[i]);
        kout_i8(o, "ResourceType", kin_i8(&in, "ResourceType", 0));
        kout_string(o, "ResourceName", kin_string(&in, "ResourceName"));
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

/* APPEND and SUBTRACT write back what they have read. */
static bool changes_a_list(struct kin in)
{
    (void)kin_array(&in, "Configs");
    while (kin_item(&in))
        if (kin_i8(&in, "ConfigOperation", KAFKA_OP_SET) >= KAFKA_OP_APPEND)
            return true;
    return false;
}

/* `in` stands at an entry of the request. */
static void alter_one(struct kafka_session *s, struct kafka_admin_item *item, struct kin in, bool incremental,
                      bool validate_only)
{
    const struct topology *v = kafka_view(s); /* for the guard: no newer than the topic below */
    int8_t type = kin_i8(&in, "ResourceType", 0);
    struct slice name = kin_string(&in, "ResourceName");
    const struct kin named = in;
    const struct topo_topic *t;
    const char *why;
    struct buf pairs = {0};

    item->code = check_resource(s, MAY_ALTER_CONFIGS, type, name, &t, &why);
    if (item->code == 0 && t == NULL) {
        if (type == RESOURCE_GROUP)
            kafka_group_configs_alter(s, name, &in, incremental, item);
        else
            kafka_broker_configs_alter(s, node_of(s, name), &in, incremental, item);
        if (item->proposal.command.len != 0 && !validate_only)
            kafka_admin_propose(item->all, item);
        return;
    }
    if (item->code != 0)
        kafka_admin_fail(item, item->code, "%s", why);
    else if (incremental) /* AlterConfigs replaces what is set, Incremental starts from it */
        buf_put_slice(&pairs, t->configs);
    (void)kin_array(&in, "Configs");
    while (kin_item(&in)) {
        struct slice key = kin_string(&in, "Name");
        int8_t op = incremental ? kin_i8(&in, "ConfigOperation", KAFKA_OP_SET) : (int8_t)KAFKA_OP_SET;

        if (item->code == 0)
            apply_one(s->front->options.config, t, item, &pairs, key, op, kafka_admin_read_value(&in));
    }
    if (item->code == 0) {
        struct topo_topic next = {.partitions = t->partitions, .homes = t->homes, .configs = buf_slice(&pairs)};

        why = topo_redis_stream_refusal(&next, t);
        if (why == NULL)
            why = kafka_tiering_refusal(s->front->options.config, v, next.configs, t);
        if (topo_factor_is_below_min_insync(v, &next) && !topo_factor_is_below_min_insync(v, t))
            why = "min.insync.replicas " TOPO_FACTOR_TOO_LOW;
        if (why != NULL)
            kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s", why);
    }
    if (item->code == 0 && !validate_only) {
        if (incremental && changes_a_list(named))
            topo_cmd_guard(&item->proposal.command, v, TOPO_OF_TOPIC, name);
        if (incremental)
            kafka_put_edit(topo_cmd_topic_configs_edit, &item->proposal.command, name, named, buf_slice(&pairs));
        else
            topo_cmd_topic_configs(&item->proposal.command, name, buf_slice(&pairs));
        kafka_admin_propose(item->all, item);
    }
    buf_fini(&pairs);
}

static void alter_again(struct kafka_session *s, struct kafka_admin_item *item)
{
    const struct kin *entries = item->all->kept;

    alter_one(s, item, entries[item - item->all->items], true, false);
}

static int alter(struct kafka_session *s, struct kafka_request *rq, bool incremental)
{
    struct kafka_admin *a;
    struct kin in, *entries;
    bool validate_only;

    a = kafka_admin_read(s, rq, "Resources", alter_finish, &in, &validate_only);
    if (a == NULL)
        return ERR_TOO_LARGE;
    a->again = alter_again;
    a->kept = entries = mem_calloc((size_t)a->count + 1, sizeof(*entries));
    kin_init(&in, rq->api->request, rq->version, a->async.rq.body); /* the copy, which stays */
    (void)kin_array(&in, "Resources");
    for (unsigned i = 0; kin_item(&in); i++) {
        entries[i] = in;
        alter_one(s, &a->items[i], in, incremental, validate_only);
    }
    return kafka_admin_run(a);
}

int kafka_handle_alter_configs(struct kafka_session *s, struct kafka_request *rq)
{
    return alter(s, rq, false);
}

int kafka_handle_incremental_alter_configs(struct kafka_session *s, struct kafka_request *rq)
{
    return alter(s, rq, true);
}
