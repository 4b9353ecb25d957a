/* Authentication for all protocols: when it is required, login attempts, and when a login ends
 * (docs/security/authentication.md).
 *
 * A node has one `struct logins`. Each client connection embeds a `struct login`:
 *
 *   1. login_begin. The connection is unauthenticated.
 *   2. login_skip admits it anonymously where allowed, or an attempt authenticates it. An attempt that
 *      returns LOGIN_WAIT has paused input and resumes it later; the protocol consumes nothing and
 *      repeats the attempt. Workers therefore never sleep to throttle guessing, and never derive keys.
 *   3. `end` is called when the login expires or its user is deleted or disabled.
 *   4. login_fini.
 *
 * Call login_* on the connection's worker, logins_* on any thread. */
#ifndef GM_CLUSTER_LOGIN_H
#define GM_CLUSTER_LOGIN_H

#include "base/listener_policy.h"
#include "cluster/topology/topology.h"
#include "io/conn.h"
#include "sasl/sasl.h"
#include "sasl/jwt.h"

struct logins;

enum { LOGIN_PRINCIPAL_MAX = 16384 };

/* security.trust_loopback, with `auto` resolved. */
enum loopback_trust {
    LOOPBACK_TRUSTED,
    LOOPBACK_NEEDS_LOGIN, /* a listener may still trust it, and users that are limited to it may log in */
    LOOPBACK_IS_REMOTE,
};
static inline bool loopback_is_trusted(enum loopback_trust t, const struct listener_policy *p)
{
    return t == LOOPBACK_TRUSTED || (t == LOOPBACK_NEEDS_LOGIN && p->trust_loopback == LISTENER_TRUE);
}

/* What to tell a local client that has no login. */
#define LOGIN_LOOPBACK_ADVICE                                                                                \
    "local clients must log in too once a user has a password; gomsgctl user create NAME creates a user to " \
    "log in as, and security.trust_loopback: true admits all local clients"

/* The security.* options. A zeroed struct means the defaults, without limits. */
struct login_settings {
    enum loopback_trust loopback;
    bool allow_unauthenticated;
    bool open_redis, open_kafka, open_metrics; /* security.open_protocols */
    bool open_guest;                           /* on AMQP and HTTP */
    bool development;                          /* every connection counts as local */
    uint32_t timeout_ms, pending_max, failures_per_s, user_connections_max;
};

/* Call before the workers start. Arguments are borrowed. Without a topology (tests) there are no users. */
struct logins *logins_new(struct workers *workers, struct topology_store *topology);
void logins_free(struct logins *all); /* after the workers stopped; NULL is fine */
void logins_set(struct logins *all, const struct login_settings *settings);
/* For clients whose connection has no listener on this node. */
struct login_policies {
    struct listener_policy relayed[2]; /* Redis clients of other nodes, without and with TLS */
    struct listener_policy http;
};
void logins_set_policies(struct logins *all, const struct login_policies *policies); /* before any login */
/* Takes ownership of `keys`, which may be NULL. The strings in `rules` are borrowed permanently. */
void logins_set_tokens(struct logins *all, struct token_keys *keys, const struct token_rules *rules);
/* Makes each worker recheck its logins before it handles later mail from this thread. The workers must be
 * running. */
void logins_users_changed(struct logins *all);
/* The same, but ends the logins of this user, which a recheck would miss if the name has been reused. */
void logins_user_deleted(struct logins *all, struct slice user);

enum login_verdict {
    LOGIN_OK,
    LOGIN_MORE, /* a challenge was written; the next message is another attempt */
    LOGIN_WAIT,
    LOGIN_REFUSED,
    LOGIN_MALFORMED, /* refused, too */
};

/* Authenticates a request that carries its own credentials (HTTP). Do not call on a worker. `peer` has the
 * format of conn_peer_text. user.data is NULL without credentials. Returns LOGIN_WAIT after too many
 * failures. A client that need not log in gets TOPO_MONITORS rights. */
enum login_verdict logins_check(struct logins *all, const char *peer, bool from_loopback, struct slice user,
                                struct slice password, bool ignore_open_metrics,
                                enum topo_rights *ret_rights);
