/* Class exchange: declare, delete, bind, unbind. */
#include "cluster/topology/commands.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/queues.h"

static bool is_reserved(struct slice name)
{
    return name.len >= 4 && memcmp(name.data, "amq.", 4) == 0;
}

static int default_exchange(struct amqp_channel *ch)
{
    return amqp_fail(ch, AMQP_ACCESS_REFUSED, "operation not permitted on the default exchange");
}

static int declare_ok(struct amqp_channel *ch, bool nowait)
{
    if (!nowait)
        amqp_put_exchange_declare_ok(conn_out(ch->session->conn), ch->number,
                                     &(struct amqp_exchange_declare_ok){});
    return 0;
}

static bool equivalent(struct amqp_channel *ch, const struct topo_exchange *x, enum topo_exchange_type type,
                       const struct amqp_exchange_declare *m)
{
    static const char *const compared_args[] = {"alternate-exchange", NULL};
    char text[AMQP_RS_MAX];

    if (x->type != type) {
        amqp_fail(
            ch, AMQP_PRECONDITION_FAILED, "inequivalent arg 'type' for %s: received '%s' but current is '%s'",
            amqp_rs(text, AMQP_EXCHANGE, x->name, ch->session->vhost), topo_exchange_type_name(type),
            topo_exchange_type_name(x->type));
        return false;
    }
    return amqp_bit_equivalent(ch, AMQP_EXCHANGE, x->name, "durable", x->durable, m->durable) &&
           amqp_bit_equivalent(ch, AMQP_EXCHANGE, x->name, "auto_delete", x->auto_delete, m->auto_delete) &&
           amqp_bit_equivalent(ch, AMQP_EXCHANGE, x->name, "internal", x->internal, m->internal) &&
           amqp_args_equivalent(ch, AMQP_EXCHANGE, x->name, x->args, m->arguments, compared_args);
}

static int declare_passive(struct amqp_channel *ch, const struct amqp_exchange_declare *m)
{
    struct amqp_session *s = ch->session;
    char text[AMQP_RS_MAX];

    if (m->exchange.len == 0)
        return default_exchange(ch);
    amqp_rs(text, AMQP_EXCHANGE, m->exchange, s->vhost);
    if (!amqp_any_permitted(ch, AMQP_EXCHANGE, m->exchange))
        return 0;
    if (topo_exchange_find(amqp_session_view(s), s->vhost, m->exchange) == NULL)
        return amqp_fail(ch, AMQP_NOT_FOUND, "no %s", text);
    return declare_ok(ch, m->nowait);
}

static int declare(struct amqp_channel *ch, const struct amqp_exchange_declare *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *w = s->wait;
    const struct topo_exchange *x;
    struct amqp_value alternate;
    char text[AMQP_RS_MAX];
    enum topo_exchange_type type;
    struct buf why = {0};

    if (m->passive)
        return declare_passive(ch, m);
    /* RabbitMQ's federation links declare this type, and also apply its hop limit themselves. */
    if (slice_eq(m->type, SLICE_LIT("x-federation-upstream")))
        type = TOPO_FANOUT;
    else if (!topo_exchange_type_of(m->type, &type))
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "unknown exchange type '%.*s'", SLICE_FMT(m->type));
    if (m->exchange.len == 0)
        return default_exchange(ch);
    if (w != NULL && w->answered) {
        int err = w->proposal.err;

        w->answered = w->proposed = false;
        if (err < 0 && err != ERR_MISMATCH && err != ERR_EXISTS)
            return amqp_proposal_failed(ch, err);
    }
    if (!amqp_permitted(ch, AMQP_CONFIGURE, AMQP_EXCHANGE, m->exchange))
        return 0;
    x = topo_exchange_find(amqp_session_view(s), s->vhost, m->exchange);
    if (x != NULL)
        return equivalent(ch, x, type, m) ? declare_ok(ch, m->nowait) : 0;
    if (is_reserved(m->exchange))
        return amqp_fail(ch, AMQP_ACCESS_REFUSED, "exchange name '%.*s' contains reserved prefix 'amq.*'",
                         SLICE_FMT(m->exchange));
    if (!amqp_exchange_args_check(type, m->arguments, &why))
        return amqp_refuse(ch, &why);
    if (AMQP_LIMIT(s, max_exchanges) != 0 && amqp_session_view(s)->exchanges.count >= AMQP_LIMIT(s, max_exchanges))
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "cannot declare %s: exchange limit of %u is reached", amqp_rs(text, AMQP_EXCHANGE, m->exchange, s->vhost), AMQP_LIMIT(s, max_exchanges));
    if (amqp_refuse_new(ch, "exchange"))
        return 0;
    if (amqp_table_find(m->arguments, "alternate-exchange", &alternate)) {
        if (alternate.type != 'S')
            return amqp_fail(
                ch, AMQP_PRECONDITION_FAILED, "invalid type '%s' for arg 'alternate-exchange' in %s",
                amqp_value_type_name(&alternate), amqp_rs(text, AMQP_EXCHANGE, m->exchange, s->vhost));
        if (!amqp_permitted(ch, AMQP_READ, AMQP_EXCHANGE, m->exchange) ||
            !amqp_permitted(ch, AMQP_WRITE, AMQP_EXCHANGE, alternate.bytes))
            return 0;
    }
    w = amqp_session_wait(s);
    buf_clear(&w->proposal.command);
    topo_cmd_exchange_declare(&w->proposal.command, &(struct topo_exchange){.vhost = s->vhost,
                                                                            .name = m->exchange,
                                                                            .type = type,
                                                                            .durable = m->durable,
                                                                            .auto_delete = m->auto_delete,
                                                                            .internal = m->internal,
                                                                            .args = m->arguments});
    return amqp_propose(s);
}

