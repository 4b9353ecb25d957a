/* Class connection: login, tuning, opening a vhost, ending. Section 2.2.4 and RabbitMQ's rabbit_reader. */
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/cluster_link.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/connection_limits.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/session_principal.h"

enum { CLIENT_PROPERTIES_MAX = 4096 }; /* longer ones are not kept */

static const char *state_name(enum amqp_state state)
{
    static const char *const names[] = {"pre_init", "starting", "tuning", "opening",
                                        "running",  "closing",  "closed"};

    return names[state];
}

int amqp_connection_method(struct amqp_session *s, uint32_t id, struct slice fields)
{
    s->method = id;
    worker_note_reply(s->aw->worker);
    switch (id) {
#define ON(class, method)                                                                                    \
    case AMQP_ID_##class##_##method: {                                                                       \
        struct amqp_##class##_##method m;                                                                    \
                                                                                                             \
        if (amqp_get_##class##_##method(fields, &m) < 0)                                                     \
            return amqp_connection_fail(s, AMQP_FRAME_ERROR, "cannot decode method %s.%s", #class, #method); \
        return amqp_on_##class##_##method(s, &m);                                                            \
    }
#define ON_connection(method) ON(connection, method)
#define ON_channel(method)
#define ON_access(method)
#define ON_exchange(method)
#define ON_queue(method)
#define ON_basic(method)
#define ON_tx(method)
#define ON_confirm(method)
#define CLIENT(class, class_id, method, method_id, sync, list) ON_##class(method)
#define SERVER(class, class_id, method, method_id, sync, list)
#define BOTH CLIENT
#include "protocols/amqp/methods.def"
#undef CLIENT
#undef SERVER
#undef BOTH
#undef ON
    default:
        if (amqp_method_find(id) == NULL)
            return amqp_connection_fail(s, AMQP_COMMAND_INVALID, "unknown method {%u,%u}", id >> 16,
                                        id & 0xffff);
        return amqp_connection_fail(s, AMQP_CHANNEL_ERROR, "unexpected method in connection state %s",
                                    state_name(s->state));
    }
}

static int wrong_state(struct amqp_session *s)
{
    return amqp_connection_fail(s, AMQP_CHANNEL_ERROR, "unexpected method in connection state %s",
                                state_name(s->state));
}

static void read_capabilities(struct amqp_session *s, struct slice client_properties)
{
    static const struct {
        const char *name;
        uint8_t bit;
    } known[] = {{"authentication_failure_close", AMQP_CAP_AUTH_FAILURE_CLOSE},
                 {"connection.blocked", AMQP_CAP_BLOCKED},
                 {"consumer_cancel_notify", AMQP_CAP_CANCEL_NOTIFY},
                 {"gomsg.keep_head", AMQP_CAP_KEEP_HEAD}};
    struct amqp_value capabilities, v;

    if (!amqp_table_find(client_properties, "capabilities", &capabilities) || capabilities.type != 'F')
        return;
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (amqp_table_find(capabilities.bytes, known[i].name, &v) && v.type == 't' && v.i)
            s->capabilities |= known[i].bit;
    }
}

/* A client that declared it wants to know is told; others just lose the connection, as they expect from
 * RabbitMQ. */
static int login_refused(struct amqp_session *s, struct slice mechanism)
{
    const char *advice = s->login.advice;

    amqp_count(&s->aw->count.login_failures, 1);
    s->method = 0;
    if (!amqp_view_is_current(s)) /* the user or its password may be new */
        return 0;
    if (s->capabilities & AMQP_CAP_AUTH_FAILURE_CLOSE) {
        amqp_connection_fail(s, AMQP_ACCESS_REFUSED, "Login was refused using authentication mechanism %.*s%s%s",
                             SLICE_FMT(mechanism), advice == NULL ? ". " : ": ",
                             advice == NULL ? "For details see the broker logfile." : advice);
        return 0;
    }
    s->state = AMQP_CLOSED;
    conn_close_soon(s->conn, ERR_AUTH);
    return 0;
}

static int logged_in(struct amqp_session *s)
{
    s->user = slice_of(mem_strdup_slice(s->login.user), s->login.user.len);
    amqp_take_scopes(s);
    amqp_count(&s->aw->count.logins, 1);
    s->state = AMQP_TUNING;
    amqp_put_connection_tune(conn_out(s->conn), 0,
                             &(struct amqp_connection_tune){s->channel_max, s->frame_max, AMQP_LIMIT(s, heartbeat_s)});
    return 0;
}

/* As in RabbitMQ, it stands for guest with its first password: so it opens nothing that PLAIN does not. */
static enum login_verdict by_anonymous(struct amqp_session *s)
{
    return login_password(&s->login, SLICE_LIT("guest"), SLICE_LIT("guest"), true);
}

