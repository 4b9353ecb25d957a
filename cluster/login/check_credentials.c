/* Verifies credentials. A client gets advice only if that reveals nothing about the users. */
#include <openssl/crypto.h>

#include "cluster/login/private.h"
#include "cluster/topology/acl/passwords.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/upgrade.h"

enum { PASSWORD_MAX = 4096 }; /* longest password checked against verifiers set via Kafka */

#define MAKE_A_USER "gomsgctl user add NAME creates a user to log in as"

static const char guest_advice[] = "guest is for clients on the server's machine; " MAKE_A_USER;
static const char default_advice[] =
    "the user default has no password, so it is for clients on the server's machine; " MAKE_A_USER;

bool login_guest_has_own_password(const struct topology *v)
{
    return v != NULL && topo_user_has_own_password(topo_user_find(v, SLICE_LIT("guest")));
}

static bool next_verifier(struct reader *r, struct scram_verifier *ret, bool *ret_given)
{
    for (struct topo_verifier kept; topo_verifier_next(r, &kept);) {
        *ret_given = kept.of.len == 0;
        if (scram_verifier_read(ret, (enum sasl_mechanism)kept.mechanism, kept.bytes))
            return true;
    }
    return false;
}

static const char *check_scram(const struct topo_user *u, const struct scram_exchange *x, bool only_given,
                               struct scram_verifier *ret)
{
    const char *why = "the user has no verifier for this mechanism: set its password again";
    struct reader r = reader_of(u->verifiers);
    bool given;

    while (next_verifier(&r, ret, &given)) {
        if (ret->mechanism != x->mechanism || (only_given && !given))
            continue;
        if (scram_proof_ok(x, ret))
            return NULL;
        why = "the password is wrong";
    }
    return why;
}

/* The password may have changed while it was being verified. */
static bool still_has(const struct topo_user *u, const struct scram_verifier *matched)
{
    struct reader r = reader_of(u->verifiers);
    struct scram_verifier v;
    bool given;

    while (next_verifier(&r, &v, &given))
        if (v.mechanism == matched->mechanism &&
            CRYPTO_memcmp(v.stored_key, matched->stored_key, scram_key_size(v.mechanism)) == 0)
            return true;
    return false;
}

static bool set_user(struct login_result *ret, struct slice name)
{
    if (name.len == 0 || name.len > LOGIN_USER_MAX || memchr(name.data, 0, name.len) != NULL)
        return false;
    memcpy(ret->user, name.data, name.len);
    ret->user[name.len] = '\0';
    return true;
}

static const char *check_token(struct logins *all, const struct topology *v, const struct login_creds *c,
                               struct login_result *ret)
{
    struct buf user = {0};
    const char *why = logins_check_token(all, c->secret, &user, &ret->expires_ms);

    if (c->policy->tokens == LISTENER_FALSE)
        why = "the listener accepts no tokens (security.listeners)";
    if (why == NULL && !c->token_ignores_name && c->user.len != 0 && !slice_eq(c->user, buf_slice(&user)))
        why = "the token belongs to another user";
    if (why == NULL && (v == NULL || !set_user(ret, buf_slice(&user))))
        why = "there is no such user";
    buf_fini(&user);
    if (why == NULL && all->uses_scopes)
        return logins_read_scopes(all, v, c->secret, ret);
    return why != NULL ? why : topo_user_barred(v, slice_str(ret->user), c->admits_guest);
}

/* The user "default" without a password is anonymous on every protocol. */
static bool is_anonymous(const struct topo_user *u, const struct login_creds *c)
{
    if (c->proof != LOGIN_BY_PASSWORD || !slice_eq(c->user, SLICE_LIT("default")))
        return false;
    /* Redis requires no password in this case, but the password set by gomsgctl authenticates as the user. */
    if (u == NULL || u->rules.len == 0)
        return c->redis && (u == NULL || !topo_user_password_ok(u, c->secret));
    return topo_user_has_rule(u, SLICE_LIT("nopass")) && !topo_user_has_rule(u, SLICE_LIT("off"));
}

static const char *check_named(const struct topology *v, const struct login_creds *c,
                               struct login_result *ret)
{
    const struct topo_user *u = v == NULL ? NULL : topo_user_find(v, c->user);
    const char *why;

