/* An exchange link repeats the local exchange's bindings at the upstream, with RabbitMQ's names:
 *
 *   upstream exchange -> internal exchange "QUEUE A" -> queue "federation: EXCHANGE -> CLUSTER"
 *
 * AMQP cannot list bindings, so a new connection removes stale ones by recreating the internal exchange.
 * A second one, "QUEUE B", routes the messages meanwhile. */
#include "base/clock.h"
#include "server/shovel/headers.h"
#include "server/shovel/stored.h"
#include "server/status/status.h"

#define BOUND_FROM "x-bound-from"

enum { CHANNEL = AMQP_LINK_CHANNEL, QUEUE_NAME_MAX = 253, PAUSE_PER_SCAN_TIME = 20 };

/* Two clusters with the default name would share one upstream queue, and each would get half the messages. */
static bool name_cluster(struct shovel_task *t)
{
    struct topology_store *topology = t->server->topology;
    const struct topology *v = topology_pin(topology);
    struct topo_parameter p = {.component = PARAMETER_GLOBAL, .scope = SLICE_LIT(""), .name = CLUSTER_NAME};
    struct topology_proposal proposal = {0};
    char text[32];
    json_t *name;
    int err;

    if (topo_parameter_find(v, p.component, p.scope, p.name) == NULL) {
        snprintf(text, sizeof(text), "\"gomsg-%08x\"", be32_get(v->cluster_id));
        p.value = slice_str(text);
        shovel_guard(&proposal.command, v, &p);
        topo_cmd_parameter_put(&proposal.command, &p);
    }
    topology_unpin(topology);
    err = proposal.command.len == 0 ? 0 : topology_propose_wait(topology, &proposal);
    buf_fini(&proposal.command);
    name = api_cluster_name(topology_pin(topology));
    topology_unpin(topology);
    snprintf(t->exchange.cluster_name, sizeof(t->exchange.cluster_name), "%s", json_string_value(name));
    json_decref(name);
    return err == 0 || err == ERR_MISMATCH ||
           amqp_link_fail(&t->destination.link, "cannot set the cluster name: %s", topology_answer_text(err));
}

static int64_t max_hops(const struct shovel_task *t)
{
    return shovel_number(t->spec.settings, "max-hops", 1);
}

/* The length of a message's or binding's history, or INT64_MAX if it includes this cluster and vhost. */
static int64_t count_hops(struct slice hops, const char *cluster, const char *vhost)
{
    struct amqp_table_iter it;
    struct amqp_value hop;
    struct slice none;
    int64_t count = 0;

    for (amqp_array_iter_init(&it, hops); amqp_table_next(&it, &none, &hop); count++)
        if (hop.type == 'F' && slice_eq(shovel_field(hop.bytes, "cluster-name", 'S'), slice_str(cluster)) &&
            slice_eq(shovel_field(hop.bytes, "vhost", 'S'), slice_str(vhost)))
            return INT64_MAX;
    return count;
}

/* ---- bindings ---- */

struct internal_exchange {
    struct shovel_task *task;
    char suffix, name[URI_PART_SIZE];
    json_t *bindings; /* a set; each key is a routing key (lslice) followed by arguments */
};

static struct internal_exchange internal_exchange(struct shovel_task *t, char suffix)
{
    struct internal_exchange x = {.task = t, .suffix = suffix};

    memcpy(x.name, t->queue.data, t->queue.len);
    x.name[t->queue.len] = ' ';
    x.name[t->queue.len + 1] = suffix;
    return x;
}

/* A binding of another link is passed on as far as messages can come from. */
static int64_t hops_left(const struct shovel_task *t, struct slice history)
{
    struct amqp_value last, hops;
    struct amqp_table_iter it;
    struct slice none;

    amqp_array_iter_init(&it, history);
    if (!amqp_table_next(&it, &none, &last))
        return max_hops(t);
    if (last.type != 'F' || !amqp_table_find(last.bytes, "hops", &hops) || !amqp_value_is_integer(&hops) ||
        hops.i < 1 || count_hops(history, t->source.link.cluster_name, t->source.uri.vhost) == INT64_MAX)
        return 0;
    return MIN_OF(hops.i - 1, max_hops(t));
}

