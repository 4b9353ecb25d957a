#include "ctl/convert/identity.h"

#include "ctl/convert/listener_access.h"
#include "ctl/convert/text_file.h"
#include "sasl/oidc.h"

#define BEARER "*sasl.oauthbearer."
#define OAUTH "auth_oauth2."

static bool is_in_effect(const struct setting *s, const char *patterns)
{
    return text_matches(s->name, patterns) && !setting_is_overridden(s);
}

/* Listeners with different values are reported as a conflict. */
static const struct setting *copy(struct conversion *c, enum origin o, const char *patterns,
                                  const char *option)
{
    for (const struct setting *s = c->settings[o]; s != NULL; s = s->next)
        if (is_in_effect(s, patterns))
            conversion_set(c, s, option, s->value);
    return setting_take(c, o, patterns);
}

static void check_url(struct conversion *c, const struct setting *s)
{
    const char *error = oidc_url_check(s->value);

    if (error != NULL)
        conversion_report(c, SEVERITY_UNSUPPORTED, s, error);
}

/* ---- Kafka ---- */

static void convert_kafka_tokens(struct conversion *c, const struct setting *url)
{
    const struct setting *audience =
        copy(c, ORIGIN_KAFKA, BEARER "expected.audience", "security.token_audience");

    if (strncmp(url->value, "file:", 5) == 0) {
        conversion_set(c, url, "security.token_keys",
                       url->value + (strncmp(url->value, "file:///", 8) == 0 ? 7 : 5));
    } else {
        check_url(c, url);
        copy(c, ORIGIN_KAFKA, BEARER "jwks.endpoint.url", "security.token_keys_url");
    }
    if (audience == NULL || strchr(audience->value, ',') != NULL)
        conversion_report(c, SEVERITY_UNSUPPORTED, audience == NULL ? url : audience,
                          "name exactly one audience in sasl.oauthbearer.expected.audience");
    copy(c, ORIGIN_KAFKA, BEARER "expected.issuer", "security.token_issuer");
    copy(c, ORIGIN_KAFKA, BEARER "sub.claim.name", "security.token_user_claim");
    conversion_report_at(c, SEVERITY_NOTICE, url->where, "token users",
                         "create each with gomsgctl user external, or set security.token_scopes");
}

void kafka_identity_convert(struct conversion *c)
{
    const struct setting *url = setting_take(c, ORIGIN_KAFKA, BEARER "jwks.endpoint.url");
    const struct setting *rules = setting_take(c, ORIGIN_KAFKA, "*ssl.principal.mapping.rules");

    if (url != NULL)
        convert_kafka_tokens(c, url);
    /* A converted TLS listener has its own rules. These are for one that is added later. */
    if (rules != NULL && json_object_get(c->options, "kafka.tls_listen") == NULL) {
        conversion_set(c, rules, "tls.principal", "kafka_dn");
        conversion_set(c, rules, "tls.principal_rules", rules->value);
    }
}

/* ---- RabbitMQ ---- */

static void convert_certificate_login(struct conversion *c)
{
    static const struct setting usual = {
        .name = "ssl_cert_login_from", .value = "distinguished_name", .where = "default"};
    const struct setting *from = setting_take(c, ORIGIN_RABBITMQ, "ssl_cert_login_from");
    const char *type = setting_value(c, ORIGIN_RABBITMQ, "ssl_cert_login_san_type", "dns");
    const char *index = setting_value(c, ORIGIN_RABBITMQ, "ssl_cert_login_san_index", "0");

    if (from == NULL && json_object_get(c->options, "amqp.tls_listen") == NULL)
        return;
    if (from == NULL)
        from = &usual;
    if (text_matches(from->value, "common_name"))
        listener_access_set_principal(c, from, "amqp_tls", "common_name");
    else if (text_matches(from->value, "distinguished_name"))
        listener_access_set_principal(c, from, "amqp_tls", "rabbitmq_dn");
    else if (text_matches(from->value, "subject_alternative_name subject_alt_name") &&
             text_matches(type, "uri dns email") && strcmp(index, "0") == 0)
        listener_access_set_principal(c, from, "amqp_tls", type);
    else
        conversion_report(c, SEVERITY_UNSUPPORTED, from,
                          "only the first alternative name of type uri, dns or email is supported");
}