    if (!set_user(ret, c->user))
        return "there is no such user";
    ret->lacks_account = c->proof == LOGIN_BY_CERTIFICATE && c->face == FACE_KAFKA &&
                         login_admits_principal(v, c->policy, c->user);
    if (ret->lacks_account)
        return NULL;
    if (is_anonymous(u, c)) {
        ret->state = LOGIN_SKIPPED;
        if (!c->admits_anonymous)
            ret->advice = c->lost_loopback_trust ? LOGIN_LOOPBACK_ADVICE : default_advice;
        return ret->advice;
    }
    if (!c->admits_guest && slice_eq(c->user, SLICE_LIT("guest"))) {
        ret->advice = c->lost_loopback_trust ? LOGIN_LOOPBACK_ADVICE : guest_advice;
        if (c->lost_loopback_trust)
            return ret->advice;
    }
    if (u == NULL && c->proof == LOGIN_BY_CERTIFICATE && v != NULL && topo_user_may_be_deleted(v, c->user))
        return "there is no such user, and its ACLs may be those of a user deleted before an upgrade: delete "
               "and create them again";
    if (u == NULL)
        return "there is no such user";
    if (c->redis && user_is_barred_from_redis(v, c->user))
        return "guest with its built-in password cannot log in to Redis while the user default is protected";
    why = topo_user_barred(v, c->user, c->admits_guest);
    if (why != NULL || c->proof == LOGIN_BY_CERTIFICATE)
        return why;
    if (c->proof == LOGIN_BY_SCRAM)
        return check_scram(u, c->scram, login_password_is_for_plain(u, c), &ret->verifier);
    if (c->matched != NULL && still_has(u, c->matched))
        return NULL;
    if (!c->redis && topo_user_has_rule(u, SLICE_LIT("nopass")) && !topo_user_password_ok(u, c->secret))
        return "nopass applies only to Redis: give the user a password";
    return topo_login(v, c->user, c->secret, c->admits_guest);
}

void login_check(struct logins *all, const struct topology *v, const struct login_creds *c,
                 struct login_result *ret)
{
    *ret = (struct login_result){.state = LOGIN_VERIFIED};
    if (c->proof != LOGIN_BY_TOKEN)
        ret->why = check_named(v, c, ret);
    /* Redis, RabbitMQ and HTTP clients send a token as the password. It never means an anonymous login. */
    if (c->proof == LOGIN_BY_TOKEN || ((ret->why != NULL || ret->state == LOGIN_SKIPPED) &&
                                       c->proof == LOGIN_BY_PASSWORD && logins_is_token(all, c->secret))) {
        *ret = (struct login_result){.state = LOGIN_VERIFIED};
        ret->why = check_token(all, v, c, ret);
    }
    if (ret->why == NULL && ret->scoped.len == 0 && !ret->lacks_account)
        ret->why = login_listener_refusal(v, c, slice_str(ret->user));
    if (ret->why == NULL && !c->on_loopback && login_is_loopback_user(c->policy, slice_str(ret->user))) {
        ret->why = "the user is limited to loopback (loopback_users in security.listeners)";
        buf_fini(&ret->scoped);
    }
}

void login_given_of(const struct topology *v, const struct login_creds *c, struct login_given *ret)
{
    const struct topo_user *u = v == NULL ? NULL : topo_user_find(v, c->user);
    struct reader r = reader_of(u == NULL ? SLICE_NONE : u->verifiers);
    bool given;

    ret->count = 0;
    if (c->proof != LOGIN_BY_PASSWORD || c->secret.len == 0 || c->secret.len > PASSWORD_MAX)
        return;
    if (c->policy->name[0] != '\0') /* as in Kafka, SCRAM credentials are not valid for PLAIN */
        return;
    while (ret->count < ARRAY_LEN(ret->verifiers) && next_verifier(&r, &ret->verifiers[ret->count], &given))
        ret->count += given;
}

const struct scram_verifier *login_given_match(const struct login_given *g, struct slice password)
{
    for (unsigned i = 0; i < g->count; i++)
        if (scram_password_ok(&g->verifiers[i], password))
            return &g->verifiers[i];
    return NULL;
}