/* The same for a request that acts as a user: every client has to log in. */
struct login_identity {
    char user[256];
    uint8_t principal[LOGIN_PRINCIPAL_MAX]; /* cluster/topology/acl/principal.h */
    size_t principal_len;
    enum topo_rights rights;
    const char *advice; /* after a refusal: text for the client, or NULL */
};
enum login_verdict logins_verify(struct logins *all, const char *peer, bool from_loopback, struct slice user,
                                 struct slice password, struct login_identity *ret);

enum login_state {
    LOGIN_PENDING,
    LOGIN_SKIPPED, /* admitted without credentials */
    LOGIN_VERIFIED,
};

struct login {
    struct logins *all;                   /* borrowed */
    struct conn *conn;                    /* borrowed */
    const struct listener_policy *policy; /* borrowed */
    void (*end)(struct login *l, const char *why);
    struct list node;              /* in the worker's list */
    struct login_user *counted;    /* refcounted; holds the bytes of `user` */
    struct login_attempt *attempt; /* owned; NULL between attempts */
    struct slice user;             /* empty: none */
    struct buf scoped;             /* owned: the principal of a token with scopes, or empty */
    const char *advice;            /* refusal text for the client, or NULL */
    int64_t expires_ms;            /* token expiry (wall clock); 0: never */
    uint64_t since_us;             /* when it became LOGIN_PENDING */
    uint64_t credentials;          /* user_credentials_digest at the last check */
    uint32_t *pending;             /* borrowed: its address's pending count, or NULL */
    enum login_state state;
    bool ended;
    bool lacks_account; /* a Kafka principal that only its certificate identifies */
};

/* The identity for authorization checks (cluster/topology/acl/principal.h). Empty: none. */
static inline struct slice login_principal(const struct login *l)
{
    return l->scoped.len != 0 ? buf_slice(&l->scoped) : l->user;
}

/* Whether the client has no rights except those that Kafka ACLs give it. */
static inline bool login_has_only_acls(const struct login *l)
{
    return l->lacks_account && l->policy->certificate_users != LISTENER_CERTIFICATE_ANY;
}

/* Returns ERR_LIMIT and starts nothing if this address has too many unauthenticated connections. */
int login_begin(struct login *l, struct logins *all, struct conn *c,
                void (*end)(struct login *l, const char *why));
void login_fini(struct login *l);
void login_reset(struct login *l); /* back to unauthenticated */
/* Call once a second. The protocol must check token expiry itself. */
void login_tick(struct login *l, uint64_t now_us);

/* Whether the client is on this machine and local clients are trusted. */
bool login_is_local(const struct login *l);
/* Whether the client would be trusted if no user had a password. */
bool login_lost_loopback_trust(const struct login *l);
/* Whether only security.open_protocols admits the client, which must then not reach other protocols. */
bool login_is_for_one_protocol(const struct login *l);
/* Whether Kafka is not open, and the client is admitted only to the protocol of its connection. */
bool login_excludes_kafka(const struct login *l);
/* Returns false if the client must log in. Otherwise admits it, unless it is already admitted. */
bool login_skip(struct login *l);
/* The client uses a service that needs no login, so it neither times out nor counts as a pending login. It
 * remains unauthenticated. No effect if its address already has security.max_pending_logins such clients. */
void login_exempt_from_limit(struct login *l);
/* Records that the client is rejected because its request requires a login. */
void login_missing(struct login *l);

/* Attempts. On Kafka and AMQP a later one renews the login, and has to be for the same user. */

/* The password may be a token. Without `may_wait`, an attempt that would have to wait is refused. */
enum login_verdict login_password(struct login *l, struct slice user, struct slice password, bool may_wait);
bool login_offers(const struct login *l, enum sasl_mechanism m);
bool login_offers_amqplain(const struct login *l);
bool login_offers_anonymous(const struct login *l); /* AMQP's mechanism, which logs in as guest */
/* Handles one client message of an offered mechanism. Appends the response to `answer`; LOGIN_OK may have one
 * too. */
enum login_verdict login_sasl(struct login *l, enum sasl_mechanism m, struct slice message,
                              struct buf *answer);
/* For protocols that log in by certificate alone. Returns false if there is no certificate or it names no
 * user. */
bool login_by_certificate(struct login *l);

/* For a session that another node continues. That node keeps a verified login, unless the user has changed
 * meanwhile; then it returns false. It decides itself whether to admit a client without one. */
void login_encode(const struct login *l, struct buf *out);
bool login_resume(struct login *l, struct reader *r);

#endif
