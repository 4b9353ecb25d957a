/* A shovel moves the messages of a queue, or copies those of an exchange through a queue of its own. */
#include "base/clock.h"
#include "server/shovel/headers.h"
#include "server/status/status.h"

enum { UNUSED_QUEUE_MS = 24 * 3600 * 1000, NAME_IN_QUEUE_MAX = 200 };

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

/* The queue is durable, so it collects messages during a failover. It expires in case clean_up fails. */
static bool subscribe_to_exchange(struct shovel_task *t, struct buf *arguments, uint32_t *ret_messages)
{
    struct amqp_queue_declare queue = {.durable = true};
    struct amqp_link *l = &t->source.link;

    if (json_object_get(shovel_setting(t->spec.settings, "src-queue-args"), "x-expires") == NULL)
        amqp_table_put_i64(arguments, "x-expires", UNUSED_QUEUE_MS);
    name_own_queue(t);
    queue.queue = buf_slice(&t->queue);
    queue.arguments = buf_slice(arguments);
    if (!shovel_ensure_queue(l, queue, ret_messages))
        return false;
    amqp_put_queue_bind(
        &l->wire.out, AMQP_LINK_CHANNEL,
        &(struct amqp_queue_bind){.queue = queue.queue,
                                  .exchange = shovel_text(t->spec.settings, "src-exchange"),
                                  .routing_key = shovel_text(t->spec.settings, "src-exchange-key")});
    return amqp_link_expect(l, AMQP_ID_queue_bind_ok, NULL);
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
        ok = subscribe_to_exchange(t, &arguments, &messages);
    else if (counts || !queue.passive)
        ok = shovel_ensure_queue(&t->source.link, queue, &messages);
    buf_fini(&arguments);
    limit = counts ? messages : shovel_number(settings, "src-delete-after", -1);
    return ok && (limit < 0 || shovel_countdown_claim(t, limit));
}

static void clean_up(struct shovel_task *t)
{
    if (t->spec.subscription == 0)
        return;
    name_own_queue(t);
    if ((t->source.ready && t->failed == NULL) ||
        shovel_connect(t, &t->source, shovel_setting(t->spec.settings, "src-uri")))
        shovel_delete_queue(&t->source.link, buf_slice(&t->queue));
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
    m->mandatory = queue.len != 0;
}

static bool convert(struct shovel_task *t, struct shovel_message *m)
{
    const json_t *settings = t->spec.settings;

    route(settings, m);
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