/* A table's bytes with LOGIN and PASSWORD. */
static enum login_verdict by_amqplain(struct amqp_session *s, struct slice response)
{
    struct amqp_value user, password;

    if (amqp_table_check(response) < 0 || !amqp_table_find(response, "LOGIN", &user) ||
        !amqp_table_find(response, "PASSWORD", &password) || user.type != 'S' || password.type != 'S')
        return LOGIN_MALFORMED;
    return login_password(&s->login, user.bytes, password.bytes, true);
}

/* connection.tune has no room for SCRAM's last message, so that goes as one more challenge (RFC 4422, 5). */
static int take_response(struct amqp_session *s, struct slice mechanism, struct slice response)
{
    struct buf answer = {0};
    enum login_verdict verdict = s->anonymous ? by_anonymous(s)
                                 : s->mechanism == SASL_MECHANISMS
                                     ? by_amqplain(s, response)
                                     : login_sasl(&s->login, s->mechanism, response, &answer);

    if (verdict == LOGIN_WAIT)
        return AMQP_AGAIN;
    if (verdict == LOGIN_MALFORMED)
        return amqp_connection_fail(s, AMQP_SYNTAX_ERROR, "response of %zu octets invalid", response.len);
    if (verdict == LOGIN_REFUSED)
        return login_refused(s, mechanism);
    if (answer.len == 0)
        return logged_in(s);
    s->secure = verdict == LOGIN_OK ? AMQP_SECURE_OUTCOME : AMQP_SECURE_CHALLENGE;
    amqp_put_connection_secure(conn_out(s->conn), 0, &(struct amqp_connection_secure){buf_slice(&answer)});
    buf_fini(&answer);
    return 0;
}

int amqp_on_connection_start_ok(struct amqp_session *s, const struct amqp_connection_start_ok *m)
{
    if (s->state != AMQP_STARTING || s->secure != AMQP_SECURE_NOTHING)
        return wrong_state(s);
    read_capabilities(s, m->client_properties);
    if (s->client_properties.len == 0 && m->client_properties.len <= CLIENT_PROPERTIES_MAX)
        buf_put_slice(&s->client_properties, m->client_properties);
    s->mechanism = sasl_find(m->mechanism);
    s->anonymous = login_offers_anonymous(&s->login) && slice_eq(m->mechanism, SLICE_LIT("ANONYMOUS"));
    if (!login_offers(&s->login, s->mechanism) && !s->anonymous &&
        !(slice_eq(m->mechanism, SLICE_LIT("AMQPLAIN")) && login_offers_amqplain(&s->login)))
        return amqp_connection_fail(s, AMQP_COMMAND_INVALID, "unknown authentication mechanism '%.*s'",
                                    SLICE_FMT(m->mechanism));
    return take_response(s, m->mechanism, m->response);
}

int amqp_on_connection_secure_ok(struct amqp_session *s, const struct amqp_connection_secure_ok *m)
{
    if (s->state != AMQP_STARTING || s->secure == AMQP_SECURE_NOTHING)
        return wrong_state(s);
    if (s->secure == AMQP_SECURE_OUTCOME)
        return logged_in(s);
    return take_response(s, slice_str(sasl_name(s->mechanism)), m->response);
}

int amqp_on_connection_tune_ok(struct amqp_session *s, const struct amqp_connection_tune_ok *m)
{
    /* As the session began, which is what was offered. */
    const uint32_t frame_max = s->frame_max;
    const uint16_t channel_max = s->channel_max;

    if (s->state != AMQP_TUNING)
        return wrong_state(s);
    s->method = AMQP_ID_connection_tune;
    if (m->frame_max != 0 && m->frame_max < AMQP_FRAME_MIN)
        return amqp_connection_fail(s, AMQP_NOT_ALLOWED,
                                    "negotiated frame_max = %u is lower than the minimum allowed value (%u)",
                                    m->frame_max, AMQP_FRAME_MIN);
    if (m->frame_max == 0 || m->frame_max > frame_max)
        return amqp_connection_fail(
            s, AMQP_NOT_ALLOWED, "negotiated frame_max = %u%s is higher than the maximum allowed value (%u)",
            m->frame_max, m->frame_max == 0 ? " (no limit)" : "", frame_max);
    if (m->channel_max == 0 || m->channel_max > channel_max)
        return amqp_connection_fail(
            s, AMQP_NOT_ALLOWED,
            "negotiated channel_max = %u%s is higher than the maximum allowed value (%u)", m->channel_max,
            m->channel_max == 0 ? " (no limit)" : "", channel_max);
    s->frame_max = m->frame_max;
    s->channel_max = m->channel_max;
    s->heartbeat_s = m->heartbeat;
    if (m->heartbeat != 0)
        io_timer_start(s->aw->worker, &s->beat, m->heartbeat * 500ull, m->heartbeat * 500ull);
    s->state = AMQP_OPENING;
    return 0;
}