int amqp_on_exchange_declare(struct amqp_channel *ch, const struct amqp_exchange_declare *m)
{
    struct amqp_exchange_declare clean = *m;
    char text[256];

    clean.exchange = amqp_clean_name(ch->session, AMQP_EXCHANGE, m->exchange, text);
    return declare(ch, &clean);
}

int amqp_on_exchange_delete(struct amqp_channel *ch, const struct amqp_exchange_delete *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *w = s->wait;
    char text[AMQP_RS_MAX], clean[256];
    struct slice name = amqp_clean_name(s, AMQP_EXCHANGE, m->exchange, clean);
    bool done = false;

    amqp_rs(text, AMQP_EXCHANGE, name, s->vhost);
    if (w != NULL && w->answered) {
        int err = w->proposal.err;

        w->answered = w->proposed = false;
        if (err == ERR_IN_USE)
            return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%s in use", text);
        if (err < 0 && err != ERR_NOT_FOUND)
            return amqp_proposal_failed(ch, err);
        done = true;
    }
    if (name.len == 0)
        return default_exchange(ch);
    if (is_reserved(name))
        return amqp_fail(ch, AMQP_ACCESS_REFUSED, "deletion of system %s not allowed", text);
    if (!amqp_permitted(ch, AMQP_CONFIGURE, AMQP_EXCHANGE, name))
        return 0;
    /* An absent one counts as deleted, since RabbitMQ 3.2. */
    if (done || topo_exchange_find(amqp_session_view(s), s->vhost, name) == NULL) {
        if ((done || amqp_view_is_current(s)) && !m->nowait)
            amqp_put_exchange_delete_ok(conn_out(s->conn), ch->number, &(struct amqp_exchange_delete_ok){});
        return 0;
    }
    w = amqp_session_wait(s);
    buf_clear(&w->proposal.command);
    topo_cmd_exchange_delete(&w->proposal.command, s->vhost, name, m->if_unused);
    return amqp_propose(s);
}

int amqp_on_exchange_bind(struct amqp_channel *ch, const struct amqp_exchange_bind *m)
{
    bool done;
    int r =
        amqp_bind(ch, true, AMQP_EXCHANGE, m->destination, m->source, m->routing_key, m->arguments, &done);

    if (done && !m->nowait)
        amqp_put_exchange_bind_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_exchange_bind_ok){});
    return r;
}

int amqp_on_exchange_unbind(struct amqp_channel *ch, const struct amqp_exchange_unbind *m)
{
    bool done;
    int r =
        amqp_bind(ch, false, AMQP_EXCHANGE, m->destination, m->source, m->routing_key, m->arguments, &done);

    if (done && !m->nowait)
        amqp_put_exchange_unbind_ok(conn_out(ch->session->conn), ch->number,
                                    &(struct amqp_exchange_unbind_ok){});
    return r;
}
