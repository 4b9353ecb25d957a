/* Node-wide authentication state: settings, failure throttling and connection counts. */
#include <arpa/inet.h>
#include <stdio.h>

#include "base/address.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/login/private.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/acl/principal.h"
#include "metrics/metrics.h"

enum {
    BURST_US = 2000000,     /* the failure allowance of this period may be used at once */
    NAMES_PER_ADDRESS = 10, /* per-address failure rate, as a multiple of the per-name rate */
};

struct logins *logins_new(struct workers *workers, struct topology_store *topology)
{
    struct logins *all = mem_zalloc(sizeof(*all));

    all->workers = workers;
    all->topology = topology;
    all->of_worker = mem_calloc(workers_count(workers), sizeof(*all->of_worker));
    for (unsigned i = 0; i < workers_count(workers); i++)
        list_init(&all->of_worker[i]);
    mutex_init(&all->mutex);
    mutex_lock(&all->mutex);
    for (unsigned i = 0; i < LOGIN_BUCKETS; i++)
        list_init(&all->users[i]);
    mutex_unlock(&all->mutex);
    return all;
}

void logins_free(struct logins *all)
{
    if (all == NULL)
        return;
    key_provider_free(all->provider);
    logins_set_tokens(all, NULL, &(struct token_rules){0});
    mutex_fini(&all->mutex);
    mem_free(all->of_worker);
    mem_free(all);
}

void logins_set(struct logins *all, const struct login_settings *settings)
{
#define TAKE(field) __atomic_store_n(&all->settings.field, settings->field, __ATOMIC_RELAXED)
    TAKE(allow_unauthenticated);
    TAKE(loopback);
    TAKE(open_redis);
    TAKE(open_kafka);
    TAKE(open_metrics);
    TAKE(open_guest);
    TAKE(development);
    TAKE(timeout_ms);
    TAKE(pending_max);
    TAKE(failures_per_s);
    TAKE(user_connections_max);
#undef TAKE
}

void logins_set_policies(struct logins *all, const struct login_policies *policies)
{
    all->policies = *policies;
}

/* ---- reporting results ---- */

/* Lets operators detect password guessing. Logs at most one line per second and protocol. */
static void log_refused(const struct login_event *e)
{
    static const char *const protocols[] = {"resp", "kafka", "amqp", "http"};
    static struct diag_limit limits[ARRAY_LEN(protocols) + 1];
    char name[64 + 1];
    size_t n = MIN_OF(e->user.len, sizeof(name) - 1), which = 0;
    uint64_t left_out;

    while (which < ARRAY_LEN(protocols) && strcmp(protocols[which], e->protocol) != 0)
        which++;
    if (!diag_limit_pass(&limits[which], &left_out))
        return;
    for (size_t i = 0; i < n; i++) {
        uint8_t c = e->user.data[i];

        name[i] = (char)(c == '"' || c == '\\' || c < ' ' ? '?' : c);
    }
    name[n] = '\0';
    diag_warn("login refused", "protocol=%s peer=%s user=\"%s\" why=\"%s\" mechanism=%s left_out=%llu",
              e->protocol, e->peer, name, e->why, e->mechanism, (unsigned long long)left_out);
}

void logins_report(const struct login_event *e)
{
    audit_login(e->protocol, e->peer, e->user, e->mechanism, e->why);
    metrics_add(e->why == NULL ? METRIC_LOGINS : METRIC_LOGINS_REFUSED, 1);
    if (e->why != NULL)
        log_refused(e);
}

/* ---- limits by address ---- */

/* Ignores the port. Hashes only the network of an IPv6 address, since a host has its whole /64. */
static uint64_t address_hash(const char *peer)
{
    struct in6_addr v6;
    struct address a;

    if (address_parse(peer, &a) < 0 || a.is_unix)
        return 0;
    if (inet_pton(AF_INET6, a.host, &v6) == 1 && !IN6_IS_ADDR_V4MAPPED(&v6))
        return hash_bytes(&v6, 8);
    return hash_bytes(a.host, strlen(a.host));
}

uint32_t *logins_pending_of(struct logins *all, const char *peer)
{
    return &all->pending[address_hash(peer) % LOGIN_BUCKETS];
}

