/* Handlers for /api/exchanges. */
#include "protocols/amqp/policy.h"
#include "server/api/pagination.h"
#include "server/api/samples.h"

struct exchanges {
    struct listing listing;
    const struct topology *view;
    struct api_flows flows;
};

static void query_stats(struct api_request *r, struct exchanges *xs)
{
    if (!api_flag(r, "disable_stats"))
        api_flows_ask(r->server, &xs->flows);
}

static void fill_exchange(struct row *row, const void *item, void *arg)
{
    const struct topo_exchange *x = item;
    const struct exchanges *xs = arg;

    ROW(row, "name", api_text(x->name));
    ROW(row, "vhost", api_text(x->vhost));
    ROW(row, "type", json_string(topo_exchange_type_name(x->type)));
    ROW(row, "durable", json_boolean(x->durable));
    ROW(row, "auto_delete", json_boolean(x->auto_delete));
    ROW(row, "internal", json_boolean(x->internal));
    ROW_TABLE(row, "arguments", x->args);
    api_flows_put(&xs->flows, x->id, row);
    if (row_wants(row, "policy")) {
        struct policies p = amqp_exchange_policies(xs->view, x);

        if (p.policy != NULL)
            ROW(row, "policy", api_text(p.policy->name));
    }
}

static bool add_exchange(const struct topo_exchange *x, void *arg)
{
    listing_add(arg, x->name, x);
    return true;
}

static void add_vhost(struct slice vhost, void *arg)
{
    struct exchanges *xs = arg;

    topo_each_exchange(xs->view, vhost, add_exchange, &xs->listing);
}

void api_exchanges(struct api_request *r)
{
    struct exchanges xs = {0};

    if (listing_begin(&xs.listing, r, fill_exchange, &xs)) {
        query_stats(r, &xs);
        xs.view = api_pin(r);
        api_each_vhost(r, xs.view, add_vhost, &xs);
        listing_write(&xs.listing);
        api_unpin(r);
    }
    listing_fini(&xs.listing);
    buf_fini(&xs.flows.sums);
}

/* A delayed-message exchange keeps its pending messages in a hidden queue. */
static void add_delayed(struct api_request *r, struct row *row, uint64_t queue_id)
{
    struct api_count count;
    struct api_counts counts;

    api_counts_ask(r->server, &queue_id, 1, &counts);
    if (api_counts_find(&counts, queue_id, &count) && !count.failed)
        ROW_NUMBER(row, "messages_delayed", count.now.ready + count.now.unacked + count.letters);
    api_counts_fini(&counts);
}

void api_exchange_get(struct api_request *r)
{
    struct exchanges xs = {0};
    const struct topo_exchange *x;
    struct row row = {0};
    uint64_t id = 0, delays_id = 0;
    struct samples samples;

    if (!samples_begin(&samples, r))
        return;
    query_stats(r, &xs);
    xs.view = api_pin(r);
    x = topo_exchange_find(xs.view, r->path.vhost, r->path.exchange);
    if (x != NULL) {
        const struct topo_queue *delays = topo_delays_of(xs.view, x);

        id = x->id;
        delays_id = delays == NULL ? 0 : delays->id;
        row.object = json_object();
        fill_exchange(&row, x, &xs);
    }
    api_unpin(r);
    buf_fini(&xs.flows.sums);
    if (delays_id != 0)
        add_delayed(r, &row, delays_id);
    samples_add(&samples, HISTORY_EXCHANGE, id, row.object);
    api_reply_row(r, row.object);
}

bool api_exchange_exists(struct api_request *r)
{
    bool exists = topo_exchange_find(api_pin(r), r->path.vhost, r->path.exchange) != NULL;

    api_unpin(r);
    return exists;
}

bool api_exchange_method(struct api_request *r, struct slice name, const json_t *definition, struct buf *out)
{
    struct amqp_exchange_declare m = {.exchange = name, .type = SLICE_LIT("direct")};
    struct buf arguments = {0};
    bool good = api_check_name(r, name) && api_member_name(r, definition, "type", &m.type) &&
                api_member_flag(r, definition, "durable", &m.durable) &&
                api_member_flag(r, definition, "auto_delete", &m.auto_delete) &&
                api_member_flag(r, definition, "internal", &m.internal) &&
                api_table_of(r, json_object_get(definition, "arguments"), &arguments);

    m.arguments = buf_slice(&arguments);
    if (good)
        amqp_put_exchange_declare(out, AMQP_INTERNAL_SESSION_CHANNEL, &m);
    buf_fini(&arguments);
    return good;
}

void api_exchange_put(struct api_request *r)
{
    bool existed = api_exchange_exists(r);
    struct buf method = {0};

    if (api_exchange_method(r, r->path.exchange, r->body, &method) && api_amqp(r, &method))
        api_reply_put(r, existed);
}

void api_exchange_delete(struct api_request *r)
{
    struct buf method = {0};

    if (!api_exchange_exists(r)) {
        api_not_found(r);
        return;
    }
    amqp_put_exchange_delete(
        &method, AMQP_INTERNAL_SESSION_CHANNEL,
        &(struct amqp_exchange_delete){.exchange = r->path.exchange, .if_unused = api_flag(r, "if-unused")});
    if (api_amqp(r, &method))
        api_reply(r, 204, NULL);
}
