/* Authenticates one connection. An attempt passes through these stages and may wait after each:
 *
 *   NEW      After many failures from its address, it is throttled. The delay precedes the check, or a
 *            client guessing on many connections could read a late response as a refusal.
 *   DUE      The credentials are checked, after a key download if a token needs one. Success is reported
 *            immediately.
 *   CHECKED  Every refusal takes the same time, which hides whether the user exists. Meanwhile another
 *            thread checks the password against verifiers that were set via Kafka. */
#include <openssl/crypto.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/login/amqp_delay.h"
#include "cluster/login/open_kafka.h"
#include "cluster/login/private.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/cluster_link.h"
#include "io/conn_relay.h"
#include "io/listener.h"
#include "sasl/base64.h"

enum {
    REFUSAL_MS = 100,
    STARTUP_POLL_MS = 50,
    KEYS_POLL_MS = 50,
    WAIT_MAX_US = 5000000, /* an attempt with a longer delay is refused unchecked */
    NONCE_BYTES = 24,
    UNREAD_MAX = 64 << 10, /* output buffered before login, beyond the socket buffer */
};

#define TOO_MANY "too many logins from this address have failed; try again later"

enum stage { NEW, DUE, CHECKED };

struct login_attempt {
    struct login *login; /* NULL if it ended during the job, which then frees this */
    struct logins *all;
    enum stage stage;
    struct login_source from;
    uint64_t keys_ticket; /* for logins_await_keys */
    bool charged, paused, job_runs;
    const char *why, *advice;
    struct io_timer timer;
    struct scram_exchange scram;
    bool has_first, has_final; /* of SCRAM's messages */
    /* owned by the job while it runs */
    struct bg_job job;
    struct buf password;
    struct login_given given;
    const struct scram_verifier *matched; /* among `given` */
};

static const struct topology *view_of(const struct login *l)
{
    return l->all->topology == NULL ? NULL : topology_view(l->all->topology);
}

static bool speaks_redis(const struct login *l)
{
    return l->conn->ops->protocol == CONN_RESP || l->conn->ops->protocol == CONN_CTL;
}

static bool is_on_loopback(const struct login *l)
{
    return conn_peer_is_loopback(l->conn) && LOGIN_SETTING(l->all, loopback) != LOOPBACK_IS_REMOTE;
}

static bool may_be_trusted(const struct login *l)
{
    return is_on_loopback(l) && l->policy->trust_loopback != LISTENER_FALSE;
}

bool login_is_local(const struct login *l)
{
    return l->conn->ops->protocol == CONN_CTL || LOGIN_SETTING(l->all, development) ||
           (may_be_trusted(l) && loopback_is_trusted(LOGIN_SETTING(l->all, loopback), l->policy));
}

bool login_lost_loopback_trust(const struct login *l)
{
    return may_be_trusted(l) && !login_is_local(l);
}

static bool all_protocols_open(const struct login *l)
{
    return login_is_local(l) || LOGIN_SETTING(l->all, allow_unauthenticated);
}

static bool auth_optional(const struct login *l)
{
    return all_protocols_open(l) || (speaks_redis(l) && LOGIN_SETTING(l->all, open_redis)) ||
           (l->conn->ops->protocol == CONN_KAFKA && LOGIN_SETTING(l->all, open_kafka)) ||
           l->policy->anonymous == LISTENER_ANONYMOUS_ALL ||
           (l->policy->anonymous == LISTENER_ANONYMOUS_LOCAL && is_on_loopback(l));
}

bool login_is_for_one_protocol(const struct login *l)
{
    return l->state == LOGIN_SKIPPED && !all_protocols_open(l);
}

bool login_excludes_kafka(const struct login *l)
{
    if (LOGIN_SETTING(l->all, open_kafka))
        return false;
    if (l->policy->users < LISTENER_USERS_OWN || l->scoped.len != 0)
        return login_is_for_one_protocol(l);
    return !login_user_belongs(view_of(l), l->user, FACE_KAFKA) &&
           !LOGIN_SETTING(l->all, allow_unauthenticated);
}