struct login_source logins_source(const char *peer, struct slice user)
{
    uint64_t address = address_hash(peer);
    uint64_t name = user.len == 0 ? 0 : hash_bytes(user.data, MIN_OF(user.len, (size_t)LOGIN_USER_MAX));

    return (struct login_source){{address % LOGIN_BUCKETS, (address ^ name) % LOGIN_BUCKETS}};
}

uint64_t logins_wait_us(struct logins *all, struct login_source from)
{
    uint64_t free_us = clock_mono_us() + BURST_US, paid_us;

    if (LOGIN_SETTING(all, failures_per_s) == 0)
        return 0;
    mutex_lock(&all->mutex);
    paid_us = MAX_OF(all->paid_us[0][from.buckets[0]], all->paid_us[1][from.buckets[1]]);
    mutex_unlock(&all->mutex);
    return paid_us > free_us ? paid_us - free_us : 0;
}

void logins_charge(struct logins *all, struct login_source from, bool refund)
{
    uint64_t rate = LOGIN_SETTING(all, failures_per_s), now_us = clock_mono_us();

    if (rate == 0)
        return;
    mutex_lock(&all->mutex);
    for (unsigned i = 0; i < 2; i++) {
        uint64_t cost_us = 1000000 / (i == 0 ? rate * NAMES_PER_ADDRESS : rate);
        uint64_t *paid_us = &all->paid_us[i][from.buckets[i]];

        *paid_us = refund ? *paid_us - MIN_OF(*paid_us, cost_us) : MAX_OF(*paid_us, now_us) + cost_us;
    }
    mutex_unlock(&all->mutex);
}

/* ---- connections by user ---- */

struct login_user *logins_enter(struct logins *all, struct slice name)
{
    uint32_t max = LOGIN_SETTING(all, user_connections_max);
    size_t bucket = hash_bytes(name.data, name.len) % LOGIN_BUCKETS;
    struct login_user *u = NULL;

    mutex_lock(&all->mutex);
    LIST_FOREACH (n, &all->users[bucket]) {
        if (slice_eq(LIST_ENTRY(n, struct login_user, node)->name, name))
            u = LIST_ENTRY(n, struct login_user, node);
    }
    if (u == NULL) {
        u = mem_zalloc(sizeof(*u) + name.len);
        u->name = slice_of(memcpy(u + 1, name.data, name.len), name.len);
        list_push_back(&all->users[bucket], &u->node);
    }
    if (max != 0 && u->connections >= max)
        u = NULL;
    else
        u->connections++;
    mutex_unlock(&all->mutex);
    return u;
}

void logins_leave(struct logins *all, struct login_user *u)
{
    if (u == NULL)
        return;
    mutex_lock(&all->mutex);
    if (--u->connections == 0) {
        list_remove(&u->node);
        mem_free(u);
    }
    mutex_unlock(&all->mutex);
}

struct users_mail {
    struct mail mail;
    struct logins *all;
    size_t deleted_len; /* 0: recheck all logins */
    uint8_t deleted[];
};

static void on_users_changed(struct worker *w, struct mail *mail)
{
    struct users_mail *m = CONTAINER_OF(mail, struct users_mail, mail);

    LIST_FOREACH (n, &m->all->of_worker[worker_index(w)]) {
        struct login *l = LIST_ENTRY(n, struct login, node);

        if (m->deleted_len == 0)
            login_recheck(l);
        else
            login_end_if_user(l, slice_of(m->deleted, m->deleted_len));
    }
    mem_free(m);
}

static void post_to_workers(struct logins *all, struct slice deleted)
{
    for (unsigned i = 0; i < workers_client_count(all->workers); i++) {
        struct users_mail *m = mem_alloc(sizeof(*m) + deleted.len);

        *m = (struct users_mail){.mail.deliver = on_users_changed, .all = all, .deleted_len = deleted.len};
        memcpy(m->deleted, deleted.data, deleted.len);
        worker_post(workers_get(all->workers, i), &m->mail);
    }
}

void logins_users_changed(struct logins *all)
{
    post_to_workers(all, SLICE_LIT(""));
}

void logins_user_deleted(struct logins *all, struct slice user)
{
    post_to_workers(all, user);
}

/* ---- requests with their own credentials ---- */

/* Each call pins the view separately, because key derivation takes too long to hold a pin. */
static const char *check_pinned(struct logins *all, const struct login_creds *c,
                                struct login_given *ret_given, struct login_identity *ret)
{
    const struct topology *v = topology_pin(all->topology);
    struct login_result found;

