/* A queue link consumes from the upstream queue, with a low priority, only while the local queue is empty and
 * has an idle consumer. It runs on the leader of the local queue. */
#include "queue/demand.h"
#include "server/shovel/headers.h"

static bool prepare_source(struct shovel_task *t)
{
    const struct topo_queue *q = topo_queue_by_id(topology_pin(t->server->topology), t->spec.object_id);
    struct amqp_queue_declare queue = {.queue = slice_str(t->spec.upstream_object), .passive = q == NULL};
    struct buf arguments = {0};
    bool ok;

    if (q != NULL) {
        buf_put_slice(&arguments, q->args);
        queue.arguments = buf_slice(&arguments);
        queue.durable = q->durable;
        queue.auto_delete = q->auto_delete;
    }
    topology_unpin(t->server->topology);
    buf_put_slice(&t->queue, queue.queue);
    amqp_table_put_i64(&t->consumer_arguments, "x-priority", -1);
    t->paused = true;
    ok = shovel_ensure_queue(&t->source.link, queue, NULL);
    buf_fini(&arguments);
    return ok;
}

static void follow_demand(struct shovel_task *t)
{
    struct partition *p = partitions_get(t->server->partitions, t->spec.partition);
    struct partition_guard guard;
    const struct queue *q;

    /* A new consumer gets a new prefetch allowance, so the previous one's messages must arrive first. */
    if (t->paused && t->window.count != 0)
        return;
    t->paused = true;
    if (partition_state(p) != PARTITION_OPEN)
        return;
    (void)topology_pin(t->server->topology);
    partition_enter_background(p, PARTITION_NO_KEYS, &guard);
    q = queue_find(partition_queues(p), t->spec.object_id);
    t->paused = q == NULL || !queue_has_demand(q);
    (void)partition_leave(&guard);
    topology_unpin(t->server->topology);
}

static void set_header(struct shovel_message *m, const char *name, struct slice value)
{
    struct buf field = {0};

    amqp_table_put_str(&field, name, value);
    shovel_replace_header(m, name, &field);
}

/* Returns how often the message has used this link, and copies its other hops. */
static uint32_t count_visits(const struct shovel_task *t, struct slice hops, struct buf *others)
{
    struct amqp_value hop, count = {0};
    struct amqp_table_iter it;
    struct slice none;

    for (amqp_array_iter_init(&it, hops); amqp_table_next(&it, &none, &hop);) {
        if (hop.type != 'F')
            continue;
        if (slice_eq(shovel_field(hop.bytes, "uri", 'S'), slice_str(t->source.uri.shown)) &&
            slice_eq(shovel_field(hop.bytes, "queue", 'S'), buf_slice(&t->queue)))
            (void)amqp_table_find(hop.bytes, "visit-count", &count);
        else
            shovel_array_put_table(others, hop.bytes);
    }
    return amqp_value_is_integer(&count) ? (uint32_t)count.i : 0;
}

/* With CC, the default exchange would route the message to other queues too. */
static void rename_cc(struct shovel_message *m)
{
    struct slice keys = shovel_field(m->properties.headers, "CC", 'A');
    struct buf field = {0};

    if (keys.len == 0)
        return;
    amqp_table_put_array(&field, "x-original-cc", keys);
    shovel_replace_header(m, "CC", &field);
}

static bool convert(struct shovel_task *t, struct shovel_message *m)
{
    struct slice hops = shovel_field(m->properties.headers, RECEIVED_FROM, 'A');
    struct buf hop = {0}, others = {0};

    amqp_table_put_i64(&hop, "visit-count", (int64_t)count_visits(t, hops, &others) + 1);
    if (hops.len == 0) {
        set_header(m, "x-original-exchange", m->exchange);
        set_header(m, "x-original-routing-key", m->routing_key);
    }
    rename_cc(m);
    shovel_record_hop(t, m, &hop, buf_slice(&others));
    buf_fini(&others);
    m->exchange = SLICE_LIT("");
    m->routing_key = slice_str(t->spec.name);
    m->mandatory = true;
    return true;
}

const struct shovel_behavior federated_queue = {
    .prepare_source = prepare_source, .convert = convert, .poll = follow_demand};
