/* SASL authentication: SaslHandshake 0-1 (KIP-43), SaslAuthenticate 0-2 (KIP-152) and re-authentication
 * (KIP-368). Unlike in Kafka, every port accepts clients with and without SASL. The first request other than
 * ApiVersions shows which kind a client is. */
#include "protocols/kafka/session.h"

#include "base/diag.h"
#include "base/err.h"

static void on_login_end(struct login *l, const char *why)
{
    struct kafka_session *s = CONTAINER_OF(l, struct kafka_session, login);

    (void)why;                                         /* the protocol cannot report it */
    if (s->async == NULL || !s->async->outlasts_login) /* otherwise kafka_async_end closes it */
        conn_abort(l->conn, ERR_AUTH);
}

int kafka_login_begin(struct kafka_session *s)
{
    s->guarded = true;
    return login_begin(&s->login, s->front->options.logins, s->conn, on_login_end);
}

static int disconnect(struct kafka_session *s, const char *why)
{
    char peer[96];

    conn_peer_text(s->conn, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "client closed", "protocol=kafka client=%s why=\"%s\"", peer, why);
    return ERR_CLOSED;
}

int kafka_login_guard(struct kafka_session *s, int key)
{
    if (key == KAFKA_API_SASL_HANDSHAKE || key == KAFKA_API_SASL_AUTHENTICATE)
        return 0;
    if (s->sasl != KAFKA_SASL_NONE)
        return disconnect(s, "a request in the middle of a login");
    if (key == KAFKA_API_API_VERSIONS)
        return 0;
    if (s->login.state == LOGIN_PENDING && !login_by_certificate(&s->login) && !login_skip(&s->login)) {
        login_missing(&s->login);
        return ERR_CLOSED;
    }
    /* As in Kafka an idle connection may outlast its login: clients renew it before their next request. */
    if (s->login_ends_us != 0 && worker_now_us(s->conn->worker) >= s->login_ends_us)
        return disconnect(s, "the login has expired and was not renewed");
    s->guarded = s->login_ends_us != 0;
    return 0;
}

int kafka_handle_sasl_handshake(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kout *o;
    struct kin in;
    int16_t code = 0;

    /* Unframed tokens could not be distinguished from responses to earlier requests. */
    if (s->sasl != KAFKA_SASL_NONE || (rq->version == 0 && s->login.user.len != 0))
        code = KAFKA_ERR_ILLEGAL_SASL_STATE;
    kin_init(&in, rq->api->request, rq->version, rq->body);
    s->mechanism = sasl_find(kin_string(&in, "Mechanism"));
    if (code == 0 && !login_offers(&s->login, s->mechanism))
        code = KAFKA_ERR_UNSUPPORTED_SASL_MECHANISM;
    o = kafka_reply_begin(s, rq, &r);
    kout_i16(o, "ErrorCode", code);
    kout_list(o, "Mechanisms");
    for (enum sasl_mechanism m = 0; m < SASL_MECHANISMS; m++)
        if (login_offers(&s->login, m))
            kout_elem_string(o, slice_str(sasl_name(m)));
    kout_list_end(o);
    kafka_reply_end(s, &r);
    if (code != 0)
        return ERR_CLOSED;
    s->sasl = rq->version == 0 ? KAFKA_SASL_BARE : KAFKA_SASL_FRAMED;
    s->guarded = true;
    return KAFKA_DONE;
}

/* Returns the session lifetime in ms, or 0 for unlimited. */
static int64_t logged_in(struct kafka_session *s)
{
    int64_t ms = KAFKA_CONFIG(s, kafka_max_reauth_ms);

    if (s->login.expires_ms != 0) {
        int64_t left_ms = MAX_OF(s->login.expires_ms - worker_wall_ms(s->conn->worker), 1);

        ms = ms == 0 ? left_ms : MIN_OF(ms, left_ms);
    }
    s->login_ends_us = ms == 0 ? 0 : worker_now_us(s->conn->worker) + (uint64_t)ms * 1000;
    s->sasl = KAFKA_SASL_NONE;
    return ms;
}

int kafka_login_bare(struct kafka_session *s, struct slice token)
{
    struct buf answer = {0};
    enum login_verdict verdict = login_sasl(&s->login, s->mechanism, token, &answer);

    if (verdict == LOGIN_OK)
        (void)logged_in(s);
    if (verdict == LOGIN_OK || verdict == LOGIN_MORE) {
        buf_put_be32(conn_out(s->conn), (uint32_t)answer.len);
        buf_put_slice(conn_out(s->conn), buf_slice(&answer));
    }
    buf_fini(&answer);
    return verdict == LOGIN_WAIT ? KAFKA_RETRY : verdict >= LOGIN_REFUSED ? ERR_CLOSED : KAFKA_DONE;
}

static void reply(struct kafka_session *s, const struct kafka_request *rq, int16_t code, const char *why,
                  struct slice answer, int64_t lifetime_ms)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", why);
    kout_bytes(o, "AuthBytes", answer);
    kout_i64(o, "SessionLifetimeMs", lifetime_ms);
    kafka_reply_end(s, &r);
}

int kafka_handle_sasl_authenticate(struct kafka_session *s, struct kafka_request *rq)
{
    enum login_verdict verdict;
    struct buf answer = {0};
    struct kin in;

    if (s->sasl == KAFKA_SASL_NONE) {
        reply(s, rq, KAFKA_ERR_ILLEGAL_SASL_STATE, kafka_error_text(KAFKA_ERR_ILLEGAL_SASL_STATE), SLICE_NONE,
              0);
        return KAFKA_DONE;
    }
    kin_init(&in, rq->api->request, rq->version, rq->body);
    verdict = login_sasl(&s->login, s->mechanism, kin_bytes(&in, "AuthBytes"), &answer);
    if (verdict == LOGIN_WAIT)
        return KAFKA_RETRY;
    if (verdict == LOGIN_REFUSED && !kafka_view_is_current(s)) { /* the user or its password may be new */
        buf_fini(&answer);
        return ERR_CLOSED;
    }
    if (verdict >= LOGIN_REFUSED) {
        buf_printf(&answer, "Authentication failed: %s%c",
                   s->login.advice != NULL            ? s->login.advice
                   : s->mechanism == SASL_OAUTHBEARER ? "Invalid token; see the server log for the reason"
                                                      : "Invalid username or password",
                   0);
        reply(s, rq, KAFKA_ERR_SASL_AUTHENTICATION_FAILED, (const char *)answer.data, SLICE_NONE, 0);
    } else {
        reply(s, rq, 0, NULL, buf_slice(&answer), verdict == LOGIN_OK ? logged_in(s) : 0);
    }
    buf_fini(&answer);
    return verdict >= LOGIN_REFUSED ? ERR_CLOSED : KAFKA_DONE;
}
