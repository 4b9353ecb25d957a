/* Converts RabbitMQ settings. */
#include "ctl/convert/rabbitmq.h"

#include <unistd.h>

#include "base/listener_policy.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "ctl/convert/identity.h"
#include "ctl/convert/listener_access.h"
#include "ctl/convert/mapping.h"
#include "ctl/rabbitmq_tags.h"

enum { DEFINITIONS_BYTES_MAX = 64 << 20 };

#define DEFINITIONS "load_definitions management.load_definitions definitions.local.path"
#define MECHANISMS "PLAIN AMQPLAIN ANONYMOUS EXTERNAL"

static const struct mapping table[] = {
#include "ctl/convert/rabbitmq_settings.def"
    {0}};

bool rabbitmq_conf_knows(const char *name)
{
    if (text_matches(name, "log.*")) /* Kafka uses this prefix too */
        return text_matches(name, "log.console* log.file* log.*.level");
    return text_matches(name, "listeners.* default_* anonymous_login_* loopback_users " DEFINITIONS) ||
           mapping_find(table, name) != NULL;
}

bool rabbitmq_conf_ignores(const char *name)
{
    return mapping_ignores(table, name) && !text_matches(name, DEFINITIONS " cluster_formation.*");
}

static const char *value_of(struct conversion *c, const char *patterns, const char *fallback)
{
    return setting_value(c, ORIGIN_RABBITMQ, patterns, fallback);
}

static const struct setting *convert_listeners(struct conversion *c, const char *patterns, const char *option)
{
    for (const struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next) {
        const char *colon = strrchr(s->value, ':');

        if (!text_matches(s->name, patterns) || setting_is_overridden(s))
            continue;
        if (strcmp(s->value, "none") == 0)
            conversion_append(c, option, NULL);
        else if (colon == NULL)
            conversion_append(c, option, conversion_address(c, "", s->value));
        else
            conversion_append(
                c, option,
                conversion_address(c, conversion_printf(c, "%.*s", (int)(colon - s->value), s->value),
                                   colon + 1));
    }
    return setting_take(c, ORIGIN_RABBITMQ, patterns);
}

/* Since Erlang 26, verify_peer requires a certificate unless fail_if_no_peer_cert is false. */
static void convert_verification(struct conversion *c, const char *prefix, const char *listeners)
{
    const char *verify = value_of(c, conversion_printf(c, "%s.verify", prefix), "verify_none");
    const char *require = value_of(c, conversion_printf(c, "%s.fail_if_no_peer_cert", prefix), "true");

    if (!text_matches(verify, "verify_none") && listeners != NULL)
        listener_access_set(c, listeners, "certificate",
                            text_matches(require, "false") ? "optional" : "required");
}

static void convert_tls(struct conversion *c)
{
    const struct setting *tls = convert_listeners(c, "listeners.ssl listeners.ssl.*", "amqp.tls_listen");
    const struct setting *version = setting_take(c, ORIGIN_RABBITMQ, "ssl_options.versions.*");
    bool older = false;

    convert_verification(c, "ssl_options", tls == NULL ? NULL : "amqp_tls");
    for (const struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next)
        older |= text_matches(s->name, "ssl_options.versions.*") && !text_matches(s->value, "tlsv1.3");
    if (version != NULL)
        conversion_set(c, version, "tls.min_version", older ? "1.2" : "1.3");
}

static bool has_setting(const struct conversion *c, const char *patterns)
{
    for (const struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next)
        if (text_matches(s->name, patterns))
            return true;
    return false;
}

/* Without enabled_plugins, the plugins that the settings need are assumed to be enabled. */
static bool lacks_plugin(const struct conversion *c, const char *patterns)
{
    return has_setting(c, "rabbitmq_*") && !has_setting(c, patterns);
}

