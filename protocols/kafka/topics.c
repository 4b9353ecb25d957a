/* CreateTopics 2-7, DeleteTopics 1-6, CreatePartitions 0-3: proposals to the topology. Errors are a topic's
 * own, never the whole request's. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"
#include "protocols/kafka/admin/dynamic_broker_configs.h"
#include "protocols/kafka/admin/topic_placement.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/reassignment.h"
#include "protocols/kafka/tiered_configs.h"

/* ---- CreateTopics ------------------------------------------------------------------------------------- */

/* The names of the request, sorted; the caller frees them. */
static struct slice *sorted_names(const struct kafka_request *rq, size_t n)
{
    struct slice *names = mem_calloc(n + 1, sizeof(*names));
    struct kin in;
    size_t i = 0;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Topics");
    while (kin_item(&in))
        names[i++] = kin_string(&in, "Name");
    qsort(names, n, sizeof(*names), slice_order);
    return names;
}

/* Whether a name comes twice: Kafka refuses all of them, since neither can be meant. */
static bool named_twice(const struct slice *names, size_t n, struct slice name)
{
    const struct slice *at = bsearch(&name, names, n, sizeof(*names), slice_order);

    return at != NULL &&
           ((at > names && slice_eq(at[-1], name)) || (at + 1 < names + n && slice_eq(at[1], name)));
}

static bool count_node(const struct topo_node *n, void *arg)
{
    (void)n;
    ++*(int *)arg;
    return true;
}

static int node_count(const struct kafka_session *s)
{
    int n = 0;

    topo_each_node(kafka_view(s), count_node, &n);
    return MAX_OF(n, 1);
}

static void read_configs(struct kin *in, struct kafka_admin_item *item, struct buf *pairs)
{
    (void)kin_array(in, "Configs");
    while (kin_item(in)) {
        struct slice name = kin_string(in, "Name"), value = kafka_admin_read_value(in);
        char why[KAFKA_ADMIN_WHY];

        if (item->code != 0)
            continue;
        if (kafka_topic_config_check(name, value, why, sizeof(why)) != 0)
            kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s", why);
        else
            kafka_config_pairs_put(pairs, name, value);
    }
}

static void check_new_topic(struct kafka_session *s, bool twice, struct kafka_admin_item *item,
                            struct slice name, int32_t partitions, int16_t factor, const struct kafka_assignment *manual)
{
    const struct topo_topic *other;

    if (kafka_admin_refused(item, kafka_creation_refusal(s, name)))
        return;
    if (!kafka_topic_name_ok(name) || kafka_topic_is_reserved(name))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_TOPIC_EXCEPTION, "%s",
                         kafka_error_text(KAFKA_ERR_INVALID_TOPIC_EXCEPTION));
    else if (twice)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REQUEST, "the request names the topic twice");
    else if (topo_topic_find(kafka_view(s), name) != NULL)
        kafka_admin_fail(item, KAFKA_ERR_TOPIC_ALREADY_EXISTS, "Topic '%.*s' already exists.", (int)name.len,
                         (const char *)name.data);
    else if ((other = kafka_topic_collision(kafka_view(s), name)) != NULL)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_TOPIC_EXCEPTION, "Topic '%.*s' collides with existing topic: %.*s", (int)name.len,
                         (const char *)name.data, (int)other->name.len, (const char *)other->name.data);
    else if (manual->refusal.code != 0)
        kafka_admin_fail(item, manual->refusal.code, "%s", manual->refusal.why);
    else if (manual->count != 0 && (partitions != -1 || factor != -1))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REQUEST,
                         "with assignments, partitions and replication factor must both be -1");
    else if (manual->count == 0 && (partitions == 0 || partitions < -1 || partitions > KAFKA_TOPIC_PARTITIONS_MAX))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_PARTITIONS, "%s",
                         kafka_error_text(KAFKA_ERR_INVALID_PARTITIONS));
    else if (manual->count == 0 && (factor == 0 || factor < -1 || factor > node_count(s)))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR,
                         "the replication factor must be at most the number of nodes, which is %d", node_count(s));
    else if (!kafka_has_room(s))
        kafka_admin_fail(item, KAFKA_ERR_KAFKA_STORAGE_ERROR, "the disk is full");
}

