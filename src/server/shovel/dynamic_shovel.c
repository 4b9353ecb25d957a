/* A shovel moves the messages of a queue, or copies those of an exchange through a queue of its own. */
#include "base/clock.h"
#include "server/shovel/headers.h"
#include "server/shovel/stored.h"
#include "server/status/status.h"

enum { NAME_IN_QUEUE_MAX = 200 };

static bool prepare_destination(struct shovel_task *t)
{
    const json_t *settings = t->spec.settings;
    struct amqp_queue_declare queue = {.queue = shovel_text(settings, "dest-queue"),
                                       .durable = true,
                                       .passive = shovel_flag(settings, "dest-predeclared")};
    struct amqp_link *l = &t->destination.link;
    struct buf arguments = {0};
    bool ok;

    if (queue.queue.len == 0)
        return true;
    shovel_table(settings, "dest-queue-args", &arguments);
    queue.arguments = buf_slice(&arguments);
    ok = shovel_ensure_queue(l, queue, NULL);
    buf_fini(&arguments);
    /* Publishing needs no permission on the queue. */
    return ok || (queue.passive && l->open && l->code == AMQP_ACCESS_REFUSED && amqp_link_reopen_channel(l));
}

static void name_own_queue(struct shovel_task *t)
{
    buf_clear(&t->queue);
    buf_printf(&t->queue, "shovel: %s %016llx", strlen(t->spec.name) <= NAME_IN_QUEUE_MAX ? t->spec.name : "",
               (unsigned long long)t->spec.subscription);
}

/* A refusal, for example without a permission on a former exchange, does not stop the shovel. */
static bool unbind(struct shovel_task *t, const json_t *binding)
{
    struct amqp_link *l = &t->source.link;

    amqp_put_queue_unbind(&l->wire.out, AMQP_LINK_CHANNEL,
                          &(struct amqp_queue_unbind){.queue = buf_slice(&t->queue),
                                                      .exchange = api_slice(json_array_get(binding, 0)),
                                                      .routing_key = api_slice(json_array_get(binding, 1))});
    return amqp_link_expect(l, AMQP_ID_queue_unbind_ok, NULL) ||
           (l->open && l->code != 0 && amqp_link_reopen_channel(l));
}

static bool remove_bindings(struct shovel_task *t, bool current_too)
{
    json_t *current = shovel_binding_of(t->spec.settings);
    bool ok = !current_too || unbind(t, current);

    for (size_t i = 0; ok && i < json_array_size(t->spec.former); i++) {
        const json_t *binding = json_array_get(t->spec.former, i);

        ok = json_equal(binding, current) || unbind(t, binding);
    }
    json_decref(current);
    return ok;
}

/* The queue is durable, so it collects messages during a failover. */
static bool subscribe_to_exchange(struct shovel_task *t, struct slice arguments, uint32_t *ret_messages)
{
    struct amqp_queue_declare queue = {.durable = true, .arguments = arguments};
    struct amqp_link *l = &t->source.link;

    name_own_queue(t);
    queue.queue = buf_slice(&t->queue);
    if (!shovel_ensure_queue(l, queue, ret_messages))
        return false;
    amqp_put_queue_bind(
        &l->wire.out, AMQP_LINK_CHANNEL,
        &(struct amqp_queue_bind){.queue = queue.queue,
                                  .exchange = shovel_text(t->spec.settings, "src-exchange"),
                                  .routing_key = shovel_text(t->spec.settings, "src-exchange-key")});
    return amqp_link_expect(l, AMQP_ID_queue_bind_ok, NULL) && remove_bindings(t, false);
}

/* AMQP does not tell whether a queue of another broker is auto-delete. */
static bool may_be_auto_delete(struct shovel_task *t)
{
    const struct topo_queue *q;
    bool may;

    if (t->source.uri.host[0] != '\0')
        return true;
    q = topo_queue_find(topology_pin(t->server->topology), slice_str(t->source.uri.vhost),
                        buf_slice(&t->queue));
    may = q == NULL || q->auto_delete;
    topology_unpin(t->server->topology);
    return may;
}