bool login_excludes_redis(const struct login *l)
{
    return (l->state == LOGIN_SKIPPED || l->lacks_account) && !all_protocols_open(l) &&
           !LOGIN_SETTING(l->all, open_redis);
}

static bool admits_guest(const struct login *l)
{
    return login_is_local(l) || (l->conn->ops->protocol == CONN_AMQP && LOGIN_SETTING(l->all, open_guest)) ||
           (may_be_trusted(l) && login_guest_has_own_password(view_of(l)));
}

static void describe_client(const struct login *l, struct login_creds *c)
{
    c->policy = l->policy;
    c->face = speaks_redis(l)                        ? FACE_REDIS
              : l->conn->ops->protocol == CONN_KAFKA ? FACE_KAFKA
                                                     : FACE_RABBITMQ;
    c->on_loopback = login_is_local(l) || is_on_loopback(l);
    c->admits_guest = admits_guest(l);
    c->lost_loopback_trust = login_lost_loopback_trust(l);
}

static void report(const struct login *l, const char *mechanism, struct slice user, const char *why)
{
    char peer[LOGIN_PEER_MAX];

    conn_peer_text(l->conn, peer, sizeof(peer));
    logins_report(&(struct login_event){l->conn->ops->name, peer, mechanism, user, why});
}

/* ---- waiting ---- */

static void attempt_free(struct login_attempt *a)
{
    if (a->password.len != 0)
        OPENSSL_cleanse(a->password.data, a->password.len);
    buf_fini(&a->password);
    scram_exchange_fini(&a->scram);
    mem_free(a);
}

static void attempt_end(struct login *l)
{
    struct login_attempt *a = l->attempt;

    if (a == NULL)
        return;
    l->attempt = NULL;
    io_timer_stop(l->conn->worker, &a->timer);
    a->login = NULL;
    if (!a->job_runs)
        attempt_free(a);
}

static void maybe_resume(struct login_attempt *a)
{
    if (!a->paused || a->job_runs || (io_timer_active(&a->timer) && a->matched == NULL))
        return;
    a->paused = false;
    conn_resume_input(a->login->conn);
}

static void on_timer(struct worker *w, struct io_timer *t)
{
    io_timer_stop(w, t);
    maybe_resume(CONTAINER_OF(t, struct login_attempt, timer));
}

static struct login_attempt *attempt_of(struct login *l)
{
    if (l->attempt == NULL) {
        l->attempt = mem_zalloc(sizeof(*l->attempt));
        l->attempt->login = l;
        l->attempt->all = l->all;
        io_timer_init(&l->attempt->timer, on_timer);
    }
    return l->attempt;
}

static enum login_verdict wait_for(struct login_attempt *a, uint64_t ms)
{
    a->paused = true;
    conn_pause_input(a->login->conn);
    io_timer_start(a->login->conn->worker, &a->timer, ms, 0);
    return LOGIN_WAIT;
}

static void charge(struct login_attempt *a)
{
    if (!a->charged)
        logins_charge(a->all, a->from, false);
    a->charged = true;
}

static void match_run(struct bg_job *job)
{
    struct login_attempt *a = CONTAINER_OF(job, struct login_attempt, job);

    a->matched = login_given_match(&a->given, buf_slice(&a->password));
}

static void match_done(struct bg_job *job)
{
    struct login_attempt *a = CONTAINER_OF(job, struct login_attempt, job);

    a->job_runs = false;
    if (a->matched == NULL)
        charge(a);
    if (a->login == NULL)
        attempt_free(a);
    else
        maybe_resume(a);
}

