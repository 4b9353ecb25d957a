/* Who may do what: login, permissions as regular expressions over names (RabbitMQ's access control), names in
 * error texts. */
#include "base/mem.h"
#include "cluster/topology/audit.h"
#include "protocols/amqp/session.h"

/* ---- login --------------------------------------------------------------------------------------------- */

/* PLAIN (RFC 4616): [authzid] NUL user NUL password. AMQPLAIN: a table's bytes with LOGIN and PASSWORD. */
static int read_response(struct slice mechanism, struct slice response, struct slice *ret_user,
                         struct slice *ret_password)
{
    const uint8_t *a, *b;
    struct amqp_value user, password;

    if (slice_eq(mechanism, SLICE_LIT("AMQPLAIN"))) {
        if (amqp_table_check(response) < 0 || !amqp_table_find(response, "LOGIN", &user) ||
            !amqp_table_find(response, "PASSWORD", &password) || user.type != 'S' || password.type != 'S')
            return ERR_SYNTAX;
        *ret_user = user.bytes;
        *ret_password = password.bytes;
        return 0;
    }
    if (response.len == 0 || (a = memchr(response.data, 0, response.len)) == NULL)
        return ERR_SYNTAX;
    a++;
    b = memchr(a, 0, response.len - (size_t)(a - response.data));
    if (b == NULL)
        return ERR_SYNTAX;
    *ret_user = slice_of(a, (size_t)(b - a));
    *ret_password = slice_of(b + 1, response.len - (size_t)(b + 1 - response.data));
    return 0;
}

bool amqp_authenticate(struct amqp_session *s, struct slice mechanism, struct slice response, int *ret_err)
{
    struct slice name, password;
    const char *why;

    *ret_err = read_response(mechanism, response, &name, &password);
    if (*ret_err < 0)
        return false;
    *ret_err = ERR_AUTH;
    why = topo_login(amqp_session_view(s), name, password, conn_peer_is_loopback(s->conn));
    if (why != NULL) {
        conn_login_refused(s->conn, name, why);
        return false;
    }
    if (s->user.data == NULL)
        s->user = slice_of(mem_strdup_slice(name), name.len);
    *ret_err = 0;
    return true;
}

/* ---- permissions --------------------------------------------------------------------------------------- */

static const char *const words[] = {"configure", "write", "read"};
static const uint32_t operations[] = {MAY_CONFIGURE, MAY_WRITE, MAY_READ};

static bool decide(struct amqp_session *s, struct access_question *q)
{
    const struct topology *v = amqp_session_view(s);
    const struct access_rights *rights = access_cache_get(&s->aw->rights, v, s->user);
    struct access_question entry = {.kind = RULE_VHOST, .operations = MAY_USE, .name = q->vhost, .host = s->host};

    q->host = s->host;
    return (q->kind == RULE_VHOST || access_decide(rights, v, &entry).allowed) && access_decide(rights, v, q).allowed;
}

static bool ask(struct amqp_session *s, struct access_question *q)
{
    bool allowed = decide(s, q);

    if (!allowed)
        audit_refusal(s->conn, s->user, q);
    return allowed;
}

static struct access_question question(const struct amqp_session *s, enum amqp_permission p, enum amqp_kind kind,
                                       struct slice name)
{
    return (struct access_question){.kind = kind == AMQP_QUEUE ? RULE_QUEUE : RULE_EXCHANGE,
                                    .operations = operations[p],
                                    .name = name,
                                    .vhost = s->vhost};
}

bool amqp_may_enter(struct amqp_session *s, struct slice vhost)
{
    conn_peer_ip(s->conn, s->host);
    return ask(s, &(struct access_question){.kind = RULE_VHOST, .operations = MAY_USE, .name = vhost});
}

bool amqp_permitted(struct amqp_channel *ch, enum amqp_permission p, enum amqp_kind kind, struct slice name)
{
    struct amqp_session *s = ch->session;
    struct access_question q;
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
        struct access_question q = question(s, p, kind, name);

        if (p == AMQP_READ ? ask(s, &q) : decide(s, &q))
            return true;
    }
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "access to %s refused for user '%.*s'", amqp_rs(text, kind, name, s->vhost),
              SLICE_FMT(s->user));
    return false;
}

/* False: q->name is the key that is refused. */
static bool copies_allowed(struct amqp_session *s, struct access_question *q, struct slice headers, const char *header)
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

bool amqp_topic_permitted(struct amqp_channel *ch, enum amqp_permission p, struct slice exchange,
                          struct slice routing_key, struct slice headers)
{
    struct amqp_session *s = ch->session;
    const struct topology *v = amqp_session_view(s);
    const struct topo_exchange *x = v->rules.count == 0 ? NULL : topo_exchange_find(v, s->vhost, exchange);
    struct access_question q = {.kind = RULE_ROUTING_KEY, .operations = operations[p], .name = routing_key,
                                .vhost = s->vhost, .exchange = exchange};
    char text[AMQP_RS_MAX];

    if (x == NULL || x->type != TOPO_TOPIC ||
        (ask(s, &q) && copies_allowed(s, &q, headers, "CC") && copies_allowed(s, &q, headers, "BCC")))
        return true;
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "%s access to topic '%.*s' in %s refused for user '%.*s'", words[p],
              SLICE_FMT(q.name), amqp_rs(text, AMQP_EXCHANGE, exchange, s->vhost), SLICE_FMT(s->user));
    return false;
}