    login_check(all, v, c, &found);
    ret->advice = c->lost_loopback_trust ? found.advice : NULL;
    if (found.why == NULL) {
        struct slice principal = found.scoped.len != 0 ? buf_slice(&found.scoped) : slice_str(found.user);
        struct topo_user space;

        ret->rights = topo_user_rights(principal_user(v, principal, &space));
        memcpy(ret->principal, principal.data, principal.len);
        ret->principal_len = principal.len;
        buf_fini(&found.scoped);
        snprintf(ret->user, sizeof(ret->user), "%s", found.user);
    } else if (ret_given != NULL) {
        login_given_of(v, c, ret_given);
    }
    topology_unpin(all->topology);
    return found.why;
}

static bool guest_has_own_password(struct logins *all)
{
    bool has = login_guest_has_own_password(topology_pin(all->topology));

    topology_unpin(all->topology);
    return has;
}

/* Unlike `from_loopback`, this also holds on a listener that does not trust such clients. */
static bool has_loopback_address(const char *peer)
{
    return strncmp(peer, "127.", 4) == 0 || strncmp(peer, "[::1]", 5) == 0 ||
           strncmp(peer, "[::ffff:127.", 12) == 0;
}

enum login_verdict logins_verify(struct logins *all, const char *peer, bool from_loopback, struct slice user,
                                 struct slice password, struct login_identity *ret)
{
    struct login_creds c = {.proof = LOGIN_BY_PASSWORD, .user = user, .secret = password};
    struct login_event e = {.protocol = "http", .peer = peer, .mechanism = "basic", .user = user};
    struct login_source from = logins_source(peer, user);
    struct login_given given;
    enum loopback_trust trust = LOGIN_SETTING(all, loopback);
    bool local = from_loopback && loopback_is_trusted(trust, &all->policies.http);

    ret->advice = NULL;
    c.policy = &all->policies.http;
    c.face = FACE_RABBITMQ;
    c.on_loopback = local || (has_loopback_address(peer) && trust != LOOPBACK_IS_REMOTE);
    c.lost_loopback_trust = from_loopback && !local && trust != LOOPBACK_IS_REMOTE;
    c.token_ignores_name = true;
    if (user.len == 0 && logins_is_token(all, password))
        e.mechanism = "bearer";
    c.admits_guest =
        local || LOGIN_SETTING(all, open_guest) || (c.lost_loopback_trust && guest_has_own_password(all));
    c.admits_anonymous = local || LOGIN_SETTING(all, allow_unauthenticated);
    if (user.data == NULL) /* clients first send no credentials, to get the challenge */
        return LOGIN_REFUSED;
    if (logins_wait_us(all, from) != 0) {
        e.why = "too many logins from this address have failed";
        logins_report(&e);
        return LOGIN_WAIT;
    }
    e.why = check_pinned(all, &c, &given, ret);
    if (e.why != NULL) {
        if (given.count == 0) /* so that a refusal takes as long for every name */
            login_salt_of(NULL, user, SASL_SCRAM_SHA_256, &given.verifiers[given.count++]);
        c.matched = login_given_match(&given, password);
        if (c.matched != NULL)
            e.why = check_pinned(all, &c, NULL, ret);
    }
    if (e.why != NULL)
        logins_charge(all, from, false);
    else
        e.user = slice_str(ret->user);
    logins_report(&e);
    return e.why == NULL ? LOGIN_OK : LOGIN_REFUSED;
}

enum login_verdict logins_check(struct logins *all, const char *peer, bool from_loopback, struct slice user,
                                struct slice password, bool ignore_open_metrics, enum topo_rights *ret_rights)
{
    struct login_identity proved = {.rights = TOPO_MONITORS};
    enum login_verdict verdict = LOGIN_OK;

    if (!(from_loopback && loopback_is_trusted(LOGIN_SETTING(all, loopback), &all->policies.http)) &&
        !LOGIN_SETTING(all, allow_unauthenticated) &&
        (ignore_open_metrics || !LOGIN_SETTING(all, open_metrics)))
        verdict = logins_verify(all, peer, from_loopback, user, password, &proved);
    *ret_rights = proved.rights;
    return verdict;
}