/* Returns false if the user has no verifier that the password could match. */
static bool match_start(struct login_attempt *a, const struct login_creds *c)
{
    login_given_of(view_of(a->login), c, &a->given);
    if (a->given.count == 0)
        return false;
    buf_put_slice(&a->password, c->secret);
    a->job = (struct bg_job){.reply_to = a->login->conn->worker, .run = match_run, .done = match_done};
    a->job_runs = true;
    bg_submit_in_flow(a->all->workers, BG_LOGIN, fnv1a32(c->user.data, c->user.len), &a->job);
    return true;
}

/* ---- connection lifecycle ---- */

static void stop_pending(struct login *l)
{
    if (l->pending != NULL)
        __atomic_sub_fetch(l->pending, 1, __ATOMIC_RELAXED);
    l->pending = NULL;
}

static bool is_exempt(const struct login *l)
{
    return l->pending != NULL && l->pending >= l->all->pending + LOGIN_BUCKETS;
}

static const struct listener_policy *policy_of(const struct logins *all, const struct conn *c)
{
    static const struct listener_policy none;
    const struct conn_origin *origin = conn_get_origin(c);

    if (origin != NULL && origin->node_id != 0)
        return origin->has_session ? &origin->policy : &all->policies.relayed[origin->is_tls];
    return conn_listener_policy(c) != NULL ? conn_listener_policy(c) : &none;
}

int login_begin(struct login *l, struct logins *all, struct conn *c,
                void (*end)(struct login *l, const char *why))
{
    uint32_t max = LOGIN_SETTING(all, pending_max);
    char peer[LOGIN_PEER_MAX];

    *l = (struct login){.all = all, .conn = c, .end = end, .since_us = worker_now_us(c->worker)};
    l->policy = policy_of(all, c);
    if (max != 0 && !auth_optional(l)) {
        conn_peer_text(c, peer, sizeof(peer));
        l->pending = logins_pending_of(all, peer);
        if (__atomic_add_fetch(l->pending, 1, __ATOMIC_RELAXED) > max) {
            stop_pending(l);
            DIAG_EVERY(DIAG_WARN, "client refused: too many of its connections have not logged in",
                       "protocol=%s client=%s option=security.max_pending_logins", c->ops->name, peer);
            return ERR_LIMIT;
        }
    }
    list_push_back(&all->of_worker[worker_index(c->worker)], &l->node);
    return 0;
}

void login_reset(struct login *l)
{
    logins_leave(l->all, l->counted);
    l->counted = NULL;
    l->user = SLICE_NONE;
    buf_fini(&l->scoped);
    l->expires_ms = 0;
    l->credentials = 0;
    if (l->state != LOGIN_PENDING) /* otherwise RESET could postpone the timeout forever */
        l->since_us = worker_now_us(l->conn->worker);
    l->state = LOGIN_PENDING;
}

void login_fini(struct login *l)
{
    attempt_end(l);
    stop_pending(l);
    logins_leave(l->all, l->counted);
    list_remove(&l->node);
    buf_fini(&l->scoped);
    *l = (struct login){0};
}

static void end_login(struct login *l, const char *why)
{
    char peer[LOGIN_PEER_MAX];

    if (l->ended || conn_closing(l->conn))
        return;
    l->ended = true;
    conn_peer_text(l->conn, peer, sizeof(peer));
    DIAG_EVERY(DIAG_INFO, "client closed", "protocol=%s client=%s why=\"%s\"", l->conn->ops->name, peer, why);
    l->end(l, why);
}

/* Ends a login that needed trust in local clients, or another setting that no longer holds. */
static void end_if_not_admitted(struct login *l)
{
    if (l->state == LOGIN_VERIFIED && slice_eq(l->user, SLICE_LIT("guest")) && !admits_guest(l))
        end_login(l, "guest needs security.trust_loopback");
    else if (l->state == LOGIN_SKIPPED && !auth_optional(l))
        end_login(l, "authentication is now required");
}

