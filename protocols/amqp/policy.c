#include "protocols/amqp/policy.h"

#include "protocols/amqp/table.h"

#define DURATION_MAX_MS 315360000000 /* ten years, as for declared arguments */

static enum policy_target target_of(const struct topo_queue *q)
{
    struct amqp_value type;

    if (!amqp_table_find(q->args, "x-queue-type", &type) || type.type != 'S')
        return POLICY_CLASSIC;
    if (slice_eq(type.bytes, SLICE_LIT("quorum")))
        return POLICY_QUORUM;
    return slice_eq(type.bytes, SLICE_LIT("stream")) ? POLICY_STREAM : POLICY_CLASSIC;
}

bool amqp_queue_is_quorum(const struct topo_queue *q)
{
    return target_of(q) == POLICY_QUORUM;
}

struct policies amqp_queue_policies(const struct topology *v, const struct topo_queue *q)
{
    return topo_policies_of(v, target_of(q), q->vhost, q->name, q->id);
}

struct policies amqp_exchange_policies(const struct topology *v, const struct topo_exchange *x)
{
    return topo_policies_of(v, POLICY_EXCHANGE, x->vhost, x->name, x->id);
}

struct merging {
    struct slice declared;
    struct buf *out;
};

static bool declared_value(void *arg, const char *argument, struct policy_value *ret)
{
    const struct merging *m = arg;
    struct amqp_value v;

    if (!amqp_table_find(m->declared, argument, &v))
        return false;
    *ret = (struct policy_value){.is_number = amqp_value_is_integer(&v), .number = v.i, .text = v.bytes};
    return true;
}

static void set_value(void *arg, const char *argument, const struct policy_value *value)
{
    const struct merging *m = arg;
    bool is_size = strstr(argument, "-bytes") != NULL; /* other values may be added to a timestamp */

    if (value->is_number)
        amqp_table_put_i64(m->out, argument,
                           is_size ? value->number : MIN_OF(value->number, DURATION_MAX_MS));
    else
        amqp_table_put_str(m->out, argument, value->text);
}

/* The first of duplicate names in a table wins, so policy values are written first. */
struct slice amqp_effective_arguments(const struct policies *p, struct slice declared, struct buf *space)
{
    if (p->policy == NULL && p->operator_policy == NULL)
        return declared;
    policies_merge(p, &(struct policy_merger){declared_value, set_value, &(struct merging){declared, space}});
    buf_put_slice(space, declared);
    return buf_slice(space);
}

static bool requeues_in_published_order; /* atomic */

bool amqp_set_published_requeue_order(bool published)
{
    return __atomic_exchange_n(&requeues_in_published_order, published, __ATOMIC_RELAXED) != published;
}

/* The argument comes last, so a policy or a declaration overrides it. */
static void add_default(struct topo_queue *effective, const char *name, const char *value, struct buf *space)
{
    if (space->len == 0)
        buf_put_slice(space, effective->args);
    amqp_table_put_str(space, name, slice_str(value));
    effective->args = buf_slice(space);
}

struct topo_queue amqp_queue_effective(const struct topology *v, const struct topo_queue *q,
                                       struct buf *space)
{
    struct policies p = amqp_queue_policies(v, q);
    struct topo_queue effective = *q;

    effective.args = amqp_effective_arguments(&p, q->args, space);
    if (!amqp_queue_is_quorum(q))
        return effective;
    add_default(&effective, "x-ack-level",
                topo_config_is(v, "amqp.quorum_queue_ack", "quorum") ? "quorum" : "synced", space);
    if (!__atomic_load_n(&requeues_in_published_order, __ATOMIC_RELAXED))
        add_default(&effective, "x-requeue-order", "requeued", space);
    return effective;
}

int64_t amqp_queue_consumer_timeout_ms(const struct topology *v, uint64_t id)
{
    const struct topo_queue *q = topo_queue_by_id(v, id);
    struct amqp_value value = {0};
    struct buf space = {0};

    if (q != NULL)
        (void)amqp_table_find(amqp_queue_effective(v, q, &space).args, "x-consumer-timeout", &value);
    buf_fini(&space);
    return amqp_value_is_integer(&value) ? value.i : -1;
}
