#include "cluster/login/tokens.h"

#include "base/clock.h"
#include "cluster/login/private.h"
#include "cluster/topology/acl/principal.h"

enum { KEY_WAIT_MAX_US = 5000000 };

void logins_set_tokens(struct logins *all, struct token_keys *keys, const struct token_rules *rules)
{
    struct token_keys *old;

    mutex_lock(&all->mutex);
    old = all->keys;
    all->keys = keys;
    all->token_rules = *rules;
    mutex_unlock(&all->mutex);
    token_keys_unref(old);
}

bool logins_allow_tokens(struct logins *all)
{
    bool has_keys;

    mutex_lock(&all->mutex);
    has_keys = all->keys != NULL;
    mutex_unlock(&all->mutex);
    return has_keys || all->provider != NULL;
}

void logins_take_provider(struct logins *all, struct key_provider *p)
{
    all->provider = p;
}

struct key_provider *logins_provider(const struct logins *all)
{
    return all->provider;
}

void logins_enable_scopes(struct logins *all, const struct scope_options *options)
{
    all->scopes = *options;
    all->uses_scopes = true;
}

bool logins_use_scopes(const struct logins *all)
{
    return all->uses_scopes;
}

bool logins_is_token(struct logins *all, struct slice password)
{
    return token_looks_like_jwt(password) && logins_allow_tokens(all);
}

const char *logins_check_token(struct logins *all, struct slice token, struct buf *ret_user,
                               int64_t *ret_expires_ms)
{
    struct token_keys *downloaded = all->provider == NULL ? NULL : key_provider_keys(all->provider), *keys;
    const char *why = all->provider == NULL ? "tokens need security.token_keys"
                                            : "the identity provider's keys have not been downloaded";
    struct token_rules rules;

    mutex_lock(&all->mutex);
    keys = token_keys_ref(all->keys);
    rules = all->token_rules;
    mutex_unlock(&all->mutex);
    if (keys != NULL)
        why = token_check(keys, &rules, token, clock_wall_ms(), ret_user, ret_expires_ms);
    if (why != NULL && downloaded != NULL && (keys == NULL || !token_key_is_unknown(downloaded, token)))
        why = token_check(downloaded, &rules, token, clock_wall_ms(), ret_user, ret_expires_ms);
    token_keys_unref(keys);
    token_keys_unref(downloaded);
    return why;
}

int64_t logins_token_expiry_ms(struct logins *all, struct slice token)
{
    struct buf user = {0};
    int64_t expires_ms = 0;
    bool valid = logins_check_token(all, token, &user, &expires_ms) == NULL;

    buf_fini(&user);
    return valid ? expires_ms : 1;
}

static bool is_valid(struct logins *all, struct slice token)
{
    struct buf user = {0};
    bool valid = logins_check_token(all, token, &user, &(int64_t){0}) == NULL;

    buf_fini(&user);
    return valid;
}

/* A login waits for the next permitted download, so invented key ids cannot lock out a real new key. */
bool logins_await_keys(struct logins *all, struct slice secret, uint64_t *ticket)
{
    struct token_keys *keys;
    bool unknown;

    if (all->provider == NULL || !token_looks_like_jwt(secret))
        return false;
    if (*ticket != 0)
        return clock_mono_us() < *ticket + KEY_WAIT_MAX_US && !key_provider_has_tried(all->provider, *ticket);
    keys = key_provider_keys(all->provider);
    unknown = token_key_is_unknown(keys, secret);
    token_keys_unref(keys);
    if (!unknown || is_valid(all, secret)) /* the key file may have the key */
        return false;
    *ticket = key_provider_request(all->provider);
    return true;
}

const char *logins_read_scopes(struct logins *all, const struct topology *v, struct slice token,
                               struct login_result *ret)
{
    json_t *claims = token_claims(token);
    struct buf scopes = {0};
    const char *why = token_scopes_collect(claims, &all->scopes, &scopes);

    if (why == NULL) {
        principal_put(&ret->scoped, slice_str(ret->user), buf_slice(&scopes));
        why = ret->scoped.len > LOGIN_PRINCIPAL_MAX ? "the scopes of the token are longer than 16 KiB"
                                                    : principal_barred(v, buf_slice(&ret->scoped));
    }
    if (why != NULL)
        buf_fini(&ret->scoped);
    buf_fini(&scopes);
    json_decref(claims);
    return why;
}