void login_tick(struct login *l, uint64_t now_us)
{
    uint64_t timeout_us = LOGIN_SETTING(l->all, timeout_ms) * UINT64_C(1000);

    end_if_not_admitted(l);
    if (l->state != LOGIN_PENDING || auth_optional(l))
        return;
    if (timeout_us != 0 && !is_exempt(l) && now_us > l->since_us + timeout_us)
        end_login(l, "no login within security.login_timeout");
    else if (conn_output_pending(l->conn) > UNREAD_MAX)
        end_login(l, "it has not logged in and does not read responses");
}

static uint64_t credentials_of(const struct login *l)
{
    bool is_default = l->user.len == 0 && l->state == LOGIN_SKIPPED && l->conn->ops->protocol == CONN_RESP;

    return view_of(l) == NULL
               ? 0
               : user_credentials_digest(view_of(l), is_default ? ACCESS_REDIS_ANONYMOUS : l->user);
}

/* A standby gets its users from the source, where the same name may belong to someone else. */
static bool user_was_replaced(struct login *l)
{
    uint64_t before = l->credentials;

    l->credentials = credentials_of(l);
    return l->credentials != before && l->credentials != 0 && topo_is_standby(view_of(l));
}

void login_end_if_user(struct login *l, struct slice deleted)
{
    if (l->state == LOGIN_VERIFIED && l->scoped.len == 0 && slice_eq(l->user, deleted))
        end_login(l, "the user was deleted");
}

void login_recheck(struct login *l)
{
    if (l->scoped.len != 0) {
        if (principal_barred(view_of(l), login_principal(l)) != NULL)
            end_login(l, "the user was disabled");
        return;
    }
    if (user_was_replaced(l))
        end_login(l, "the user was replaced by that of the source cluster");
    if (l->lacks_account) {
        if (topo_user_find(view_of(l), l->user) != NULL ||
            topo_user_deletion(view_of(l), l->user) == USER_DELETED)
            end_login(l, "a user with the certificate's name was created");
        return;
    }
    /* A Redis client admitted as "default" without a password needs no user record, and can still log in. */
    if (speaks_redis(l) && l->state == LOGIN_SKIPPED)
        return;
    end_if_not_admitted(l);
    if (l->user.len == 0 || topo_user_barred(view_of(l), l->user, true) == NULL)
        return;
    if (topo_user_find(view_of(l), l->user) == NULL)
        end_login(l, "the user was deleted");
    else if (!speaks_redis(l)) /* Redis sessions decide themselves (protocols/resp/acl/acl.c) */
        end_login(l, "the user was disabled");
}

void login_exempt_from_limit(struct login *l)
{
    uint32_t *exempt;

    if (l->pending == NULL || is_exempt(l))
        return;
    exempt = l->pending + LOGIN_BUCKETS;
    if (__atomic_add_fetch(exempt, 1, __ATOMIC_RELAXED) > LOGIN_SETTING(l->all, pending_max)) {
        __atomic_sub_fetch(exempt, 1, __ATOMIC_RELAXED);
        return;
    }
    stop_pending(l);
    l->pending = exempt;
}

bool login_skip(struct login *l)
{
    if (!auth_optional(l))
        return false;
    /* As in Kafka, a client whose certificate was refused does not become anonymous. */
    if (l->policy->certificate_users == LISTENER_CERTIFICATE_ANY && conn_peer_has_certificate(l->conn) &&
        listener_policy_allows(l->policy, SASL_EXTERNAL))
        return false;
    if (l->state == LOGIN_PENDING)
        l->state = LOGIN_SKIPPED;
    stop_pending(l);
    return true;
}

void login_missing(struct login *l)
{
    report(l, "none", SLICE_NONE,
           login_lost_loopback_trust(l) ? "the client did not log in with SASL: " LOGIN_LOOPBACK_ADVICE
                                        : "the client did not log in: give it a user (gomsgctl user add "
                                          "NAME) and SASL, or a certificate");
}

/* ---- attempts ---- */

