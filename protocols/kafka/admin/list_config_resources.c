/* ListConfigResources 0-1 (KIP-1142): lists the topics, brokers and groups that have configs. Version 0 lists
 * client metrics subscriptions, of which there are none. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/time_slicing.h"

#include <stdio.h>

#include "base/mem.h"

enum { TOPIC = 2, BROKER = 4, BROKER_LOGGER = 8, CLIENT_METRICS = 16, GROUP = 32, ALL_TYPES = 62 };

struct resources {
    struct kafka_turns turns;
    bool topics;
    struct buf name; /* owned: the last topic written */
};

static void resources_free(struct kafka_turns *t)
{
    struct resources *r = CONTAINER_OF(t, struct resources, turns);

    buf_fini(&r->name);
    mem_free(r);
}

static void put_resource(struct kout *o, int8_t type, struct slice name)
{
    kout_item(o);
    kout_string(o, "ResourceName", name);
    kout_i8(o, "ResourceType", type);
}

static void put_broker(const struct kafka_broker *b, void *o)
{
    char id[12];

    snprintf(id, sizeof(id), "%d", b->id);
    put_resource(o, BROKER, slice_str(id));
}

static bool put_group(struct slice name, struct slice pairs, void *o)
{
    (void)pairs;
    put_resource(o, GROUP, name);
    return true;
}

static void begin(struct kafka_session *s, const struct kafka_request *rq)
{
    struct resources *r = mem_zalloc(sizeof(*r));
    struct kout *o = &r->turns.reply.out;
    int16_t code = kafka_cluster_refusal(s, MAY_DESCRIBE_CONFIGS);
    unsigned types;
    int64_t n;

    kafka_turns_begin(s, rq, &r->turns, resources_free);
    n = kin_list(&r->turns.in, "ResourceTypes");
    types = rq->version == 0 ? CLIENT_METRICS : n == 0 ? ALL_TYPES : 0;
    for (; n > 0 && code == 0; n--) {
        unsigned type = reader_u8(&r->turns.in.r);

        if (type != TOPIC && type != BROKER && type != BROKER_LOGGER && type != CLIENT_METRICS &&
            type != GROUP)
            code = KAFKA_ERR_UNSUPPORTED_VERSION;
        types |= type;
    }
    r->topics = code == 0 && (types & TOPIC);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", code);
    kout_array(o, "ConfigResources");
    if (code == 0 && (types & BROKER))
        kafka_each_broker(s, false, put_broker, o);
    if (code == 0 && (types & GROUP))
        topo_each_config(kafka_view(s), SLICE_LIT(KAFKA_GROUP_SETTING), put_group, o);
}

int kafka_handle_list_config_resources(struct kafka_session *s, struct kafka_request *rq)
{
    const struct topo_topic *t;
    struct resources *r;

    if (s->turns == NULL)
        begin(s, rq);
    r = CONTAINER_OF(kafka_turns_resume(s, rq), struct resources, turns);
    while (r->topics && (t = topo_topic_after(kafka_view(s), buf_slice(&r->name))) != NULL) {
        if (kafka_allows(s, RULE_TOPIC, MAY_DESCRIBE, t->name))
            put_resource(&r->turns.reply.out, TOPIC, t->name);
        buf_clear(&r->name);
        buf_put_slice(&r->name, t->name);
        if (kafka_turn_is_over(&r->turns))
            return kafka_turns_yield(&r->turns);
    }
    kout_array_end(&r->turns.reply.out);
    return kafka_turns_end(&r->turns);
}
