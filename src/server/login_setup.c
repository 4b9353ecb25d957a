/* Applies the security.* options to the login module, and authorizes HTTP monitoring requests. */
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "cluster/login/tokens.h"
#include "config/listener_policies.h"
#include "server/internal.h"

enum { KEYS_FILE_MAX = 1 << 20 };

static bool is_open(const struct config *c, const char *protocol)
{
    for (unsigned i = 0; i < c->security_open_protocols.count; i++)
        if (slice_ieq(slice_str(c->security_open_protocols.items[i]), protocol))
            return true;
    return false;
}

void server_set_logins(struct server *s)
{
    static struct mutex setting = {
        .m = PTHREAD_MUTEX_INITIALIZER}; /* the last caller stores the newest values */
    const struct config *c = s->config;

    mutex_lock(&setting);
    logins_set(s->logins, &(struct login_settings){
                              .allow_unauthenticated = config_allows_unauthenticated(c),
                              .open_redis = is_open(c, "redis"),
                              .open_kafka = is_open(c, "kafka"),
                              .open_metrics = is_open(c, "metrics"),
                              .open_guest = config_guest_is_open(c),
                              .development = c->security_development != 0,
                              .loopback = server_loopback_trust(s),
                              .timeout_ms = (uint32_t)CONFIG_GET(c, security_login_timeout_ms),
                              .pending_max = (uint32_t)CONFIG_GET(c, security_max_pending_logins),
                              .failures_per_s = (uint32_t)CONFIG_GET(c, security_login_failure_rate),
                              .user_connections_max = (uint32_t)CONFIG_GET(c, security_max_user_connections),
                          });
    mutex_unlock(&setting);
}

int server_read_token_keys(struct server *s)
{
    const struct config *c = s->config;
    const struct token_rules rules = {c->security_token_issuer, c->security_token_audience,
                                      c->security_token_user_claim};
    struct token_keys *keys = NULL;
    struct buf why = {0};
    char *text = NULL;
    const char *error;
    int err;

    if (logins_provider(s->logins) != NULL)
        (void)key_provider_request(logins_provider(s->logins));
    if (c->security_token_keys[0] == '\0') {
        logins_set_tokens(s->logins, NULL, &rules);
        return 0;
    }
    err = user_text_read(c->security_token_keys, KEYS_FILE_MAX, TEXT_ANY_BYTES, &text, &why);
    buf_put_u8(&why, 0);
    error = err < 0 ? (const char *)why.data : token_keys_read(slice_str(text), &keys);
    err = error != NULL ? ERR_INVALID : 0;
    if (err < 0)
        diag_error("cannot read the token verification keys", "file=%s option=security.token_keys why=\"%s\"",
                   c->security_token_keys, error);
    mem_free(text);
    buf_fini(&why);
    if (err < 0)
        return err;
    logins_set_tokens(s->logins, keys, &rules);
    return 0;
}

static int invalid_option(const char *option, const char *why)
{
    diag_error("cannot use the identity provider", "option=security.%s why=\"%s\"", option, why);
    return ERR_INVALID;
}

static int enable_scopes(struct server *s)
{
    const struct config *c = s->config;
    const char *prefix = c->security_token_scope_prefix;
    const struct scope_options o = {.audience = c->security_token_audience,
                                    .prefix = strcmp(prefix, "auto") == 0 ? NULL : prefix,
                                    .claims = c->security_token_scope_claims.items,
                                    .claim_count = c->security_token_scope_claims.count,
                                    .aliases = c->security_token_scope_aliases.items,
                                    .alias_count = c->security_token_scope_aliases.count};

    if (c->security_token_scopes == 0)
        return o.claim_count + o.alias_count == 0 && o.prefix == NULL
                   ? 0
                   : invalid_option("token_scopes", "the token_scope_* options require it");
    if (o.prefix == NULL && o.audience[0] == '\0')
        return invalid_option("token_scope_prefix", "set it, because security.token_audience is empty");
    logins_enable_scopes(s->logins, &o);
    return 0;
}

static int start_key_provider(struct server *s)
{
    const struct config *c = s->config;
    const struct key_provider_options o = {.keys_url = c->security_token_keys_url,
                                           .issuer = c->security_token_issuer,
                                           .ca = c->security_token_ca,
                                           .refresh_ms = (uint64_t)c->security_token_keys_refresh_ms};
    bool discovers = c->security_token_discovery != 0;
    struct key_provider *p = NULL;
    const char *error;

    if (!discovers && o.keys_url[0] == '\0')
        return 0;
    if (discovers && o.keys_url[0] != '\0')
        return invalid_option("token_keys_url", "it cannot be combined with security.token_discovery");
    if (o.ca[0] != '\0' && access(o.ca, R_OK) != 0)
        return invalid_option("token_ca", "the file cannot be read");
    error = key_provider_new(&o, &p);
    if (error != NULL)
        return invalid_option(discovers ? "token_issuer" : "token_keys_url", error);
    logins_take_provider(s->logins, p);
    key_provider_register_metrics(p);
    return 0;
}

bool server_awaits_token_keys(void *arg, struct slice secret, uint64_t *ticket)
{
    struct server *s = arg;

    return __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_STARTING && s->logins != NULL &&
           logins_await_keys(s->logins, secret, ticket);
}

int server_open_logins(struct server *s)
{
    if (s->config->security_development != 0)
        diag_warn("development mode: every client can read, change and administer everything",
                  "option=security.development");
    s->logins = logins_new(s->workers, s->topology);
    logins_set_policies(s->logins, &(struct login_policies){
                                       .relayed = {config_policy_of(s->config, "resp", false, NULL),
                                                   config_policy_of(s->config, "resp", true, NULL)},
                                       .http = config_policy_of(s->config, "http", false, NULL),
                                   });
    server_set_logins(s);
    if (server_read_token_keys(s) < 0 || enable_scopes(s) < 0)
        return ERR_INVALID;
    return start_key_provider(s);
}

/* Opening the metrics to everyone does not publish the names of queues, unless another option asks for them. */
static bool names_are_private(const struct server *s)
{
    return CONFIG_GET(s->config, http_metrics_objects) == 0 && s->config->http_metrics_listen.count == 0;
}

enum http_access server_may_monitor(void *arg, const char *peer, bool from_loopback, struct slice user,
                                    struct slice password, bool objects)
{
    struct server *s = arg;
    bool private = objects && names_are_private(s);
    int state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);
    enum topo_rights rights;

    /* There are no users yet, or their declared passwords are not in force. */
    if (state == SERVER_STARTING || (state == SERVER_RECOVERING && s->config->node_definitions.count != 0)) {
        bool open = config_allows_unauthenticated(s->config) || (is_open(s->config, "metrics") && !private) ||
                    (from_loopback && server_trusts_http_loopback(s));

        return open ? HTTP_ALLOWED : HTTP_NOT_YET;
    }
    switch (logins_check(s->logins, peer, from_loopback, user, password, private, &rights)) {
    case LOGIN_OK:
        return rights >= TOPO_MONITORS ? HTTP_ALLOWED : HTTP_FORBIDDEN;
    case LOGIN_WAIT:
        return HTTP_TOO_MANY;
    default: /* the user may not be replicated to this node yet */
        return state == SERVER_RECOVERING && server_is_clustered(s) && user.data != NULL ? HTTP_NOT_YET
                                                                                         : HTTP_LOG_IN;
    }
}
