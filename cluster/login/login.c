/* The login of one connection. An attempt goes through these stages, and may wait behind each:
 *
 *   NEW     After many failures from its address it waits for its turn. That is before the check, or a client
 *           that guesses on many connections would take a missing answer for a no.
 *   DUE     It is checked. One that holds is answered at once.
 *   JUDGED  Every refusal takes the same time, which hides whether there is such a user. Meanwhile a password
 *           is held against the verifiers that Kafka gave, on another thread. */
#include <openssl/crypto.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/login/private.h"
#include "sasl/base64.h"

enum {
    REFUSAL_MS = 100,
    WAIT_MAX_US = 5000000, /* an attempt whose turn is further off is refused unseen */
    NONCE_BYTES = 24,
    UNREAD_MAX = 64 << 10, /* of answers before a login, beyond what the socket has taken */
};

#define TOO_MANY "too many logins from this address have failed; try again later"

enum stage { NEW, DUE, JUDGED };

struct login_attempt {
    struct login *login; /* NULL: it ended while the job ran, which frees this */
    struct logins *all;
    enum stage stage;
    struct login_source from;
    bool charged, paused, job_runs;
    const char *why, *advice;
    struct io_timer timer;
    struct scram_exchange scram;
    bool has_first, has_final; /* of SCRAM's messages */
    /* the job's, while it runs */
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

bool login_is_local(const struct login *l)
{
    return l->conn->ops->protocol == CONN_CTL ||
           (conn_peer_is_loopback(l->conn) && !LOGIN_SETTING(l->all, distrust_loopback));
}

static bool is_open_to(const struct login *l)
{
    return login_is_local(l) || LOGIN_SETTING(l->all, allow_unauthenticated);
}

static void tell(const struct login *l, const char *mechanism, struct slice user, const char *why)
{
    char peer[LOGIN_PEER_MAX];

    conn_peer_text(l->conn, peer, sizeof(peer));
    logins_tell(&(struct login_event){l->conn->ops->name, peer, mechanism, user, why});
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

static void go_on(struct login_attempt *a)
{
    if (!a->paused || a->job_runs || (io_timer_active(&a->timer) && a->matched == NULL))
        return;
    a->paused = false;
    conn_resume_input(a->login->conn);
}

static void time_is_up(struct worker *w, struct io_timer *t)
{
    io_timer_stop(w, t);
    go_on(CONTAINER_OF(t, struct login_attempt, timer));
}

static struct login_attempt *attempt_of(struct login *l)
{
    if (l->attempt == NULL) {
        l->attempt = mem_zalloc(sizeof(*l->attempt));
        l->attempt->login = l;
        l->attempt->all = l->all;
        io_timer_init(&l->attempt->timer, time_is_up);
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
        go_on(a);
}

/* False: the user has no verifier that the password might be of. */
static bool match_start(struct login_attempt *a, const struct login_claim *c)
{
    login_given_of(view_of(a->login), c, &a->given);
    if (a->given.count == 0)
        return false;
    buf_put_slice(&a->password, c->secret);
    a->job = (struct bg_job){.reply_to = a->login->conn->worker, .run = match_run, .done = match_done};
    a->job_runs = true;
    bg_submit(a->all->workers, BG_FREE, &a->job);
    return true;
}

/* ---- a connection's life ---- */

static void stop_pending(struct login *l)
{
    if (l->pending != NULL)
        __atomic_sub_fetch(l->pending, 1, __ATOMIC_RELAXED);
    l->pending = NULL;
}

int login_begin(struct login *l, struct logins *all, struct conn *c,
                void (*end)(struct login *l, const char *why))
{
    uint32_t max = LOGIN_SETTING(all, pending_max);
    char peer[LOGIN_PEER_MAX];

    *l = (struct login){.all = all, .conn = c, .end = end, .since_us = worker_now_us(c->worker)};
    if (max != 0 && !is_open_to(l)) {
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

void login_forget(struct login *l)
{
    logins_leave(l->all, l->counted);
    l->counted = NULL;
    l->user = SLICE_NONE;
    l->expires_ms = 0;
    if (l->standing != LOGIN_NOBODY) /* else RESET would put the timeout off for ever */
        l->since_us = worker_now_us(l->conn->worker);
    l->standing = LOGIN_NOBODY;
}

void login_fini(struct login *l)
{
    attempt_end(l);
    stop_pending(l);
    logins_leave(l->all, l->counted);
    list_remove(&l->node);
    *l = (struct login){0};
}

static void lapse(struct login *l, const char *why)
{
    char peer[LOGIN_PEER_MAX];

    if (l->ended || conn_closing(l->conn))
        return;
    l->ended = true;
    conn_peer_text(l->conn, peer, sizeof(peer));
    DIAG_EVERY(DIAG_INFO, "client closed", "protocol=%s client=%s why=\"%s\"", l->conn->ops->name, peer, why);
    l->end(l, why);
}

void login_tick(struct login *l, uint64_t now_us)
{
    uint64_t timeout_us = LOGIN_SETTING(l->all, timeout_ms) * UINT64_C(1000);

    if (l->standing == LOGIN_PROVED) {
        if (slice_eq(l->user, SLICE_LIT("guest")) && !login_is_local(l))
            lapse(l, "guest needs security.trust_loopback");
    } else if (!is_open_to(l)) {
        if (l->standing == LOGIN_SKIPPED)
            lapse(l, "authentication is now required");
        else if (timeout_us != 0 && now_us > l->since_us + timeout_us)
            lapse(l, "no login within security.login_timeout");
        else if (conn_output_pending(l->conn) > UNREAD_MAX)
            lapse(l, "it has not logged in and does not read responses");
    }
}

void login_look_again(struct login *l)
{
    /* Who came as Redis' "default" without a password needs no record of that user. */
    if (speaks_redis(l) && l->standing == LOGIN_SKIPPED)
        return;
    if (l->user.len == 0 || topo_user_barred(view_of(l), l->user, true) == NULL)
        return;
    if (topo_user_find(view_of(l), l->user) == NULL)
        lapse(l, "the user was deleted");
    else if (!speaks_redis(l)) /* Redis' "off" is for new connections only */
        lapse(l, "the user was disabled");
}

bool login_skip(struct login *l)
{
    if (!is_open_to(l))
        return false;
    if (l->standing == LOGIN_NOBODY)
        l->standing = LOGIN_SKIPPED;
    stop_pending(l);
    return true;
}

void login_missing(struct login *l)
{
    tell(l, "none", SLICE_NONE,
         "the client did not log in: give it a user (gomsgctl user add NAME) and SASL, or a certificate");
}

/* ---- attempts ---- */

/* Makes the connection the user's, or notes why not. */
static void admit(struct login *l, struct login_finding *found)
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
    l->standing = found->standing;
    l->expires_ms = found->expires_ms;
    stop_pending(l);
}

static enum login_verdict refuse(struct login *l, const char *mechanism, struct slice user, const char *why,
                                 const char *advice)
{
    tell(l, mechanism, user, why);
    l->advice = advice;
    attempt_end(l);
    return LOGIN_REFUSED;
}

/* The claim holds. */
static enum login_verdict conclude(struct login *l, const struct login_claim *c, struct login_finding *found,
                                   struct buf *answer)
{
    if (l->attempt != NULL && l->attempt->charged)
        logins_charge(l->all, l->attempt->from, true);
    admit(l, found);
    if (found->why != NULL)
        return refuse(l, c->mechanism, slice_str(found->user), found->why, found->advice);
    if (c->proof == LOGIN_BY_SCRAM)
        scram_write_final(c->scram, &found->verifier, answer);
    tell(l, c->mechanism, l->user, NULL);
    attempt_end(l);
    return LOGIN_OK;
}

static enum login_verdict attempt(struct login *l, struct login_claim *c, bool may_wait, struct buf *answer)
{
    struct login_attempt *a = attempt_of(l);
    struct login_finding found;

    CHECK(!a->paused);
    c->local = login_is_local(l);
    c->redis = speaks_redis(l);
    c->matched = a->matched;
    if (a->stage == NEW) {
        char peer[LOGIN_PEER_MAX];
        uint64_t wait_us;

        conn_peer_text(l->conn, peer, sizeof(peer));
        a->from = logins_source(peer, c->user);
        wait_us = logins_wait_us(l->all, a->from);
        a->stage = DUE;
        if (wait_us > (may_wait ? WAIT_MAX_US : 0)) {
            a->stage = JUDGED;
            a->why = a->advice = TOO_MANY;
            if (may_wait)
                return wait_for(a, REFUSAL_MS);
        } else if (wait_us != 0) {
            charge(a); /* so the next one's turn is behind this one's */
            return wait_for(a, wait_us / 1000 + 1);
        }
    }
    if (a->stage == DUE || c->matched != NULL) {
        login_check(l->all, view_of(l), c, &found);
        if (found.why == NULL)
            return conclude(l, c, &found, answer);
        a->why = found.why;
        a->advice = found.advice;
        if (a->stage == JUDGED) { /* a disabled user's right password is refused no sooner than a wrong one */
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
        a->stage = JUDGED;
        if (!may_wait || !match_start(a, c))
            charge(a);
        if (may_wait)
            return wait_for(a, REFUSAL_MS);
    }
    return refuse(l, c->mechanism, c->user, a->why, a->advice);
}

enum login_verdict login_password(struct login *l, struct slice user, struct slice password, bool may_wait)
{
    struct login_claim c = {
        .proof = LOGIN_BY_PASSWORD, .mechanism = "password", .user = user, .secret = password};

    return attempt(l, &c, may_wait, NULL);
}

/* ---- SASL ---- */

static enum login_verdict malformed(struct login *l, enum sasl_mechanism m)
{
    (void)refuse(l, sasl_name(m), SLICE_NONE, "the message is malformed", "the message is malformed");
    return LOGIN_MALFORMED;
}

static enum login_verdict by_plain(struct login *l, struct slice message)
{
    struct login_claim c = {.proof = LOGIN_BY_PASSWORD, .mechanism = sasl_name(SASL_PLAIN)};
    struct slice as;

    /* Whom the client wants to act as is passed over, as RabbitMQ does: it is who it proves to be. */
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
    struct login_claim c = {.proof = LOGIN_BY_SCRAM, .mechanism = sasl_name(m), .scram = &a->scram};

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
    struct login_claim c = {.proof = LOGIN_BY_TOKEN, .mechanism = sasl_name(SASL_OAUTHBEARER)};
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

/* The name in the client's certificate, in `space`; empty: it has none. */
static struct slice certified(const struct login *l, char space[LOGIN_USER_MAX + 1])
{
    return conn_peer_certificate_name(l->conn, space, LOGIN_USER_MAX + 1) ? slice_str(space) : SLICE_NONE;
}

/* Nothing can be guessed here, so nothing waits. */
bool login_by_certificate(struct login *l)
{
    struct login_claim c = {.proof = LOGIN_BY_CERTIFICATE, .mechanism = sasl_name(SASL_EXTERNAL)};
    struct login_finding found;
    char name[LOGIN_USER_MAX + 1];

    c.user = certified(l, name);
    c.local = login_is_local(l);
    if (c.user.len == 0)
        return false;
    login_check(l->all, view_of(l), &c, &found);
    if (found.why != NULL)
        return refuse(l, c.mechanism, c.user, found.why, found.advice) == LOGIN_OK;
    return conclude(l, &c, &found, NULL) == LOGIN_OK;
}

bool login_offers(const struct login *l, enum sasl_mechanism m)
{
    char name[LOGIN_USER_MAX + 1];

    if (m == SASL_OAUTHBEARER)
        return logins_take_tokens(l->all);
    return m == SASL_EXTERNAL ? certified(l, name).len != 0 : m < SASL_MECHANISMS;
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
    default: /* clients put anything into the message of EXTERNAL, and RabbitMQ does not look */
        return login_by_certificate(l) ? LOGIN_OK : LOGIN_REFUSED;
    }
}