static void put_topic_configs(struct kafka_session *s, struct kout *o, struct slice name, struct slice pairs)
{
    struct topo_topic t = {.name = name, .configs = pairs}; /* it need not exist: ValidateOnly */
    struct buf inherited = {0};

    topo_topic_inherit(kafka_view(s), (uint32_t)kafka_node_id(s), &t, &inherited);
    kout_array(o, "Configs");
    for (unsigned i = 0; i < kafka_topic_config_count(); i++) {
        const struct kafka_config_row *row = kafka_topic_config_row(i);
        struct kafka_config_values all;

        if (!kafka_topic_config_is_listed(&t, row))
            continue;
        kafka_topic_values(s, &t, row, &all);
        kout_item(o);
        kout_str(o, "Name", row->name);
        kout_string(o, "Value", all.at[0].value);
        kout_bool(o, "ReadOnly", false);
        kout_i8(o, "ConfigSource", all.at[0].source);
        kout_bool(o, "IsSensitive", false);
    }
    kout_array_end(o);
    buf_fini(&inherited);
}

static void create_finish(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct kin in;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    (void)kin_array(&in, "Topics");
    kout_array(o, "Topics");
    for (unsigned i = 0; kin_item(&in); i++) {
        struct kafka_admin_item *item = &a->items[i];
        struct buf pairs = {0};
        struct kafka_admin_item ignored = {0};
        bool ok = item->code == 0;
        struct slice name;

        name = kin_string(&in, "Name");
        kout_item(o);
        kout_string(o, "Name", name);
        kout_uuid(o, "TopicId", ok ? item->uuid : NULL);
        kafka_admin_tell(o, item);
        ok = ok && kafka_allows(s, RULE_TOPIC, MAY_DESCRIBE_CONFIGS, name); /* KIP-525 */
        kout_i32(o, "NumPartitions", ok ? item->partitions : -1);
        kout_i16(o, "ReplicationFactor", ok ? item->factor : -1);
        if (ok) {
            read_configs(&in, &ignored, &pairs);
            put_topic_configs(s, o, name, buf_slice(&pairs));
        } else {
            kout_array_null(o, "Configs");
        }
        buf_fini(&pairs);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

static void create_one(struct kafka_session *s, struct kafka_admin_item *item, struct topo_topic *t,
                       const struct kafka_assignment *manual, bool validate_only)
{
    struct topo_placement placement = kafka_placement_of(s, t, 0, manual, item);
    const char *why = topo_redis_stream_refusal(t, NULL);

    if (item->code != 0)
        return;
    if (why == NULL)
        why = kafka_tiering_refusal(s->front->options.config, kafka_view(s), t->configs, NULL);
    item->partitions = (int32_t)t->partitions;
    item->factor = (int16_t)(placement.factor != 0 ? placement.factor : kafka_replication_factor(s));
    if (why != NULL) {
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s", why);
    } else if (placement.factor == 0 && topo_factor_is_below_min_insync(kafka_view(s), t)) {
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "min.insync.replicas " TOPO_FACTOR_TOO_LOW);
    } else if (topo_is_redis_stream(t) && !kafka_may_claim_key(s, t->name)) {
        kafka_admin_fail(item, kafka_refuse(s, RULE_TOPIC, MAY_CREATE, t->name), "%s", TOPO_REDIS_STREAM_DENIED);
    } else if (!validate_only) {
        rand_secure(t->uuid, sizeof(t->uuid));
        memcpy(item->uuid, t->uuid, sizeof(t->uuid));
        topo_cmd_topic_create(&item->proposal.command, t);
        topo_cmd_add_placement(&item->proposal.command, &placement);
    }
}

void kafka_plan_topic(struct kafka_session *s, struct kafka_admin_item *item, struct topo_topic *t)
{
    const struct kafka_assignment none = {0};

    check_new_topic(s, false, item, t->name, (int32_t)t->partitions, t->replication_factor, &none);
    if (item->code == 0)
        create_one(s, item, t, &none, false);
}

int kafka_handle_create_topics(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_admin *a;
    struct kin in;
    struct slice *names;
    bool validate_only;

    if (kafka_wait_formation(s) != 0)
        return KAFKA_RETRY;
    a = kafka_admin_read(s, rq, "Topics", create_finish, &in, &validate_only);
    if (a == NULL)
        return ERR_TOO_LARGE;
    names = sorted_names(rq, a->count);
    for (unsigned i = 0; kin_item(&in); i++) {
        struct kafka_admin_item *item = &a->items[i];
        struct slice name = kin_string(&in, "Name");
        int32_t partitions = kin_i32(&in, "NumPartitions", -1);
        int16_t factor = kin_i16(&in, "ReplicationFactor", -1);
        struct kafka_assignment manual;
        struct buf pairs = {0};

        kafka_read_assignment(kafka_view(s), &in, true, &manual);
        check_new_topic(s, named_twice(names, a->count, name), item, name, partitions, factor, &manual);
        read_configs(&in, item, &pairs);
        if (item->code == 0) {
            struct topo_topic t = {.name = name, .replication_factor = factor, .configs = buf_slice(&pairs)};

            t.partitions = manual.count != 0           ? manual.count
                           : partitions != -1          ? (uint32_t)partitions
                           : topo_is_redis_stream(&t) ? 1
                                                       : (uint32_t)KAFKA_CONFIG(s, kafka_num_partitions);
            create_one(s, item, &t, &manual, validate_only);
            if (item->proposal.command.len != 0)
                kafka_admin_propose(a, item);
        }
        buf_fini(&manual.lists);
        buf_fini(&pairs);
    }
    mem_free(names);
    return kafka_admin_run(a);
}

/* ---- DeleteTopics ------------------------------------------------------------------------------------- */

/* By name up to version 5, by name or id from 6 on. Calls fn for each, in order. */
static void each_deleted(struct kafka_session *s, const struct kafka_request *rq,
                         void (*fn)(struct kafka_session *s, unsigned i, struct slice name,
                                    const uint8_t *uuid, void *arg),
                         void *arg)
{
    struct kin in;
    unsigned i = 0;
    int64_t n;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Topics");
    while (kin_item(&in)) {
        struct slice name = kin_string(&in, "Name");

        fn(s, i++, name, kin_uuid(&in, "TopicId"), arg);
    }
    for (n = kin_list(&in, "TopicNames"); n > 0; n--)
        fn(s, i++, kin_elem_string(&in), NULL, arg);
}

static void count_one(struct kafka_session *s, unsigned i, struct slice name, const uint8_t *uuid, void *arg)
{
    (void)s;
    (void)name;
    (void)uuid;
    *(unsigned *)arg = i + 1;
}

static void delete_one(struct kafka_session *s, unsigned i, struct slice name, const uint8_t *uuid, void *arg)
{
    static const uint8_t no_id[16];
    struct kafka_admin *a = arg;
    struct kafka_admin_item *item = &a->items[i];
    struct kafka_topic_ref ref = {name, name.data == NULL ? uuid : NULL};
    const struct topo_topic *t = kafka_topic_resolve(kafka_view(s), &ref);

    if (kafka_admin_refused(item, kafka_topic_refusal(s, MAY_DESCRIBE, t, name)) ||
        (t != NULL && kafka_admin_refused(item, kafka_topic_refusal(s, MAY_DELETE, t, name))))
        return;
    if (t != NULL && uuid != NULL && memcmp(uuid, no_id, 16) != 0 && memcmp(uuid, t->uuid, 16) != 0) {
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REQUEST, "the topic of this name has a different id");
        return;
    }
    if (t == NULL) {
        int16_t code = name.data == NULL ? KAFKA_ERR_UNKNOWN_TOPIC_ID : KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;

        kafka_admin_fail(item, code, "%s", kafka_error_text(code));
        return;
    }
    memcpy(item->uuid, t->uuid, 16);
    topo_cmd_topic_delete(&item->proposal.command, t->name);
    kafka_admin_propose(a, item);
}