/* Assigns the connection to the user, or sets found->why. */
static void admit(struct login *l, struct login_result *found)
{
    struct slice name = slice_str(found->user);

    if (!slice_eq(name, l->user)) {
        struct login_user *u = NULL;

        if (l->user.len != 0 && !speaks_redis(l))
            found->why = "a connection cannot change its user";
        else if ((u = logins_enter(l->all, name)) == NULL)
            found->why = "the user has reached security.max_user_connections";
        found->advice = found->why;
        if (u == NULL)
            return;
        logins_leave(l->all, l->counted);
        l->counted = u;
        l->user = u->name;
    }
    buf_clear(&l->scoped);
    buf_put_slice(&l->scoped, buf_slice(&found->scoped));
    l->state = found->state;
    l->lacks_account = found->lacks_account;
    l->expires_ms = found->expires_ms;
    l->credentials = credentials_of(l);
    stop_pending(l);
}

static enum login_verdict refuse(struct login *l, const char *mechanism, struct slice user, const char *why,
                                 const char *advice)
{
    report(l, mechanism, user, why);
    l->advice = advice;
    attempt_end(l);
    return LOGIN_REFUSED;
}

/* Completes a login with valid credentials. */
static enum login_verdict complete(struct login *l, const struct login_creds *c, struct login_result *found,
                                   struct buf *answer)
{
    if (l->attempt != NULL && l->attempt->charged)
        logins_charge(l->all, l->attempt->from, true);
    admit(l, found);
    buf_fini(&found->scoped);
    if (found->why != NULL)
        return refuse(l, c->mechanism, slice_str(found->user), found->why, found->advice);
    if (c->proof == LOGIN_BY_SCRAM)
        scram_write_final(c->scram, &found->verifier, answer);
    report(l, c->mechanism, l->user, NULL);
    attempt_end(l);
    return LOGIN_OK;
}

void logins_delay_amqp(struct logins *all, bool delays)
{
    __atomic_store_n(&all->delays_amqp, delays, __ATOMIC_RELEASE);
}

static enum login_verdict attempt(struct login *l, struct login_creds *c, bool may_wait, struct buf *answer)
{
    struct login_attempt *a = attempt_of(l);
    struct login_result found;

    CHECK(!a->paused);
    if (l->conn->ops->protocol == CONN_AMQP && __atomic_load_n(&l->all->delays_amqp, __ATOMIC_ACQUIRE))
        return wait_for(a, STARTUP_POLL_MS);
    describe_client(l, c);
    c->admits_anonymous = auth_optional(l);
    c->redis = speaks_redis(l);
    /* Redis clients send the name "default" if they have none. */
    c->token_ignores_name = c->redis ? slice_eq(c->user, SLICE_LIT("default"))
                                     : l->conn->ops->protocol == CONN_AMQP && c->proof == LOGIN_BY_PASSWORD;
    c->matched = a->matched;
    if (a->stage == NEW) {
        char peer[LOGIN_PEER_MAX];
        uint64_t wait_us;

        conn_peer_text(l->conn, peer, sizeof(peer));
        a->from = logins_source(peer, c->user);
        wait_us = logins_wait_us(l->all, a->from);
        a->stage = DUE;
        if (wait_us > (may_wait ? WAIT_MAX_US : 0)) {
            a->stage = CHECKED;
            a->why = a->advice = TOO_MANY;
            if (may_wait)
                return wait_for(a, REFUSAL_MS);
        } else if (wait_us != 0) {
            charge(a); /* queues the next attempt after this one */
            return wait_for(a, wait_us / 1000 + 1);
        }
    }
    if (a->stage == DUE && logins_await_keys(l->all, c->secret, &a->keys_ticket) && may_wait)
        return wait_for(a, KEYS_POLL_MS);
    if (a->stage == DUE || c->matched != NULL) {
        login_check(l->all, view_of(l), c, &found);
        if (found.why == NULL)
            return complete(l, c, &found, answer);
        a->why = found.why;
        a->advice = found.advice;
        if (a->stage ==
            CHECKED) { /* a disabled user's right password is refused no sooner than a wrong one */
            a->matched = NULL;
            charge(a);
            if (io_timer_active(&a->timer)) {
                a->paused = true;
                conn_pause_input(l->conn);
                return LOGIN_WAIT;
            }
        }
    }
    if (a->stage == DUE) {
        a->stage = CHECKED;
        if (!may_wait || !match_start(a, c))
            charge(a);
        if (may_wait)
            return wait_for(a, REFUSAL_MS);
    }
    return refuse(l, c->mechanism, c->user, a->why, a->advice);
}