static bool collect_binding(const struct topo_binding *b, void *arg)
{
    struct internal_exchange *x = arg;
    const struct shovel_task *t = x->task;
    struct slice history = shovel_field(b->args, BOUND_FROM, 'A');
    struct buf origin = {0}, hop = {0}, binding = {0};
    int64_t hops = hops_left(t, history);

    if (hops == 0)
        return true;
    buf_printf(&origin, "%s:%s %c", t->spec.vhost, t->spec.name, x->suffix);
    amqp_table_put_str(&hop, "cluster-name", slice_str(t->exchange.cluster_name));
    amqp_table_put_str(&hop, "vhost", slice_str(t->spec.vhost));
    amqp_table_put_str(&hop, "exchange", buf_slice(&origin));
    amqp_table_put_i64(&hop, "hops", hops);
    buf_put_lslice(&binding, b->routing_key);
    amqp_table_copy_without(&binding, b->args, BOUND_FROM);
    shovel_put_history(&binding, BOUND_FROM, buf_slice(&hop), history);
    json_object_setn_new_nocheck(x->bindings, (const char *)binding.data, binding.len, json_true());
    buf_fini(&origin);
    buf_fini(&hop);
    buf_fini(&binding);
    return true;
}

/* Binds or unbinds those of `bindings` that are not in `except`. */
static void put_difference(const struct internal_exchange *x, json_t *bindings, const json_t *except,
                           bool binds)
{
    struct slice source = slice_str(x->task->spec.upstream_object), destination = slice_str(x->name);
    struct buf *out = &x->task->source.link.wire.out;

    for (void *at = json_object_iter(bindings); at != NULL; at = json_object_iter_next(bindings, at)) {
        struct reader r = reader_of(slice_of(json_object_iter_key(at), json_object_iter_key_len(at)));
        struct slice key = reader_lslice(&r), arguments = reader_slice(&r, reader_left(&r));

        if (json_object_getn(except, json_object_iter_key(at), json_object_iter_key_len(at)) != NULL)
            continue;
        if (binds)
            amqp_put_exchange_bind(
                out, CHANNEL, &(struct amqp_exchange_bind){0, destination, source, key, false, arguments});
        else
            amqp_put_exchange_unbind(
                out, CHANNEL, &(struct amqp_exchange_unbind){0, destination, source, key, false, arguments});
    }
}

static void update_bindings(struct shovel_task *t, char suffix)
{
    const struct topology *v = topology_pin(t->server->topology);
    struct internal_exchange x = internal_exchange(t, suffix);

    x.bindings = json_object();
    t->exchange.index = v->index;
    topo_match_all(v, t->spec.object_id, collect_binding, &x);
    topology_unpin(t->server->topology);
    put_difference(&x, x.bindings, t->exchange.bindings, true);
    put_difference(&x, t->exchange.bindings, x.bindings, false);
    json_decref(t->exchange.bindings);
    t->exchange.bindings = x.bindings;
}

static void follow_bindings(struct shovel_task *t)
{
    uint64_t index = topology_pin(t->server->topology)->index, start_us = clock_mono_us(), cpu_us;

    topology_unpin(t->server->topology);
    if (index == t->exchange.index || start_us < t->exchange.next_us)
        return;
    cpu_us = clock_thread_cpu_us();
    update_bindings(t, 'A');
    t->exchange.next_us = start_us + (clock_thread_cpu_us() - cpu_us) * PAUSE_PER_SCAN_TIME;
}

/* ---- the objects at the upstream ---- */

static bool ensure_upstream_exchange(struct shovel_task *t)
{
    const struct topo_exchange *x = topo_exchange_by_id(topology_pin(t->server->topology), t->spec.object_id);
    struct amqp_exchange_declare exchange = {.exchange = slice_str(t->spec.upstream_object)};
    struct buf arguments = {0};
    bool ok = x != NULL;

    if (ok) {
        buf_put_slice(&arguments, x->args);
        exchange.arguments = buf_slice(&arguments);
        exchange.type = slice_str(topo_exchange_type_name(x->type));
        exchange.durable = x->durable;
        exchange.auto_delete = x->auto_delete;
    }
    topology_unpin(t->server->topology);
    ok = ok ? shovel_ensure_exchange(&t->source.link, exchange)
            : amqp_link_fail(&t->source.link, "the local exchange was deleted");
    buf_fini(&arguments);
    return ok;
}

static bool name_queue(struct shovel_task *t)
{
    const struct shovel_spec *spec = &t->spec;

    buf_printf(&t->queue, "federation: %s -> %s", spec->upstream_object, t->exchange.cluster_name);
    if (strcmp(spec->vhost, t->source.uri.vhost) != 0)
        buf_printf(&t->queue, ":%s:%s", spec->vhost, spec->name);
    else if (strcmp(spec->name, spec->upstream_object) != 0)
        buf_printf(&t->queue, ":%s", spec->name);
    return t->queue.len <= QUEUE_NAME_MAX ||
           amqp_link_fail(&t->source.link, "the name of the upstream queue would exceed %d bytes",
                          QUEUE_NAME_MAX);
}