struct deleted_reply {
    struct kafka_admin *a;
    struct kout *o;
};

static void put_deleted(struct kafka_session *s, unsigned i, struct slice name, const uint8_t *uuid,
                        void *arg)
{
    struct deleted_reply *d = arg;
    struct kafka_admin_item *item = &d->a->items[i];

    (void)s;
    kout_item(d->o);
    kout_string(d->o, "Name", name);
    kout_uuid(d->o, "TopicId", item->proposed ? item->uuid : uuid);
    kafka_admin_tell(d->o, item);
}

static void delete_finish(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct deleted_reply d = {a, kafka_reply_begin(s, rq, &r)};

    kout_i32(d.o, "ThrottleTimeMs", 0);
    kout_array(d.o, "Responses");
    each_deleted(s, rq, put_deleted, &d);
    kout_array_end(d.o);
    kafka_reply_end(s, &r);
}

int kafka_handle_delete_topics(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_admin *a;
    unsigned n = 0;

    each_deleted(s, rq, count_one, &n);
    if (n > KAFKA_ADMIN_ITEMS_MAX)
        return ERR_TOO_LARGE;
    a = kafka_admin_begin(s, rq, n, delete_finish);
    each_deleted(s, rq, delete_one, a);
    return kafka_admin_run(a);
}