/* ANONYMOUS logs in as guest with the password guest. */
static bool converts_anonymous_login(struct conversion *c)
{
    const struct setting *user = setting_take(c, ORIGIN_RABBITMQ, "anonymous_login_user");
    const struct setting *password = setting_take(c, ORIGIN_RABBITMQ, "anonymous_login_pass");
    const struct setting *other = user != NULL && strcmp(user->value, "guest") != 0           ? user
                                  : password != NULL && strcmp(password->value, "guest") != 0 ? password
                                                                                              : NULL;

    if (other != NULL && (other != user || strcmp(user->value, "none") != 0))
        conversion_report(c, SEVERITY_UNSUPPORTED, other, "anonymous clients can log in only as guest");
    return other == NULL;
}

static const char *add_mechanism(struct conversion *c, const char *list, const char *name)
{
    return strcmp(list, "none") == 0 ? name : conversion_printf(c, "%s+%s", list, name);
}

static void convert_mechanisms(struct conversion *c)
{
    const char *list = "none";
    bool anonymous = converts_anonymous_login(c);

    if (!has_setting(c, "auth_mechanisms.*"))
        list = anonymous ? "PLAIN+AMQPLAIN+ANONYMOUS" : "PLAIN+AMQPLAIN";
    for (struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next) {
        if (!text_matches(s->name, "auth_mechanisms.*") || !text_matches(s->value, MECHANISMS))
            continue;
        s->taken = true;
        if (setting_is_overridden(s) || strstr(MECHANISMS, s->value) == NULL ||
            (strcmp(s->value, "ANONYMOUS") == 0 && !anonymous) ||
            (strcmp(s->value, "EXTERNAL") == 0 && lacks_plugin(c, "rabbitmq_auth_mechanism_ssl")))
            continue;
        list = add_mechanism(c, list, s->value);
    }
    listener_access_set(c, "amqp", "mechanisms", list);
}

static void convert_management(struct conversion *c)
{
    const char *port = value_of(c, "management.tcp.port management.listener.port", NULL);
    const char *host = value_of(c, "management.tcp.ip management.listener.ip", NULL);
    const char *tls_port = value_of(c, "management.ssl.port", NULL);
    const struct setting *legacy = setting_take(c, ORIGIN_RABBITMQ, "management.listener.ssl");

    if (legacy != NULL && !text_matches(legacy->value, "false")) {
        conversion_report(c, SEVERITY_UNSUPPORTED, legacy, "use management.ssl.port");
        conversion_append(c, "http.listen", NULL);
    } else if (port != NULL || host != NULL ||
               (tls_port == NULL && !c->in_container && has_setting(c, "rabbitmq_management"))) {
        conversion_append(c, "http.listen",
                          conversion_address(c, host == NULL ? "" : host, port == NULL ? "15672" : port));
    }
    convert_verification(c, "management.ssl", tls_port == NULL ? NULL : "http_tls");
    if (tls_port != NULL) {
        conversion_append(c, "http.tls_listen",
                          conversion_address(c, value_of(c, "management.ssl.ip", ""), tls_port));
        conversion_append(c, "http.listen", NULL);
    }
}

static bool is_administrator(const json_t *user)
{
    json_t *tags = rabbitmq_tags_of(user);
    bool found = json_object_get(tags, "administrator") != NULL;

    json_decref(tags);
    return found;
}

/* The tag kafka is not reported, because files that were edited for GoMsg use it. */
static void check_tags(struct conversion *c, const struct setting *source, const json_t *user)
{
    json_t *tags = rabbitmq_tags_of(user), *unused;
    const char *tag;

    json_object_foreach (tags, tag, unused) {
        if (rabbitmq_tag_gains_rights(tag) && strcmp(tag, "kafka") != 0)
            conversion_report_at(
                c, SEVERITY_UNSUPPORTED, source->where, "user-tags",
                conversion_printf(c, "the tag \"%s\" gives no rights in RabbitMQ, but would here; correct it",
                                  tag));
    }
    json_decref(tags);
}

