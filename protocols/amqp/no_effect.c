#include "protocols/amqp/no_effect.h"

#include "protocols/amqp/policy.h"
#include "protocols/amqp/table.h"

#define REPLICATED "cluster.replication_factor sets the replicas of every durable queue"
#define LINK_FILTERS "the downstream federation link drops the messages that exceed its hop limit"
#define ONE_FORMAT "all queues use one storage format, which keeps backlogs on disk"

/* An object has all bits that describe it. */
enum {
    QUEUE = 1 << 0,
    QUORUM = 1 << 1,
    STREAM = 1 << 2,
    CONSUMER = 1 << 3,
    STREAM_CONSUMER = 1 << 4,
    EXCHANGE = 1 << 5,
    HASHING = 1 << 6,
    DELAYING = 1 << 7,
    DEDUPLICATING = 1 << 8,
    HISTORY = 1 << 9,
};

static const struct rule {
    const char *name, *reason;
    size_t name_len;
    unsigned objects;
    bool tuning;
} rules[] = {
#define APPLIES(to, text) {.name = (text), .name_len = sizeof(text) - 1, .objects = (to)},
#define IGNORED(pattern, why) {.name = (pattern), .reason = (why)},
#define TUNING(pattern, why) {.name = (pattern), .reason = (why), .tuning = true},
#include "protocols/amqp/no_effect.def"
};

static const struct {
    const char *name, *argument;
} policy_keys[] = {
#define KEY(name, argument, ...) {name, argument},
#include "cluster/topology/policy/policy_keys.def"
};

static void explain(struct no_effect *setting, struct slice key)
{
    setting->reason = "GoMsg does not know this setting";
    setting->tuning = false;
    for (const struct rule *r = rules; r < rules + ARRAY_LEN(rules); r++) {
        if (r->reason != NULL && slice_glob(slice_str(r->name), key, false)) {
            setting->reason = r->reason;
            setting->tuning = r->tuning;
        }
    }
}

/* If so, sets the reason. Unknown names without "x-" belong to the application. */
static bool is_ignored(struct no_effect *argument, unsigned object)
{
    struct slice name = argument->name;

    for (const struct rule *r = rules; r < rules + ARRAY_LEN(rules); r++) {
        if (r->objects != 0 && slice_eq(name, slice_of(r->name, r->name_len))) {
            argument->reason = "it applies to another type of queue, exchange or consumer";
            argument->tuning = false;
            return (r->objects & object) == 0;
        }
    }
    if (!slice_eq(slice_cut(&name, '-'), SLICE_LIT("x")))
        return false;
    explain(argument, name);
    return true;
}

/* Logs the findings if `report` is NULL. */
static void check_arguments(struct no_effect_report *report, struct no_effect setting, unsigned object,
                            struct slice arguments)
{
    struct amqp_table_iter it;
    struct amqp_value value;

    amqp_table_iter_init(&it, arguments);
    while (amqp_table_next(&it, &setting.name, &value)) {
        if (!is_ignored(&setting, object))
            continue;
        if (report != NULL)
            no_effect_add(report, &setting);
        else
            no_effect_log(&setting);
    }
}

static bool check_queue(const struct topo_queue *q, void *report)
{
    if (q->args.len != 0)
        check_arguments(report, (struct no_effect){.kind = "queue", .object = q->name, .vhost = q->vhost},
                        q->stream ? STREAM : QUEUE | (amqp_queue_is_quorum(q) ? QUORUM : 0), q->args);
    return true;
}

static unsigned bits_of_type(enum topo_exchange_type type)
{
    switch (type) {
    case TOPO_CONSISTENT_HASH:
        return HASHING;
    case TOPO_DELAYED:
        return DELAYING | HASHING; /* x-delayed-type may be x-consistent-hash */
    case TOPO_DEDUPLICATION:
        return DEDUPLICATING;
    case TOPO_RECENT_HISTORY:
        return HISTORY;
    default:
        return 0;
    }
}

static bool check_exchange(const struct topo_exchange *x, void *report)
{
    if (x->args.len != 0)
        check_arguments(report, (struct no_effect){.kind = "exchange", .object = x->name, .vhost = x->vhost},
                        EXCHANGE | bits_of_type(x->type), x->args);
    return true;
}

/* src/server/shovel implements these policy keys and components, and reports on them. */
static bool is_for_shovels(struct slice name)
{
    return slice_eq(name, SLICE_LIT("shovel")) || slice_begins_with(name, SLICE_LIT("federation-upstream"));
}

static void check_policy(const struct topo_parameter *p, struct no_effect_report *report)
{
    const json_t *definition = json_object_get(p->json, "definition");
    struct no_effect key = {.kind = slice_eq(p->component, PARAMETER_POLICY) ? "policy" : "operator policy",
                            .object = p->name,
                            .vhost = p->scope};

    for (size_t i = 0; i < ARRAY_LEN(policy_keys); i++) {
        if (policy_keys[i].argument != NULL || json_object_get(definition, policy_keys[i].name) == NULL)
            continue;
        key.name = slice_str(policy_keys[i].name);
        if (is_for_shovels(key.name))
            continue;
        explain(&key, key.name);
        no_effect_add(report, &key);
    }
}

/* Other global parameters are data for applications, as in RabbitMQ. */
static void check_global(const struct topo_parameter *p, struct no_effect_report *report)
{
    if (slice_glob(SLICE_LIT("mqtt_*"), p->name, false))
        no_effect_add(report, &(struct no_effect){
                                  .name = p->name, .kind = "cluster", .reason = "MQTT is not supported"});
}

static bool check_parameter(const struct topo_parameter *p, void *report)
{
    struct no_effect setting = {
        .name = p->component, .kind = "parameter", .object = p->name, .vhost = p->scope};

    if (p->policy != NULL) {
        check_policy(p, report);
    } else if (slice_eq(p->component, PARAMETER_GLOBAL)) {
        check_global(p, report);
    } else if (parameter_is_listed(p->component) && !slice_eq(p->component, PARAMETER_VHOST_LIMITS) &&
               !is_for_shovels(p->component)) {
        explain(&setting, p->component);
        no_effect_add(report, &setting);
    }
    return true;
}

void amqp_find_no_effect(const struct topology *v, struct no_effect_report *r)
{
    topo_each_parameter(v, SLICE_NONE, SLICE_NONE, check_parameter, r);
    topo_each_exchange(v, SLICE_NONE, check_exchange, r);
    topo_each_queue(v, SLICE_NONE, check_queue, r);
}

void amqp_log_no_effect_of_consumer(const struct topo_queue *q, struct slice arguments)
{
    if (arguments.len != 0)
        check_arguments(
            NULL, (struct no_effect){.kind = "a consumer of queue", .object = q->name, .vhost = q->vhost},
            q->stream ? STREAM_CONSUMER : CONSUMER, arguments);
}