/* The vhost must exist and the user must have an entry of permissions in it; what it may do there is asked at
 * each use. */
static bool vhost_allowed(struct amqp_session *s, struct slice vhost)
{
    const struct topology *v = amqp_session_view(s);

    if (topo_vhost_find(v, vhost) == NULL) {
        if (amqp_view_is_current(s))
            amqp_connection_fail(s, AMQP_NOT_ALLOWED, "vhost %.*s not found", SLICE_FMT(vhost));
        return false;
    }
    if (!amqp_may_enter(s, vhost)) {
        if (amqp_view_is_current(s))
            amqp_connection_fail(s, AMQP_NOT_ALLOWED, "access to vhost '%.*s' refused for user '%.*s'",
                                 SLICE_FMT(vhost), SLICE_FMT(s->user));
        return false;
    }
    return true;
}

int amqp_on_connection_open(struct amqp_session *s, const struct amqp_connection_open *m)
{
    int admitted;

    if (s->state != AMQP_OPENING)
        return wrong_state(s);
    if (!vhost_allowed(s, m->virtual_host))
        return 0;
    if (topo_is_standby(amqp_session_view(s))) {
        amqp_connection_fail(s, AMQP_NOT_ALLOWED, "%s", err_text(ERR_STANDBY));
        return 0;
    }
    admitted = amqp_limits_admit_connection(s, m->virtual_host);
    if (admitted != 0)
        return admitted == AMQP_AGAIN ? AMQP_AGAIN : 0;
    s->vhost = slice_of(mem_strdup_slice(m->virtual_host), m->virtual_host.len);
    s->state = AMQP_RUNNING;
    amqp_put_connection_open_ok(conn_out(s->conn), 0, &(struct amqp_connection_open_ok){});
    return 0;
}

/* The socket stays open for a moment, because several threads of a client may each send connection.close, and
 * each expects a reply. */
void amqp_session_confirm_close(struct amqp_session *s)
{
    amqp_put_connection_close_ok(conn_out(s->conn), 0, &(struct amqp_connection_close_ok){});
    if (s->state != AMQP_LINGERING)
        s->closing_since_us = worker_now_us(s->aw->worker);
    s->state = AMQP_LINGERING;
}

/* Unsettled deliveries are requeued, and exclusive and auto-delete queues deleted, before close-ok goes out, so
 * that who waits for it finds it done. */
int amqp_on_connection_close(struct amqp_session *s, const struct amqp_connection_close *m)
{
    (void)m;
    if (amqp_batch_flush(s) == ERR_PARKED)
        return AMQP_AGAIN;
    while (s->channel_count != 0) {
        struct amqp_channel *ch = s->channels[s->channel_count - 1];

        if (amqp_channel_drain(ch) == ERR_PARKED)
            return AMQP_AGAIN;
        amqp_channel_free(ch);
    }
    if (!amqp_exclusive_delete_all(s, true)) {
        amqp_session_park(s);
        return AMQP_AGAIN;
    }
    if (amqp_await_ended_queues(s) == AMQP_AGAIN)
        return AMQP_AGAIN;
    (void)amqp_limits_leave(s); /* so that the client may come again at once */
    amqp_session_confirm_close(s);
    return 0;
}

/* We are not closing (session.c sees those), so nobody asked. */
int amqp_on_connection_close_ok(struct amqp_session *s, const struct amqp_connection_close_ok *m)
{
    (void)m;
    return wrong_state(s);
}

/* RabbitMQ's renewal of a credential: a token takes the place of the one that expires. A password does not
 * expire, so behind one any secret will do, as there. Access to the vhost is asked again, and so is each
 * consumer's to its queue. */
int amqp_on_connection_update_secret(struct amqp_session *s, const struct amqp_connection_update_secret *m)
{
    enum login_verdict verdict = LOGIN_OK;

    if (s->state != AMQP_RUNNING)
        return wrong_state(s);
    if (s->login.expires_ms != 0)
        verdict = login_password(&s->login, s->user, m->new_secret, true);
    if (verdict == LOGIN_WAIT)
        return AMQP_AGAIN;
    if (verdict != LOGIN_OK || (s->login.scoped.len == 0 && topo_user_find(amqp_session_view(s), s->user) == NULL))
        return amqp_connection_fail(s, AMQP_NOT_ALLOWED, "New secret was refused by one of the backends");
    amqp_take_scopes(s);
    if (!vhost_allowed(s, s->vhost))
        return 0;
    if (amqp_cancel_unpermitted(s) == AMQP_AGAIN)
        return AMQP_AGAIN;
    if (s->state == AMQP_RUNNING)
        amqp_put_connection_update_secret_ok(conn_out(s->conn), 0, &(struct amqp_connection_update_secret_ok){});
    return 0;
}