/* Adds the definitions to node.definitions, and their users to `users`. */
static void convert_definitions(struct conversion *c, const struct setting *s, json_t *users)
{
    if (access(s->value, R_OK) != 0) {
        conversion_report(
            c, SEVERITY_UNSUPPORTED, s,
            conversion_printf(c, "%s cannot be read; add the file to node.definitions", s->value));
        return;
    }
    conversion_append(c, "node.definitions", text_absolute_path(c, s->value));
    for (char **path = text_glob(c, conversion_printf(c, "%s{,/*.json}", s->value)); *path != NULL; path++) {
        struct buf ignored = {0}; /* the server reports a file that it cannot read */
        char *text = NULL;
        json_t *definitions = user_text_read(*path, DEFINITIONS_BYTES_MAX, 0, &text, &ignored) == 0
                                  ? json_loads(text, 0, NULL)
                                  : NULL;

        mem_free(text);
        buf_fini(&ignored);
        json_array_extend(users, json_object_get(definitions, "users"));
        json_array_extend(c->rabbitmq_vhosts, json_object_get(definitions, "vhosts"));
        json_decref(definitions);
    }
}

static json_t *default_user_tags(struct conversion *c)
{
    json_t *tags = json_array();

    if (setting_take(c, ORIGIN_RABBITMQ, "default_user_tags.*") == NULL)
        json_array_append_new(tags, json_string("administrator"));
    for (const struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next)
        if (text_matches(s->name, "default_user_tags.*") && text_matches(s->value, "true") &&
            !setting_is_overridden(s))
            json_array_append_new(tags, json_string(strchr(s->name, '.') + 1));
    return tags;
}

static void declare_default_user(struct conversion *c, const struct setting *s, json_t *users)
{
    const char *name = value_of(c, "default_user", "guest"), *vhost = value_of(c, "default_vhost", "/");
    const char *password = value_of(c, "default_pass", "guest");
    json_t *user = json_pack("{ssssso}", "name", name, "password", password, "tags", default_user_tags(c));
    json_t *permission = json_pack("{ssssssssss}", "user", name, "vhost", vhost, "configure",
                                   value_of(c, "default_permissions.configure", ".*"), "write",
                                   value_of(c, "default_permissions.write", ".*"), "read",
                                   value_of(c, "default_permissions.read", ".*"));

    json_array_append(users, user);
    c->rabbitmq_definitions =
        json_pack("{s[{ss}]s[o]s[o]}", "vhosts", "name", vhost, "users", user, "permissions", permission);
    if (c->rabbitmq_definitions == NULL || *name == '\0' || *password == '\0' ||
        text_matches(password, "encrypted:*"))
        conversion_report(c, SEVERITY_INVALID, s,
                          "the default user's name and password must be non-empty, unencrypted UTF-8");
}

static const json_t *find_guest(const json_t *users)
{
    const json_t *user;
    size_t i;

    json_array_foreach (users, i, user) {
        const char *name = json_string_value(json_object_get(user, "name"));

        if (name != NULL && strcmp(name, "guest") == 0)
            return user;
    }
    return NULL;
}

bool rabbitmq_guest_has_own_password(const struct conversion *c)
{
    const char *password = json_string_value(json_object_get(find_guest(c->rabbitmq_users), "password"));

    /* Unlike definitions, default_pass does not replace a stored password. */
    if (c->rabbitmq_definitions != NULL && c->guest_password_user != NULL &&
        strcmp(c->guest_password_user, "guest") == 0)
        return false;
    return password != NULL && strcmp(password, "guest") != 0;
}

bool rabbitmq_named_administrator_has_guest_password(const struct conversion *c)
{
    const char *stored = c->guest_password_user;

    for (size_t i = 0; i < json_array_size(c->rabbitmq_users); i++) {
        const json_t *user = json_array_get(c->rabbitmq_users, i);
        const char *password = json_string_value(json_object_get(user, "password"));

        if (password != NULL && strcmp(password, "guest") == 0 && is_administrator(user) &&
            user != find_guest(c->rabbitmq_users))
            return true;
    }
    return stored != NULL && *stored != '\0' && strcmp(stored, "guest") != 0;
}

bool rabbitmq_has_administrator(const struct conversion *c)
{
    for (size_t i = 0; i < json_array_size(c->rabbitmq_users); i++)
        if (is_administrator(json_array_get(c->rabbitmq_users, i)))
            return true;
    return json_object_get(c->options, "security.token_scopes") != NULL; /* a token can carry the tag */
}