enum login_verdict login_password(struct login *l, struct slice user, struct slice password, bool may_wait)
{
    struct login_creds c = {
        .proof = LOGIN_BY_PASSWORD, .mechanism = "password", .user = user, .secret = password};

    return attempt(l, &c, may_wait, NULL);
}

bool login_as_scoped(struct login *l, struct slice principal)
{
    const struct login_creds c = {.proof = LOGIN_BY_TOKEN, .mechanism = "bearer"};
    struct login_result found = {.state = LOGIN_VERIFIED};
    struct slice name = principal_name(principal);

    if (name.len == 0 || name.len > LOGIN_USER_MAX || principal_barred(view_of(l), principal) != NULL)
        return false;
    memcpy(found.user, name.data, name.len);
    buf_put_slice(&found.scoped, principal);
    return complete(l, &c, &found, NULL) == LOGIN_OK;
}

/* ---- moving to another node ---- */

/* u8 verified | lslice user | lslice scoped principal | be64 expiry | be64 digest of the credentials */
void login_encode(const struct login *l, struct buf *out)
{
    buf_put_u8(out, l->state == LOGIN_VERIFIED);
    buf_put_lslice(out, l->user);
    buf_put_lslice(out, buf_slice(&l->scoped));
    buf_put_be64(out, (uint64_t)l->expires_ms);
    buf_put_be64(out, credentials_of(l));
}

bool login_resume(struct login *l, struct reader *r)
{
    bool is_verified = reader_u8(r) != 0;
    struct slice user = reader_lslice(r), scoped = reader_lslice(r);
    struct login_result found = {.state = LOGIN_VERIFIED, .expires_ms = (int64_t)reader_be64(r)};
    uint64_t credentials = reader_be64(r);

    if (r->bad || !is_verified)
        return !r->bad;
    if (user.len == 0 || user.len > LOGIN_USER_MAX)
        return false;
    memcpy(found.user, user.data, user.len);
    buf_put_slice(&found.scoped, scoped);
    admit(l, &found);
    buf_fini(&found.scoped);
    if (found.why != NULL || l->credentials != credentials)
        return false;
    login_recheck(l);
    return !l->ended;
}

/* ---- SASL ---- */

static enum login_verdict malformed(struct login *l, enum sasl_mechanism m)
{
    (void)refuse(l, sasl_name(m), SLICE_NONE, "the message is malformed", "the message is malformed");
    return LOGIN_MALFORMED;
}

static enum login_verdict by_plain(struct login *l, struct slice message)
{
    struct login_creds c = {.proof = LOGIN_BY_PASSWORD, .mechanism = sasl_name(SASL_PLAIN)};
    struct slice as;

    /* Ignore the authorization identity, as RabbitMQ does; only the authenticated one counts. */
    if (!sasl_read_plain(message, &as, &c.user, &c.secret))
        return malformed(l, SASL_PLAIN);
    return attempt(l, &c, true, NULL);
}

static enum login_verdict challenge(struct login *l, struct scram_exchange *x, struct buf *answer)
{
    uint8_t random[NONCE_BYTES];
    struct scram_verifier like;
    struct buf nonce = {0};

    rand_secure(random, sizeof(random));
    base64_put(&nonce, slice_of(random, sizeof(random)));
    login_salt_of(view_of(l), buf_slice(&x->user), x->mechanism, &like);
    scram_write_first(x, &like, buf_slice(&nonce), answer);
    buf_fini(&nonce);
    return LOGIN_MORE;
}