static bool ensure_queue(struct shovel_task *t)
{
    const json_t *settings = t->spec.settings;
    int64_t expires = shovel_number(settings, "expires", 0), ttl = shovel_number(settings, "message-ttl", -1);
    struct buf arguments = {0};
    bool ok;

    if (expires > 0)
        amqp_table_put_i64(&arguments, "x-expires", expires);
    if (ttl >= 0)
        amqp_table_put_i64(&arguments, "x-message-ttl", ttl);
    amqp_table_put_str(&arguments, "x-internal-purpose", SLICE_LIT("federation"));
    amqp_table_put_str(&arguments, "x-queue-type",
                       slice_str(shovel_says(settings, "queue-type", "quorum") ? "quorum" : "classic"));
    ok = shovel_ensure_queue(&t->source.link,
                             (struct amqp_queue_declare){.queue = buf_slice(&t->queue),
                                                         .durable = true,
                                                         .arguments = buf_slice(&arguments)},
                             NULL);
    buf_fini(&arguments);
    return ok;
}

static bool create_internal(struct shovel_task *t, char suffix)
{
    struct internal_exchange x = internal_exchange(t, suffix);
    struct amqp_link *l = &t->source.link;
    struct buf purpose = {0};
    bool ok;

    amqp_table_put_str(&purpose, "x-internal-purpose", SLICE_LIT("federation"));
    ok = shovel_ensure_exchange(l, (struct amqp_exchange_declare){.exchange = slice_str(x.name),
                                                                  .type = SLICE_LIT("fanout"),
                                                                  .durable = true,
                                                                  .auto_delete = true,
                                                                  .internal = true,
                                                                  .arguments = buf_slice(&purpose)});
    buf_fini(&purpose);
    if (!ok)
        return false;
    amqp_put_queue_bind(
        &l->wire.out, CHANNEL,
        &(struct amqp_queue_bind){.queue = buf_slice(&t->queue), .exchange = slice_str(x.name)});
    json_object_clear(t->exchange.bindings);
    update_bindings(t, suffix);
    ok = amqp_link_expect(l, AMQP_ID_queue_bind_ok, NULL);
    for (size_t i = 0; ok && i < json_object_size(t->exchange.bindings); i++)
        ok = amqp_link_expect(l, AMQP_ID_exchange_bind_ok, NULL);
    return ok;
}

static bool delete_internal(struct shovel_task *t, char suffix)
{
    struct internal_exchange x = internal_exchange(t, suffix);

    amqp_put_exchange_delete(&t->source.link.wire.out, CHANNEL,
                             &(struct amqp_exchange_delete){.exchange = slice_str(x.name)});
    return amqp_link_expect(&t->source.link, AMQP_ID_exchange_delete_ok, NULL);
}

static bool prepare_source(struct shovel_task *t)
{
    return name_queue(t) && ensure_upstream_exchange(t) && ensure_queue(t) && create_internal(t, 'B') &&
           delete_internal(t, 'A') && create_internal(t, 'A') && delete_internal(t, 'B');
}

/* Reconnecting requeues the unacknowledged messages. Without the internal exchange, a queue that remains gets
 * no more messages. */
static void clean_up(struct shovel_task *t)
{
    const json_t *settings = t->spec.settings;

    if (t->source.ready && !shovel_says(settings, "resource-cleanup-mode", "never") &&
        shovel_connect(t, &t->source, shovel_setting(settings, "src-uri")) && delete_internal(t, 'A'))
        shovel_delete_queue(t, !shovel_says(settings, "resource-cleanup-mode", "default"));
}

/* ---- messages ---- */

static bool convert(struct shovel_task *t, struct shovel_message *m)
{
    struct slice hops = shovel_field(m->properties.headers, RECEIVED_FROM, 'A');
    struct buf hop = {0};

    if (count_hops(hops, t->exchange.cluster_name, t->spec.vhost) >= max_hops(t))
        return false;
    amqp_table_put_str(&hop, "cluster-name", slice_str(t->source.link.cluster_name));
    amqp_table_put_str(&hop, "vhost", slice_str(t->source.uri.vhost));
    shovel_record_hop(t, m, &hop, hops);
    m->exchange = slice_str(t->spec.name);
    return true;
}

const struct shovel_behavior federated_exchange = {name_cluster, prepare_source, convert, follow_bindings,
                                                   clean_up};
