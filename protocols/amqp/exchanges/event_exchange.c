/* The exchange of topology events; see event_exchange.h. */
#include "protocols/amqp/exchanges/event_exchange.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/audit.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/exchanges/trace.h"
#include "protocols/amqp/session_principal.h"

struct delivery {
    struct mail mail;
    struct amqp_worker *aw;
    enum amqp_events_reach reach;
    size_t len;
    uint8_t messages[];
};

static bool is_permitted(struct amqp_session *s)
{
    const struct access_rights *rights =
        access_cache_get(&s->aw->rights, amqp_session_view(s), amqp_principal(s));

    if (s->all_rights || access_allows_events(rights, s->host, !s->visit && login_is_local(&s->login)))
        return true;
    audit_refusal(
        s->conn, s->user,
        &(struct access_request){.kind = RULE_VERB, .operations = MAY_RUN, .name = ACCESS_EVENTS_VERB});
    return false;
}

int amqp_events_prepare_binding(struct amqp_channel *ch, bool *ret_ready)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *w;

    *ret_ready = false;
    if (!is_permitted(s))
        return amqp_fail(ch, AMQP_ACCESS_REFUSED, "access to topology events refused for user '%.*s'",
                         SLICE_FMT(s->user));
    *ret_ready = topo_exchange_find(amqp_session_view(s), EVENTS_VHOST, EVENTS_EXCHANGE) != NULL;
    if (*ret_ready)
        return 0;
    w = amqp_session_wait(s);
    buf_clear(&w->proposal.command);
    topo_events_exchange_command(&w->proposal.command);
    return amqp_propose(s);
}

static bool note_binding(const struct topo_binding *b, void *arg)
{
    (void)b;
    *(bool *)arg = true;
    return false;
}

bool amqp_events_wanted(const struct topology *v)
{
    const struct topo_exchange *x = topo_exchange_find(v, EVENTS_VHOST, EVENTS_EXCHANGE);
    bool bound = false;

    if (x != NULL)
        topo_match_all(v, x->id, note_binding, &bound);
    return bound;
}

static void filter_targets(struct amqp_route *r, uint32_t home)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->count; i++)
        if (r->targets[i].home == home)
            r->targets[kept++] = r->targets[i];
    r->count = kept;
}

static void publish_next(const struct delivery *d, struct reader *messages)
{
    struct topology_store *topology = d->aw->front->o.topology;
    struct amqp_properties p = {.flags = AMQP_HAS_content_type | AMQP_HAS_delivery_mode |
                                         AMQP_HAS_message_id | AMQP_HAS_type,
                                .content_type = SLICE_LIT("application/json"),
                                .delivery_mode = 2};
    struct amqp_routed to = {.vhost = EVENTS_VHOST,
                             .exchange = EVENTS_EXCHANGE,
                             .properties = &p,
                             .node = topology_node_id(topology),
                             .inside = true,
                             .is_event = true};
    struct amqp_route *route;
    struct slice text;

    p.message_id = reader_lslice(messages);
    p.type = to.routing_key = reader_lslice(messages);
    text = reader_lslice(messages);
    if (amqp_route_message(topology_view(topology), &to, &route) != 0)
        return;
    filter_targets(route, d->reach == AMQP_EVENTS_TO_OWN ? to.node : 0);
    amqp_trace_enqueue(d->aw, route, to.routing_key, &p, text);
}

static void deliver(struct worker *worker, struct mail *m)
{
    struct delivery *d = CONTAINER_OF(m, struct delivery, mail);
    struct reader messages = reader_of(slice_of(d->messages, d->len));

    (void)worker;
    while (reader_left(&messages) > 0)
        publish_next(d, &messages);
    mem_free(d);
}

/* Always uses the same worker, to preserve order. */
void amqp_events_publish(struct amqp_front *f, enum amqp_events_reach reach, struct slice messages)
{
    struct delivery *d = mem_alloc(sizeof(*d) + messages.len);

    *d =
        (struct delivery){.mail.deliver = deliver, .aw = &f->workers[0], .reach = reach, .len = messages.len};
    memcpy(d->messages, messages.data, messages.len);
    worker_post(d->aw->worker, &d->mail);
}
