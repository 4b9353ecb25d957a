/* Converts a queue's x-arguments to the engine's queue_spec. */
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/table.h"
#include "queue/queue.h"

#define QUORUM_DELIVERY_LIMIT 20 /* RabbitMQ's default since 4.0 */
#define QUORUM_PRIORITY 4        /* of a message without one */

static int64_t integer_arg(struct slice args, const char *name)
{
    struct amqp_value v;

    return amqp_table_find(args, name, &v) && amqp_value_is_integer(&v) ? v.i : -1;
}

static bool arg_is(struct slice args, const char *name, const char *word)
{
    struct amqp_value v;

    return amqp_table_find(args, name, &v) && v.type == 'S' && slice_eq(v.bytes, slice_str(word));
}

static uint8_t quorum_priority(struct slice properties)
{
    struct reader r = reader_of(properties);

    return reader_be16(&r) & AMQP_HAS_priority ? 0 : QUORUM_PRIORITY;
}

/* As in RabbitMQ, delayed retries are disabled without a minimum delay. */
static void add_redelivery(const struct topo_queue *q, struct queue_spec *s)
{
    struct slice args = q->args;
    bool all = arg_is(args, "x-delayed-retry-type", "all");
    struct amqp_value limit;

    if (amqp_table_find(args, "x-delivery-limit", &limit) && amqp_value_is_integer(&limit)) {
        s->delivery_limit = MAX_OF(limit.i, -1);
    } else if (q->of_level_3 && arg_is(args, "x-queue-type", "quorum")) { /* an upgrade adds no limit */
        s->delivery_limit = QUORUM_DELIVERY_LIMIT;
        s->implicit_limit = true;
    }
    s->retry_min_ms = integer_arg(args, "x-delayed-retry-min");
    s->retry_max_ms = integer_arg(args, "x-delayed-retry-max");
    if (s->retry_max_ms <= 0)
        s->retry_max_ms = s->retry_min_ms;
    if (s->retry_min_ms > 0 && (all || arg_is(args, "x-delayed-retry-type", "failed")))
        s->retry |= QUEUE_RETRY_FAILED;
    if (s->retry_min_ms > 0 && (all || arg_is(args, "x-delayed-retry-type", "returned")))
        s->retry |= QUEUE_RETRY_RETURNED;
    s->counts_returns = limit.type != 0 || s->delivery_limit >= 0 || s->retry != 0;
    s->carries_failures = s->counts_returns && arg_is(args, "x-queue-type", "quorum");
    s->orders_by_requeue = s->carries_failures && arg_is(args, "x-requeue-order", "requeued");
}

/* A non-durable queue is not expected to survive a power failure, so it waits for no fsync by default. */
static enum log_ack_level ack_level_of(const struct topo_queue *q)
{
    if (arg_is(q->args, "x-ack-level", "synced"))
        return LOG_ACK_SYNCED;
    return !q->durable || arg_is(q->args, "x-ack-level", "quorum") ? LOG_ACK_QUORUM : LOG_ACK_DEFAULT;
}

void amqp_queue_spec(const struct topo_queue *q, struct queue_spec *ret)
{
    struct amqp_value v;
    int64_t priority = integer_arg(q->args, "x-max-priority");

    queue_spec_init(ret, q->id);
    ret->durable = topo_queue_is_on_disk(q);
    if (topo_queue_is_delays(q)) { /* its arguments are its exchange's */
        ret->dead_letters = true;
        ret->delay_of = amqp_delay_of;
        return;
    }
    ret->ack_level = ack_level_of(q);
    ret->exclusive = q->exclusive;
    ret->transient = !q->durable || q->exclusive;
    ret->auto_delete = q->auto_delete;
    ret->single_active = amqp_table_find(q->args, "x-single-active-consumer", &v) && v.type == 't' && v.i;
    ret->yields = arg_is(q->args, "x-queue-type", "quorum");
    ret->max_priority = priority > 0 && priority <= 255 ? (uint8_t)priority : 0;
    if (ret->yields && ret->durable && q->of_level_3) { /* a quorum queue has RabbitMQ's 32 levels */
        ret->max_priority = 31;
        ret->ranks_on_demand = true;
        ret->priority_of = quorum_priority;
    }
    ret->overflow = amqp_table_find(q->args, "x-overflow", &v) && v.type == 'S' &&
                            slice_eq(v.bytes, SLICE_LIT("reject-publish"))
                        ? QUEUE_REJECT_PUBLISH
                        : QUEUE_DROP_HEAD;
    ret->overshoots = ret->yields;
    ret->message_ttl_ms = integer_arg(q->args, "x-message-ttl");
    ret->expires_ms = integer_arg(q->args, "x-expires");
    ret->max_length = integer_arg(q->args, "x-max-length");
    ret->max_length_bytes = integer_arg(q->args, "x-max-length-bytes");
    ret->dead_letters = amqp_table_find(q->args, "x-dead-letter-exchange", &v) && v.type == 'S';
    ret->dead_letters_refused = arg_is(q->args, "x-overflow", "reject-publish-dlx");
    if (ret->dead_letters_refused)
        ret->overflow = QUEUE_REJECT_PUBLISH;
    add_redelivery(q, ret);
    amqp_plugins_queue_spec(q, ret);
}