static bool prepare_source(struct shovel_task *t)
{
    const json_t *settings = t->spec.settings;
    struct amqp_queue_declare queue = {.queue = shovel_text(settings, "src-queue"),
                                       .durable = true,
                                       .passive = shovel_flag(settings, "src-predeclared")};
    bool counts = shovel_says(settings, "src-delete-after", "queue-length"), ok = true;
    struct buf arguments = {0};
    uint32_t messages = 0;
    int64_t limit;

    shovel_table(settings, "src-consumer-args", &t->consumer_arguments);
    shovel_table(settings, "src-queue-args", &arguments);
    queue.arguments = buf_slice(&arguments);
    buf_put_slice(&t->queue, queue.queue);
    if (queue.queue.len == 0)
        ok = subscribe_to_exchange(t, queue.arguments, &messages);
    else if (counts || !queue.passive)
        ok = shovel_ensure_queue(&t->source.link, queue, &messages);
    buf_fini(&arguments);
    t->gets.active = shovel_is_move(t) && !t->gets.refused && may_be_auto_delete(t);
    limit = counts ? messages : shovel_number(settings, "src-delete-after", -1);
    return ok && (limit < 0 || shovel_countdown_claim(t, limit));
}

/* Reconnecting requeues the unacknowledged messages. Only src-delete-after says that the rest is not wanted. */
static void clean_up(struct shovel_task *t)
{
    if (t->spec.subscription == 0)
        return;
    name_own_queue(t);
    if (shovel_connect(t, &t->source, shovel_setting(t->spec.settings, "src-uri")) &&
        remove_bindings(t, true))
        shovel_delete_queue(t, t->remaining != 0);
}

static void add_forward_header(struct shovel_task *t, struct shovel_message *m)
{
    static const char *const keys[] = {"src-queue",  "src-exchange",  "src-exchange-key",
                                       "dest-queue", "dest-exchange", "dest-exchange-key"};
    json_t *cluster = api_cluster_name(topology_pin(t->server->topology));
    struct buf hop = {0}, field = {0};

    topology_unpin(t->server->topology);
    amqp_table_put_str(&hop, "shovelled-by", api_slice(cluster));
    amqp_table_put_str(&hop, "shovel-type", SLICE_LIT("dynamic"));
    amqp_table_put_str(&hop, "shovel-name", slice_str(t->spec.name));
    amqp_table_put_str(&hop, "shovel-vhost", slice_str(t->spec.vhost));
    amqp_table_put_str(&hop, "src-uri", slice_str(t->source.uri.shown));
    amqp_table_put_str(&hop, "dest-uri", slice_str(t->destination.uri.shown));
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        if (shovel_setting(t->spec.settings, keys[i]) != NULL)
            amqp_table_put_str(&hop, keys[i], shovel_text(t->spec.settings, keys[i]));
    shovel_put_history(&field, "x-shovelled", buf_slice(&hop),
                       shovel_field(m->properties.headers, "x-shovelled", 'A'));
    shovel_replace_header(m, "x-shovelled", &field);
    buf_fini(&hop);
    json_decref(cluster);
}

static void route(const json_t *settings, struct shovel_message *m)
{
    struct slice queue = shovel_text(settings, "dest-queue"), exchange = SLICE_LIT(""), key = queue;

    if (queue.len == 0) {
        exchange = shovel_text(settings, "dest-exchange");
        key = shovel_text(settings, "dest-exchange-key");
    }
    if (exchange.data != NULL)
        m->exchange = exchange;
    if (key.data != NULL)
        m->routing_key = key;
}

/* A message from a queue has no other copy. Another ack-mode says that a loss is acceptable. */
static bool needs_route(const struct shovel_task *t)
{
    const json_t *settings = t->spec.settings;

    if (shovel_text(settings, "dest-queue").len != 0 || shovel_is_move(t))
        return true;
    return t->spec.subscription == 0 && !shovel_says(settings, "ack-mode", "on-publish") &&
           !shovel_says(settings, "ack-mode", "no-ack");
}

static bool convert(struct shovel_task *t, struct shovel_message *m)
{
    const json_t *settings = t->spec.settings;

    route(settings, m);
    m->mandatory = needs_route(t);
    (void)shovel_override_properties(shovel_setting(settings, "dest-publish-properties"), &m->properties);
    if (shovel_flag(settings, "dest-add-forward-headers"))
        add_forward_header(t, m);
    if (shovel_flag(settings, "dest-add-timestamp-header")) {
        struct buf field = {0};

        amqp_table_put_i64(&field, "x-shovelled-timestamp", clock_wall_ms() / 1000);
        shovel_replace_header(m, "x-shovelled-timestamp", &field);
    }
    return true;
}

const struct shovel_behavior dynamic_shovel = {.prepare_destination = prepare_destination,
                                               .prepare_source = prepare_source,
                                               .convert = convert,
                                               .clean_up = clean_up};