/* Returns the setting that enables the OAuth 2 backend, or NULL. */
static const struct setting *take_oauth_backend(struct conversion *c)
{
    const struct setting *oauth = NULL;
    bool internal = false;

    for (struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next) {
        if (!is_in_effect(s, "auth_backends.?"))
            continue;
        internal |= text_matches(s->value, "internal rabbit_auth_backend_internal");
        if (text_matches(s->value, "oauth oauth2 rabbit_auth_backend_oauth2")) {
            s->taken = true;
            oauth = s;
        }
    }
    if (oauth != NULL && !internal) {
        listener_access_set(c, "amqp", "users", "shared");
        listener_access_set(c, "http", "users", "shared");
    }
    return oauth;
}

/* scope_aliases.NAME = SCOPES, or scope_aliases.N.alias = NAME with scope_aliases.N.scope = SCOPES. */
static void convert_aliases(struct conversion *c)
{
    for (struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next) {
        const char *alias;

        if (!is_in_effect(s, OAUTH "scope_aliases.*") || text_matches(s->name, OAUTH "scope_aliases.*.alias"))
            continue;
        alias = s->name + strlen(OAUTH "scope_aliases.");
        if (text_matches(alias, "*.scope"))
            alias = setting_value(
                c, ORIGIN_RABBITMQ,
                conversion_printf(c, "%.*salias", (int)(strlen(s->name) - strlen("scope")), s->name), NULL);
        s->taken = alias != NULL && strchr(s->value, '=') == NULL;
        if (s->taken)
            conversion_append(c, "security.token_scope_aliases",
                              conversion_printf(c, "%s=%s", alias, s->value));
    }
}

static void convert_claims(struct conversion *c, const struct setting *backend)
{
    const char *extra = setting_value(c, ORIGIN_RABBITMQ, OAUTH "additional_scopes_key", "");
    const char *names = "sub,client_id";

    for (char **claim = conversion_split(c, extra, " "); *claim != NULL; claim++)
        conversion_append(c, "security.token_scope_claims", *claim);
    for (int i = 9; i >= 0; i--) {
        const char *name = setting_value(c, ORIGIN_RABBITMQ,
                                         conversion_printf(c, OAUTH "preferred_username_claims.%d", i), NULL);

        if (name != NULL)
            names = conversion_printf(c, "%s,%s", name, names);
    }
    conversion_set(c, backend, "security.token_user_claim", names);
}

static void convert_key_source(struct conversion *c, const struct setting *backend)
{
    const struct setting *issuer = copy(c, ORIGIN_RABBITMQ, OAUTH "issuer", "security.token_issuer");
    const struct setting *url = copy(c, ORIGIN_RABBITMQ, OAUTH "jwks_ur[il]", "security.token_keys_url");
    const struct setting *file = copy(c, ORIGIN_RABBITMQ, OAUTH "signing_keys.*", "security.token_keys");

    copy(c, ORIGIN_RABBITMQ, OAUTH "https.cacertfile", "security.token_ca");
    if (url != NULL) {
        check_url(c, url);
    } else if (issuer != NULL) {
        check_url(c, issuer);
        conversion_set(c, issuer, "security.token_discovery", "true");
    } else if (file == NULL) {
        conversion_report(c, SEVERITY_UNSUPPORTED, backend, "set auth_oauth2.issuer or auth_oauth2.jwks_uri");
    }
}

static void convert_resource_server(struct conversion *c, const struct setting *backend)
{
    const struct setting *id = setting_take(c, ORIGIN_RABBITMQ, OAUTH "resource_server_id");
    const struct setting *prefix =
        copy(c, ORIGIN_RABBITMQ, OAUTH "scope_prefix", "security.token_scope_prefix");
    bool any_audience = text_matches(setting_value(c, ORIGIN_RABBITMQ, OAUTH "verify_aud", "true"), "false");

    if (id == NULL) {
        conversion_report(c, SEVERITY_UNSUPPORTED, backend, "set auth_oauth2.resource_server_id");
        return;
    }
    conversion_set(c, id, "security.token_audience", any_audience ? "" : id->value);
    if (prefix == NULL && any_audience)
        conversion_set(c, id, "security.token_scope_prefix", conversion_printf(c, "%s.", id->value));
}

void rabbitmq_identity_convert(struct conversion *c)
{
    const struct setting *backend = take_oauth_backend(c);

    convert_certificate_login(c);
    if (backend == NULL)
        return;
    conversion_set(c, backend, "security.token_scopes", "true");
    listener_access_set(c, "amqp", "tokens", "true");
    listener_access_set(c, "http", "tokens", "true");
    convert_resource_server(c, backend);
    convert_key_source(c, backend);
    convert_claims(c, backend);
    convert_aliases(c);
}
