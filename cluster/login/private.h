/* What the files of cluster/login share. */
#ifndef GM_CLUSTER_LOGIN_PRIVATE_H
#define GM_CLUSTER_LOGIN_PRIVATE_H

#include "base/mutex.h"
#include "cluster/login/login.h"
#include "sasl/scram.h"

enum {
    LOGIN_BUCKETS = 4096, /* addresses and names that hash alike share their limits */
    LOGIN_PEER_MAX = 128,
    LOGIN_USER_MAX = 255,
};

struct logins {
    struct workers *workers;
    struct topology_store *topology;
    struct login_settings settings;  /* each field atomic */
    struct list *of_worker;          /* owned, one a worker and that one's: struct login */
    uint32_t pending[LOGIN_BUCKETS]; /* atomic; by address */
    struct mutex mutex;
    struct token_keys *keys GUARDED_BY(mutex); /* counted; NULL: none */
    struct token_rules token_rules GUARDED_BY(mutex);
    /* Until when the failures of an address, and of a name from an address, are being paid off. */
    uint64_t paid_us[2][LOGIN_BUCKETS] GUARDED_BY(mutex);
    struct list users[LOGIN_BUCKETS] GUARDED_BY(mutex); /* struct login_user */
};
#define LOGIN_SETTING(all, field) __atomic_load_n(&(all)->settings.field, __ATOMIC_RELAXED)

/* ---- logins.c ---- */

/* An attempt, and what came of it. */
struct login_event {
    const char *protocol; /* "resp", "kafka", "amqp", "http", "ctl" */
    const char *peer;
    const char *mechanism;
    struct slice user; /* as claimed: any bytes */
    const char *why;   /* NULL: logged in */
};
/* Every verdict of every protocol passes here, once. */
void logins_tell(const struct login_event *e);

/* The count of connections from this peer's address that have yet to log in. */
uint32_t *logins_pending_of(struct logins *all, const char *peer);

struct login_source { /* where failures are counted */
    uint32_t buckets[2];
};
struct login_source logins_source(const char *peer, struct slice user);
/* For how long an attempt from there has to wait; 0: not at all. */
uint64_t logins_wait_us(struct logins *all, struct login_source from);
/* One failure more, or with `refund` one less. */
void logins_charge(struct logins *all, struct login_source from, bool refund);

struct login_user {
    struct list node;
    uint32_t connections;
    struct slice name; /* stands behind the struct */
};
/* One connection more of this user; NULL: it has all that it may have. */
struct login_user *logins_enter(struct logins *all, struct slice name);
void logins_leave(struct logins *all, struct login_user *u); /* NULL is fine */

bool logins_take_tokens(struct logins *all);
const char *logins_check_token(struct logins *all, struct slice token, struct buf *ret_user,
                               int64_t *ret_expires_ms);

/* ---- login.c ---- */
void login_look_again(struct login *l); /* users have changed */

/* ---- check.c: a claim against the users of a view; waits for nothing ---- */

enum login_proof { LOGIN_BY_PASSWORD, LOGIN_BY_SCRAM, LOGIN_BY_TOKEN, LOGIN_BY_CERTIFICATE };

struct login_claim {
    enum login_proof proof;
    const char *mechanism;
    struct slice user;   /* with a token it may be empty */
    struct slice secret; /* password or token */
    const struct scram_exchange *scram;
    const struct scram_verifier *matched; /* the password was found to be this one's; NULL: not known */
    bool local;                           /* login_is_local */
    bool redis;                           /* the user "default" is there without a record */
};

struct login_finding {
    const char *why, *advice; /* for the operator and for the client; why NULL: the claim holds */
    enum login_standing standing;
    char user[LOGIN_USER_MAX + 1];
    int64_t expires_ms;
    struct scram_verifier verifier; /* by SCRAM: the one that proved it */
};

/* v NULL: there are no users. */
void login_check(struct logins *all, const struct topology *v, const struct login_claim *c,
                 struct login_finding *ret);

/* A password that is wrong by all hashes may be that of a verifier which Kafka gave: one a mechanism. */
struct login_given {
    unsigned count;
    struct scram_verifier verifiers[2];
};
void login_given_of(const struct topology *v, const struct login_claim *c, struct login_given *ret);
/* Slow. NULL: none. */
const struct scram_verifier *login_given_match(const struct login_given *g, struct slice password);

/* ---- verifiers.c ---- */
/* The salt and iterations that SCRAM tells for a name, be it a user's or not; no keys. */
void login_salt_of(const struct topology *v, struct slice name, enum sasl_mechanism m,
                   struct scram_verifier *ret);

#endif
