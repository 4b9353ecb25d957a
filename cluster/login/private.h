/* Internal declarations of cluster/login. */
#ifndef GM_CLUSTER_LOGIN_PRIVATE_H
#define GM_CLUSTER_LOGIN_PRIVATE_H

#include "base/mutex.h"
#include "cluster/login/login.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/acl/rule.h"
#include "sasl/scram.h"

enum {
    LOGIN_BUCKETS = 4096, /* addresses and names that hash alike share their limits */
    LOGIN_PEER_MAX = 128,
    LOGIN_USER_MAX = 255,
};

struct logins {
    struct workers *workers;
    struct topology_store *topology;
    struct login_settings settings; /* each field atomic */
    struct login_policies policies;
    bool delays_amqp;       /* atomic */
    struct list *of_worker; /* owned: one worker-local list of struct login per worker */
    /* Atomic; by address. The second half counts connections after login_exempt_from_limit. */
    uint32_t pending[2 * LOGIN_BUCKETS];
    struct key_provider *provider; /* owned; may be NULL */
    struct scope_options scopes;
    bool uses_scopes;
    struct mutex mutex;
    struct token_keys *keys GUARDED_BY(mutex); /* refcounted; may be NULL */
    struct token_rules token_rules GUARDED_BY(mutex);
    /* Leaky buckets of failures per address and per (address, name): the time at which each is empty. */
    uint64_t paid_us[2][LOGIN_BUCKETS] GUARDED_BY(mutex);
    struct list users[LOGIN_BUCKETS] GUARDED_BY(mutex); /* struct login_user */
};
#define LOGIN_SETTING(all, field) __atomic_load_n(&(all)->settings.field, __ATOMIC_RELAXED)

/* ---- settings_and_throttle.c ---- */

/* A login attempt and its result. */
struct login_event {
    const char *protocol; /* "resp", "kafka", "amqp", "http", "ctl" */
    const char *peer;
    const char *mechanism;
    struct slice user; /* as claimed: any bytes */
    const char *why;   /* NULL: logged in */
};
/* Called exactly once for every login result of every protocol. */
void logins_report(const struct login_event *e);

/* The count of connections from this peer's address that have yet to log in. */
uint32_t *logins_pending_of(struct logins *all, const char *peer);

struct login_source { /* where failures are counted */
    uint32_t buckets[2];
};
struct login_source logins_source(const char *peer, struct slice user);
/* How long an attempt from this source must wait; 0 for no delay. */
uint64_t logins_wait_us(struct logins *all, struct login_source from);
/* Counts one failure, or takes one back if `refund` is set. */
void logins_charge(struct logins *all, struct login_source from, bool refund);

struct login_user {
    struct list node;
    uint32_t connections;
    struct slice name; /* stored after the struct */
};
/* Counts a new connection of this user. Returns NULL if the user is at its limit. */
struct login_user *logins_enter(struct logins *all, struct slice name);
void logins_leave(struct logins *all, struct login_user *u); /* NULL is fine */

/* ---- tokens.c ---- */

struct login_result;
/* Sets ret->scoped from a valid token for ret->user. Returns NULL or the reason for a refusal. */
const char *logins_read_scopes(struct logins *all, const struct topology *v, struct slice token,
                               struct login_result *ret);
const char *logins_check_token(struct logins *all, struct slice token, struct buf *ret_user,
                               int64_t *ret_expires_ms);

/* ---- login.c ---- */
void login_end_if_user(struct login *l, struct slice deleted);
void login_recheck(struct login *l); /* users have changed */

/* ---- check_credentials.c: never blocks ---- */

enum login_proof { LOGIN_BY_PASSWORD, LOGIN_BY_SCRAM, LOGIN_BY_TOKEN, LOGIN_BY_CERTIFICATE };

struct login_creds {
    enum login_proof proof;
    const char *mechanism;
    struct slice user;   /* with a token it may be empty */
    struct slice secret; /* password or token */
    const struct scram_exchange *scram;
    const struct scram_verifier *matched; /* verifier that the password matched; NULL if unknown */
    const struct listener_policy *policy;
    enum rule_face face;                 /* of the protocol; HTTP is RabbitMQ's */
    bool on_loopback;                    /* even if the listener does not trust such clients */
    bool admits_guest, admits_anonymous; /* on this protocol, from this address */
    bool lost_loopback_trust;            /* login_lost_loopback_trust */
    bool token_ignores_name;             /* as in RabbitMQ */
    bool redis;                          /* the user "default" exists without a record */
};

struct login_result {
    const char *why, *advice; /* for the operator and the client; `why` is NULL on success */
    enum login_state state;
    bool lacks_account;
    char user[LOGIN_USER_MAX + 1];
    struct buf scoped; /* owned; as in struct login; empty on a refusal */
    int64_t expires_ms;
    struct scram_verifier verifier; /* SCRAM: the matching verifier */
};

/* Such a password is a real login, which guest may still use from loopback. `v` may be NULL. */
bool login_guest_has_own_password(const struct topology *v);
/* v NULL: there are no users. */
void login_check(struct logins *all, const struct topology *v, const struct login_creds *c,
                 struct login_result *ret);

/* Verifiers set via Kafka, one per mechanism. A password that matches no hash may match one of these. */
struct login_given {
    unsigned count;
    struct scram_verifier verifiers[2];
};
void login_given_of(const struct topology *v, const struct login_creds *c, struct login_given *ret);
/* Slow. Returns NULL if none matches. */
const struct scram_verifier *login_given_match(const struct login_given *g, struct slice password);

/* ---- listener_users.c: `v` may be NULL ---- */

/* Returns why the listener does not admit this user, whose credentials are valid, or NULL. */
const char *login_listener_refusal(const struct topology *v, const struct login_creds *c, struct slice name);
bool login_is_loopback_user(const struct listener_policy *p, struct slice name);
/* Whether the user was created for this protocol or for all, or was given access to it. */
bool login_user_belongs(const struct topology *v, struct slice name, enum rule_face face);
/* Whether the user's password is not valid for SCRAM here, because it comes from a JAAS entry for PLAIN. */
bool login_password_is_for_plain(const struct topo_user *u, const struct login_creds *c);
/* Whether a Kafka listener admits a certificate with this name although no such user exists. */
bool login_admits_principal(const struct topology *v, const struct listener_policy *p, struct slice name);

/* ---- scram_verifiers.c ---- */
/* The salt and iteration count that SCRAM sends for a name, whether or not the user exists. No keys. */
void login_salt_of(const struct topology *v, struct slice name, enum sasl_mechanism m,
                   struct scram_verifier *ret);

#endif
