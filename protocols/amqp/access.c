/* Who may do what: permissions as regular expressions over names (RabbitMQ's access control), names in
 * error texts. */
#include "base/mem.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/acl/queue_sources.h"
#include "cluster/topology/acl/topics_exposing_keys.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/acl/user_scope.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"
#include "protocols/amqp/session_principal.h"

/* ---- permissions --------------------------------------------------------------------------------------- */

static const char *const words[] = {"configure", "write", "read"};
static const uint32_t operations[] = {MAY_CONFIGURE, MAY_WRITE, MAY_READ};

struct slice amqp_principal(const struct amqp_session *s)
{
    return s->scoped.len != 0 ? buf_slice(&s->scoped) : s->user;
}

void amqp_take_scopes(struct amqp_session *s)
{
    buf_clear(&s->scoped);
    buf_put_slice(&s->scoped, buf_slice(&s->login.scoped));
    s->rights_index = 0;
    for (uint32_t i = 0; i < s->channel_count; i++)
        for (unsigned k = 0; k < AMQP_ROUTE_CACHE; k++)
            if (s->channels[i]->routes[k] != NULL) /* a cached route implies permission to publish */
                s->channels[i]->routes[k]->index = UINT64_MAX;
}

static struct access_verdict decide(struct amqp_session *s, struct access_request *q)
{
    const struct topology *v = amqp_session_view(s);
    const struct access_rights *rights = access_cache_get(&s->aw->rights, v, amqp_principal(s));
    struct access_request entry = {.kind = RULE_VHOST, .operations = MAY_USE, .name = q->vhost, .host = s->host};
    struct access_verdict d;

    q->host = s->host;
    if (q->kind != RULE_VHOST && !(d = access_decide(rights, v, &entry)).allowed)
        return d;
    return access_decide(rights, v, q);
}

static bool is_withheld(const struct queue_source *source, void *session)
{
    struct amqp_session *s = session;
    const struct topology *v = amqp_session_view(s);

    return access_withholds_source(access_cache_get(&s->aw->rights, v, amqp_principal(s)), v, source, s->host,
                                   !s->visit && login_is_local(&s->login));
}

/* A binding outlives the rights of its creator. So a queue that may hold keys or topology events can be read only
 * by a user that could bind to their exchange now. */
static bool has_withheld_source(struct amqp_session *s, struct slice name)
{
    const struct topo_queue *queue = topo_queue_find(amqp_session_view(s), s->vhost, name);

    return queue != NULL && topo_queue_has_source(amqp_session_view(s), queue, is_withheld, s);
}

static bool ask(struct amqp_session *s, struct access_request *q)
{
    bool reads_queue = q->kind == RULE_QUEUE && q->operations == MAY_READ;
    bool allowed = s->all_rights || (decide(s, q).allowed && !(reads_queue && has_withheld_source(s, q->name)));

    if (!allowed)
        audit_refusal(s->conn, s->user, q);
    return allowed;
}

static struct access_request question(const struct amqp_session *s, enum amqp_permission p, enum amqp_kind kind,
                                       struct slice name)
{
    return (struct access_request){.kind = kind == AMQP_QUEUE ? RULE_QUEUE : RULE_EXCHANGE,
                                    .operations = operations[p],
                                    .name = name,
                                    .vhost = s->vhost};
}

bool amqp_may_enter(struct amqp_session *s, struct slice vhost)
{
    conn_peer_ip(s->conn, s->host);
    return ask(s, &(struct access_request){.kind = RULE_VHOST, .operations = MAY_USE, .name = vhost});
}

bool amqp_permitted(struct amqp_channel *ch, enum amqp_permission p, enum amqp_kind kind, struct slice name)
{
    struct amqp_session *s = ch->session;
    struct access_request q;
    char text[AMQP_RS_MAX];

    if (kind == AMQP_EXCHANGE && name.len == 0)
        name = SLICE_LIT("amq.default");
    q = question(s, p, kind, name);
    if (ask(s, &q))
        return true;
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "%s access to %s refused for user '%.*s'", words[p],
              amqp_rs(text, kind, name, s->vhost), SLICE_FMT(s->user));
    return false;
}