/* security.guest limits guest. The table reports a name that does not fit into the setting. */
static void convert_loopback_users(struct conversion *c)
{
    const char *list = NULL;

    for (struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next) {
        const char *name, *longer;

        if (!text_matches(s->name, "loopback_users.?*") || !text_matches(s->value, "true") ||
            setting_is_overridden(s))
            continue;
        name = strchr(s->name, '.') + 1;
        longer = list == NULL ? name : conversion_printf(c, "%s+%s", list, name);
        if (strcmp(name, "guest") == 0 || strpbrk(name, "+, \t\\") != NULL ||
            strlen(longer) > LISTENER_USERS_MAX)
            continue;
        s->taken = true;
        list = longer;
        conversion_report(c, SEVERITY_IGNORED, s, "as in RabbitMQ, this user can log in only from loopback");
    }
    if (list != NULL) {
        listener_access_set(c, "amqp", "loopback_users", list);
        listener_access_set(c, "http", "loopback_users", list);
    }
}

static void convert_access(struct conversion *c)
{
    const struct setting *definitions = setting_take(c, ORIGIN_RABBITMQ, DEFINITIONS);
    const struct setting *user =
        setting_take(c, ORIGIN_RABBITMQ,
                     "default_user default_pass default_vhost default_user_tags.* default_permissions.*");
    const struct setting *source = definitions != NULL ? definitions : user;
    /* The official image allows remote logins as guest. */
    bool remote = text_matches(
        value_of(c, "loopback_users loopback_users.guest", c->in_container ? "false" : "true"), "false none");
    json_t *users = c->rabbitmq_users;
    const json_t *guest;

    /* A list of other users replaces the default list, which has guest. */
    remote |= has_setting(c, "loopback_users.*") && !has_setting(c, "loopback_users.guest");
    if (definitions != NULL)
        convert_definitions(c, definitions, users);
    if (user != NULL && definitions != NULL)
        conversion_report(c, SEVERITY_IGNORED, user,
                          "as in RabbitMQ, the users of the definitions replace the default user");
    else if (user != NULL)
        declare_default_user(c, user, users);
    for (size_t i = 0; source != NULL && i < json_array_size(users); i++)
        check_tags(c, source, json_array_get(users, i));
    guest = find_guest(users);
    if (source != NULL && guest == NULL) {
        listener_access_set(c, "amqp", "trust_loopback", "false");
        listener_access_set(c, "http", "trust_loopback", "false");
    } else if (remote && (source == NULL || is_administrator(guest))) {
        json_object_set_new(c->options, "security.guest", json_string("open"));
    } else if (remote) {
        conversion_report(c, SEVERITY_UNSUPPORTED, source,
                          "guest can log in remotely only as an administrator; use another user name");
    } else if (!conversion_has_several_servers(c)) {
        conversion_report_at(c, SEVERITY_NOTICE, "default", "guest-administration",
                             "with its built-in password, guest has only monitoring access to the API");
    } else {
        conversion_report_at(c, SEVERITY_NOTICE, "default", "guest",
                             "guest cannot use the HTTP port, which also shows the other servers' data");
    }
    if (lacks_plugin(c, "rabbitmq_management* rabbitmq_*_management rabbitmq_top rabbitmq_tracing")) {
        listener_access_set(c, "http", "users", "shared");
        listener_access_set(c, "http", "trust_loopback", "false");
    }
}

void rabbitmq_conf_convert(struct conversion *c)
{
    if (convert_listeners(c, "listeners.tcp listeners.tcp.*", "amqp.listen") == NULL)
        conversion_append(c, "amqp.listen", ":5672");
    convert_tls(c);
    convert_management(c);
    convert_mechanisms(c);
    convert_access(c);
    convert_loopback_users(c);
    rabbitmq_queue_type_convert(c, has_setting(c, DEFINITIONS));
    rabbitmq_identity_convert(c);
    conversion_note_data_dir(c, ORIGIN_RABBITMQ);
    mapping_apply(c, ORIGIN_RABBITMQ, table);
}
