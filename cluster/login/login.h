/* Logging in, for all protocols: who has to, the attempts, and what ends a login (docs/security/authentication.md).
 *
 * A node has one `struct logins`; each connection of a client embeds a `struct login`:
 *
 *   1. login_begin. The connection is nobody's.
 *   2. login_skip lets it in as it is, where that is allowed; or attempts make it a user's. An attempt that
 *      answers LOGIN_WAIT has paused the input and resumes it later: the protocol consumes nothing, and makes
 *      the same attempt again. So no worker sleeps for a client that guesses, or derives a key.
 *   3. `end` is called when the login has lapsed: its time is over, or its user is deleted or disabled.
 *   4. login_fini.
 *
 * login_*: on the connection's worker. logins_*: any thread. */
#ifndef GM_CLUSTER_LOGIN_H
#define GM_CLUSTER_LOGIN_H

#include "cluster/topology/topology.h"
#include "io/conn.h"
#include "sasl/sasl.h"
#include "sasl/token.h"

struct logins;

/* The options of the section security. Zeros: their defaults, without limits. */
struct login_settings {
    bool allow_unauthenticated, distrust_loopback;
    uint32_t timeout_ms, pending_max, failures_per_s, user_connections_max;
};

/* Before the workers start. All is borrowed; without a topology (tests) there are no users. */
struct logins *logins_new(struct workers *workers, struct topology_store *topology);
void logins_free(struct logins *all); /* after the workers stopped; NULL is fine */
void logins_set(struct logins *all, const struct login_settings *settings);
/* Takes the keys, which may be NULL; the rules' strings are borrowed for good. */
void logins_set_tokens(struct logins *all, struct token_keys *keys, const struct token_rules *rules);
/* Each worker looks at its logins again, before any mail that this thread sends it later. While they run. */
void logins_users_changed(struct logins *all);

enum login_verdict {
    LOGIN_OK,
    LOGIN_MORE, /* the answer is a challenge, and the client's next message another attempt */
    LOGIN_WAIT,
    LOGIN_REFUSED,
    LOGIN_MALFORMED, /* refused, too */
};

/* For a request that carries its own credentials (HTTP); not on a worker. `peer` as conn_peer_text has it;
 * user.data NULL: none were given. LOGIN_WAIT: too many have failed. A client that need not log in has the
 * rights of TOPO_MONITORS. */
enum login_verdict logins_check(struct logins *all, const char *peer, bool from_loopback, struct slice user,
                                struct slice password, enum topo_rights *ret_rights);
/* The same for a request that acts as a user: every client has to log in. */
struct login_proved {
    char user[256];
    enum topo_rights rights;
};
enum login_verdict logins_prove(struct logins *all, const char *peer, bool from_loopback, struct slice user,
                                struct slice password, struct login_proved *ret);

enum login_standing {
    LOGIN_NOBODY,
    LOGIN_SKIPPED, /* let in without proof of anything */
    LOGIN_PROVED,
};

struct login {
    struct logins *all; /* borrowed */
    struct conn *conn;  /* borrowed */
    void (*end)(struct login *l, const char *why);
    struct list node;              /* of its worker's */
    struct login_user *counted;    /* counted: has the bytes of `user` */
    struct login_attempt *attempt; /* owned; NULL between attempts */
    struct slice user;             /* empty: none */
    const char *advice;            /* after a refusal: what the client may be told of it; NULL: nothing */
    int64_t expires_ms;            /* of the token that it came with, by the wall clock; 0: never */
    uint64_t since_us;             /* LOGIN_NOBODY */
    uint32_t *pending;             /* borrowed: the count of its address that it is in; NULL: none */
    enum login_standing standing;
    bool ended;
};

/* ERR_LIMIT: too many connections of this address have not logged in; nothing was begun. */
int login_begin(struct login *l, struct logins *all, struct conn *c,
                void (*end)(struct login *l, const char *why));
void login_fini(struct login *l);
void login_forget(struct login *l); /* it is nobody's again */
/* Once a second. An expired token is the protocol's to look at. */
void login_tick(struct login *l, uint64_t now_us);

/* The client is on this machine, and that counts for something. */
bool login_is_local(const struct login *l);
/* False: the client has to log in. True: it need not, and is let in if it was nobody. */
bool login_skip(struct login *l);
/* The client has asked for something without a login that it needs, and is sent away. */
void login_missing(struct login *l);

/* Attempts. On Kafka and AMQP a later one renews the login, and has to be for the same user. */

/* The password may be a token. Without `may_wait`, what would have to wait is refused. */
enum login_verdict login_password(struct login *l, struct slice user, struct slice password, bool may_wait);
bool login_offers(const struct login *l, enum sasl_mechanism m);
/* One message of a client, of a mechanism that is offered. Appends what the client is to be sent, which
 * LOGIN_OK may have, too. */
enum login_verdict login_sasl(struct login *l, enum sasl_mechanism m, struct slice message,
                              struct buf *answer);
/* For protocols in which a certificate alone logs in. False: the client has none, or none of a user. */
bool login_by_certificate(struct login *l);

#endif