bool amqp_any_permitted(struct amqp_channel *ch, enum amqp_kind kind, struct slice name)
{
    struct amqp_session *s = ch->session;
    char text[AMQP_RS_MAX];

    for (enum amqp_permission p = AMQP_CONFIGURE; p <= AMQP_READ; p++) {
        struct access_request q = question(s, p, kind, name);

        if (p == AMQP_READ ? ask(s, &q) : decide(s, &q).allowed)
            return true;
    }
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "access to %s refused for user '%.*s'", amqp_rs(text, kind, name, s->vhost),
              SLICE_FMT(s->user));
    return false;
}

static bool may_use_topic(struct amqp_session *s, uint32_t operation, const struct topo_queue *queue)
{
    const struct topology *v = amqp_session_view(s);
    char name[TOPO_STREAM_NAME_MAX];
    struct access_request q = {.kind = RULE_TOPIC, .operations = operation, .host = s->host, .by_queue = true};

    q.name = topo_stream_topic_name(queue->vhost, queue->name, name);
    q.needs_rule = s->login.all != NULL && login_excludes_kafka(&s->login);
    if ((v->rules.count == 0 && !v->had_confined && s->scoped.len == 0 && !q.needs_rule) || s->all_rights ||
        access_decide(access_cache_get(&s->aw->rights, v, amqp_principal(s)), v, &q).allowed)
        return true;
    audit_refusal(s->conn, s->user, &q);
    return false;
}

bool amqp_stream_permitted(struct amqp_channel *ch, uint32_t operation, const struct topo_queue *queue)
{
    char name[TOPO_STREAM_NAME_MAX], text[AMQP_RS_MAX];
    struct slice topic;

    if (may_use_topic(ch->session, operation, queue))
        return true;
    topic = topo_stream_topic_name(queue->vhost, queue->name, name);
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "access to topic '%.*s' of %s refused for user '%.*s'", SLICE_FMT(topic),
              amqp_rs(text, AMQP_QUEUE, queue->name, queue->vhost), SLICE_FMT(ch->session->user));
    return false;
}

bool amqp_streams_permitted(struct amqp_channel *ch, const struct amqp_route *route)
{
    for (uint32_t i = 0; i < route->count; i++) {
        const struct topo_queue *q =
            route->targets[i].stream ? topo_queue_by_id(amqp_session_view(ch->session), route->targets[i].queue_id) : NULL;

        if (q != NULL && !amqp_stream_permitted(ch, MAY_WRITE, q))
            return false;
    }
    return true;
}

/* Anybody may have a queue whose dead go to the stream. Nobody is there to be asked about, so the topic's
 * rules are asked about a user that stands for all letters. */
bool amqp_letters_permitted(struct amqp_worker *aw, const struct topo_queue *target)
{
    static const uint8_t no_host[16];
    const struct topology *v = topology_view(aw->front->o.topology);
    char name[TOPO_STREAM_NAME_MAX];
    struct access_request q = {.kind = RULE_TOPIC,
                                .operations = MAY_WRITE,
                                .name = topo_stream_topic_name(target->vhost, target->name, name),
                                .host = no_host,
                                .by_queue = true};

    /* The sender may have had a token without access to keys. The topology does not list such users. */
    if (logins_use_scopes(aw->front->o.logins) && key_bridge_any(v, &q, NULL, NULL))
        return access_is_granted(access_cache_get(&aw->rights, v, USER_RELAY), v, &q);
    return access_decide(access_cache_get(&aw->rights, v, USER_RELAY), v, &q).allowed;
}

