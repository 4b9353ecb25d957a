/* Token logins with an identity provider's keys and scopes (docs/security/identity-providers.md). Call the
 * setters before the first login, and the others on any thread. */
#ifndef GM_CLUSTER_LOGIN_TOKENS_H
#define GM_CLUSTER_LOGIN_TOKENS_H

#include "cluster/login/key_provider.h"
#include "cluster/login/login.h"
#include "sasl/token_scopes.h"

void logins_take_provider(struct logins *all, struct key_provider *p);
struct key_provider *logins_provider(const struct logins *all); /* NULL: none */
void logins_enable_scopes(struct logins *all, const struct scope_options *options);
bool logins_allow_tokens(struct logins *all);
bool logins_use_scopes(const struct logins *all);

/* Whether tokens are enabled and the password looks like one. */
bool logins_is_token(struct logins *all, struct slice password);
/* When the token expires (wall clock). An invalid token has expired already. */
int64_t logins_token_expiry_ms(struct logins *all, struct slice token);
/* Whether a login must wait because its token names an unknown key, which this call then requests. Poll with
 * the same *ticket, initially 0. The wait is limited to a few seconds. */
bool logins_await_keys(struct logins *all, struct slice secret, uint64_t *ticket);

/* Logs an internal session in as a scoped principal whose token HTTP has verified. On its worker. */
bool login_as_scoped(struct login *l, struct slice principal);

#endif