static enum login_verdict by_scram(struct login *l, enum sasl_mechanism m, struct slice message,
                                   struct buf *answer)
{
    struct login_attempt *a = attempt_of(l);
    struct login_creds c = {.proof = LOGIN_BY_SCRAM, .mechanism = sasl_name(m), .scram = &a->scram};

    if (!a->has_first) {
        a->has_first = true;
        a->scram.mechanism = m;
        return scram_read_first(&a->scram, message) ? challenge(l, &a->scram, answer) : malformed(l, m);
    }
    if (!a->has_final && !scram_read_final(&a->scram, message))
        return malformed(l, m);
    a->has_final = true;
    c.user = buf_slice(&a->scram.user);
    return attempt(l, &c, true, answer);
}

static enum login_verdict by_bearer(struct login *l, struct slice message)
{
    struct login_creds c = {.proof = LOGIN_BY_TOKEN, .mechanism = sasl_name(SASL_OAUTHBEARER)};
    enum login_verdict verdict;
    struct buf as = {0};

    if (sasl_read_bearer(message, &as, &c.secret)) {
        c.user = buf_slice(&as);
        verdict = attempt(l, &c, true, NULL);
    } else {
        verdict = malformed(l, SASL_OAUTHBEARER);
    }
    buf_fini(&as);
    return verdict;
}

/* Copies the name in the client's certificate to `space`. Empty if it has none, or is not a login here. */
static struct slice cert_name(const struct login *l, char space[LOGIN_USER_MAX + 1])
{
    if (!listener_policy_allows(l->policy, SASL_EXTERNAL))
        return SLICE_NONE;
    return conn_peer_certificate_name(l->conn, space, LOGIN_USER_MAX + 1) ? slice_str(space) : SLICE_NONE;
}

/* A certificate cannot be guessed, so there is no delay. */
bool login_by_certificate(struct login *l)
{
    struct login_creds c = {.proof = LOGIN_BY_CERTIFICATE, .mechanism = sasl_name(SASL_EXTERNAL)};
    struct login_result found;
    char name[LOGIN_USER_MAX + 1];

    c.user = cert_name(l, name);
    describe_client(l, &c);
    if (c.user.len == 0)
        return false;
    login_check(l->all, view_of(l), &c, &found);
    if (found.why != NULL)
        return refuse(l, c.mechanism, c.user, found.why, found.advice) == LOGIN_OK;
    return complete(l, &c, &found, NULL) == LOGIN_OK;
}

bool login_offers(const struct login *l, enum sasl_mechanism m)
{
    char name[LOGIN_USER_MAX + 1];

    if (m >= SASL_MECHANISMS || !listener_policy_allows(l->policy, m))
        return false;
    if (m == SASL_OAUTHBEARER)
        return logins_allow_tokens(l->all) && l->policy->tokens != LISTENER_FALSE;
    return m != SASL_EXTERNAL || cert_name(l, name).len != 0;
}

bool login_offers_amqplain(const struct login *l)
{
    return listener_policy_allows(l->policy, LISTENER_AMQPLAIN);
}

/* A remote client gets it only from a listener that lists it. */
bool login_offers_anonymous(const struct login *l)
{
    return listener_policy_allows(l->policy, LISTENER_ANONYMOUS) &&
           (l->policy->refused_mechanisms == 0 ? login_is_local(l) : admits_guest(l));
}

enum login_verdict login_sasl(struct login *l, enum sasl_mechanism m, struct slice message,
                              struct buf *answer)
{
    switch (m) {
    case SASL_PLAIN:
        return by_plain(l, message);
    case SASL_SCRAM_SHA_256:
    case SASL_SCRAM_SHA_512:
        return by_scram(l, m, message, answer);
    case SASL_OAUTHBEARER:
        return by_bearer(l, message);
    default: /* EXTERNAL messages have arbitrary content, which RabbitMQ ignores */
        return login_by_certificate(l) ? LOGIN_OK : LOGIN_REFUSED;
    }
}