/* ---- CreatePartitions --------------------------------------------------------------------------------- */

static void grow_finish(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct kin in;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    (void)kin_array(&in, "Topics");
    kout_array(o, "Results");
    for (unsigned i = 0; kin_item(&in); i++) {
        kout_item(o);
        kout_string(o, "Name", kin_string(&in, "Name"));
        kafka_admin_tell(o, &a->items[i]);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

static void grow_one(struct kafka_session *s, struct kafka_admin_item *item, struct slice name, int32_t count,
                     const struct kafka_assignment *manual, bool validate_only)
{
    const struct topo_topic *t = topo_topic_find(kafka_view(s), name);
    struct topo_placement placement = {0};

    if (kafka_admin_refused(item, kafka_topic_refusal(s, MAY_ALTER, t, name)))
        return;
    if (t == NULL)
        kafka_admin_fail(item, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION, "%s",
                         kafka_error_text(KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION));
    else if (topo_is_redis_stream(t))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_PARTITIONS, "a topic with " TOPO_REDIS_STREAM " has one partition");
    else if (count <= 0 || (uint32_t)count <= t->partitions || count > KAFKA_TOPIC_PARTITIONS_MAX)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_PARTITIONS,
                         "Topic currently has %u partitions, %s than the requested %d.", t->partitions,
                         count > KAFKA_TOPIC_PARTITIONS_MAX ? "and may not have more" : "which is not lower", count);
    else if (manual->refusal.code != 0)
        kafka_admin_fail(item, manual->refusal.code, "%s", manual->refusal.why);
    else if (manual->count != 0 && manual->count != (uint32_t)count - t->partitions)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                         "Attempted to add %u additional partition(s), but %u assignment(s) were specified.",
                         (uint32_t)count - t->partitions, manual->count);
    else
        placement = kafka_placement_of(s, t, t->partitions, manual, item);
    if (item->code != 0 || validate_only)
        return;
    topo_cmd_topic_partitions(&item->proposal.command, name, (uint32_t)count);
    topo_cmd_add_placement(&item->proposal.command, &placement);
    kafka_admin_propose(item->all, item);
}

int kafka_handle_create_partitions(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_admin *a;
    struct kin in;
    bool validate_only;

    a = kafka_admin_read(s, rq, "Topics", grow_finish, &in, &validate_only);
    if (a == NULL)
        return ERR_TOO_LARGE;
    for (unsigned i = 0; kin_item(&in); i++) {
        struct kafka_admin_item *item = &a->items[i];
        struct slice name = kin_string(&in, "Name");
        int32_t count = kin_i32(&in, "Count", 0);
        struct kafka_assignment manual;

        kafka_read_assignment(kafka_view(s), &in, false, &manual);
        grow_one(s, item, name, count, &manual, validate_only);
        buf_fini(&manual.lists);
    }
    return kafka_admin_run(a);
}