bool amqp_consumer_permitted(const struct amqp_consumer *c)
{
    struct amqp_session *s = c->channel->session;
    const struct topo_queue *queue = amqp_consumer_queue(c);
    struct access_request q;

    if (queue == NULL)
        return true;
    q = question(s, AMQP_READ, AMQP_QUEUE, queue->name);
    return ask(s, &q) && (!queue->stream || may_use_topic(s, MAY_READ, queue));
}

/* False: q->name is the key that is refused. */
static bool copies_allowed(struct amqp_session *s, struct access_request *q, struct slice headers, const char *header)
{
    struct amqp_value list, key;
    struct amqp_table_iter it;
    struct slice none;

    if (headers.len == 0 || !amqp_table_find(headers, header, &list) || list.type != 'A')
        return true;
    amqp_array_iter_init(&it, list.bytes);
    while (amqp_table_next(&it, &none, &key)) {
        q->name = key.bytes;
        if (key.type == 'S' && !ask(s, q))
            return false;
    }
    return true;
}

bool amqp_routes_by_topic(const struct topo_exchange *x)
{
    enum topo_exchange_type type = x->type;

    return (type != TOPO_DELAYED || amqp_delayed_type(x->args, &type)) && type == TOPO_TOPIC;
}

static bool keys_permitted(struct amqp_channel *ch, enum amqp_permission p, struct slice exchange,
                           struct slice routing_key, struct slice headers)
{
    struct amqp_session *s = ch->session;
    struct access_request q = {.kind = RULE_ROUTING_KEY, .operations = operations[p], .name = routing_key,
                                .vhost = s->vhost, .exchange = exchange};
    char text[AMQP_RS_MAX];

    if (ask(s, &q) && copies_allowed(s, &q, headers, "CC") && copies_allowed(s, &q, headers, "BCC"))
        return true;
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "%s access to topic '%.*s' in %s refused for user '%.*s'", words[p],
              SLICE_FMT(q.name), amqp_rs(text, AMQP_EXCHANGE, exchange, s->vhost), SLICE_FMT(s->user));
    return false;
}

bool amqp_topic_permitted(struct amqp_channel *ch, enum amqp_permission p, struct slice exchange,
                          struct slice routing_key, struct slice headers)
{
    const struct topology *v = amqp_session_view(ch->session);
    const struct topo_exchange *x = v->rules.count == 0 && ch->session->scoped.len == 0 ? NULL : topo_exchange_find(v, ch->session->vhost, exchange);

    return x == NULL || !amqp_routes_by_topic(x) || keys_permitted(ch, p, exchange, routing_key, headers);
}

/* Without a key of their own, dead letters keep whichever key their publisher chose. */
static bool all_keys_permitted(struct amqp_channel *ch, struct slice exchange)
{
    struct amqp_session *s = ch->session;
    struct access_request q = {.kind = RULE_ROUTING_KEY, .operations = MAY_WRITE, .name = RULE_ANY,
                               .vhost = s->vhost, .exchange = exchange, .host = s->host};
    char text[AMQP_RS_MAX];

    if (s->all_rights ||
        access_allows_all_routing_keys(access_cache_get(&s->aw->rights, amqp_session_view(s), amqp_principal(s)), &q))
        return true;
    audit_refusal(s->conn, s->user, &q);
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "write access to all topics in %s refused for user '%.*s': set x-dead-letter-routing-key",
              amqp_rs(text, AMQP_EXCHANGE, exchange, s->vhost), SLICE_FMT(s->user));
    return false;
}

bool amqp_letter_key_permitted(struct amqp_channel *ch, struct slice exchange, struct slice routing_key)
{
    const struct topo_exchange *x = topo_exchange_find(amqp_session_view(ch->session), ch->session->vhost, exchange);

    if (x != NULL && !amqp_routes_by_topic(x))
        return true;
    return routing_key.data == NULL ? all_keys_permitted(ch, exchange)
                                    : keys_permitted(ch, AMQP_WRITE, exchange, routing_key, SLICE_NONE);
}
