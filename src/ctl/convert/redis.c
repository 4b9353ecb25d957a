/* Converts Redis settings. */
#include "ctl/convert/redis.h"

#include "ctl/convert/listener_access.h"
#include "ctl/convert/mapping.h"

static const struct mapping table[] = {
#include "ctl/convert/redis_settings.def"
    {0}};

bool redis_conf_knows(const char *name)
{
    return text_matches(
               name, "include user aclfile requirepass protected-mode port bind unixsocket dir appendfsync "
                     "appendonly save") ||
           mapping_find(table, name) != NULL;
}

bool redis_conf_ignores(const char *name)
{
    return mapping_ignores(table, name) && !text_matches(name, "tls-auth-clients*");
}

bool redis_conf_maps(const char *name)
{
    const struct mapping *row = mapping_find(table, name);

    return row != NULL && row->option != NULL;
}

/* Each line sets the limits of one class of clients. */
static bool is_own_output_limit(const struct setting *s)
{
    return text_matches(s->name, "client-output-buffer-limit") && strchr(s->value, ';') == NULL &&
           !text_matches(s->value,
                         "normal?0?0?0 pubsub?32mb?8mb?60 replica?256mb?64mb?60 slave?256mb?64mb?60");
}

static void convert_parameters(struct conversion *c)
{
    const struct setting *last = NULL;
    const char *text = "";

    for (struct setting *s = c->settings[ORIGIN_REDIS]; s != NULL; s = s->next) {
        const struct mapping *row = mapping_find(table, s->name);
        bool by_class = is_own_output_limit(s);

        if (!by_class && (row == NULL || row->option == NULL || strcmp(row->option, "resp.parameters") != 0))
            continue;
        s->taken = true;
        if (!by_class && strpbrk(s->value, "; ") != NULL) {
            conversion_report(c, SEVERITY_INVALID, s, "expected one value");
        } else if (s->value[0] != '\0' && (by_class || !setting_is_overridden(s))) {
            text = conversion_printf(c, "%s%s%s %s", text, last == NULL ? "" : "; ", s->name, s->value);
            last = s;
        }
    }
    if (last != NULL)
        conversion_set(c, last, "resp.parameters", text);
}

static const char *take_word(struct conversion *c, const char *name, const char *words, const char *fallback)
{
    const struct setting *s = setting_take(c, ORIGIN_REDIS, name);

    if (s != NULL && !text_matches(s->value, words))
        conversion_report(c, SEVERITY_INVALID, s, conversion_printf(c, "expected one of: %s", words));
    return s == NULL ? fallback : s->value;
}

static bool has_host(char **hosts, const char *patterns)
{
    for (; *hosts != NULL; hosts++)
        if (text_matches(*hosts + (**hosts == '-'), patterns))
            return true;
    return false;
}

/* Redis binds IPv4 and IPv6 separately, so a wildcard covers only the addresses of its own family. */
static void listen_on(struct conversion *c, const char *option, const char *port)
{
    const struct setting *bind = setting_take(c, ORIGIN_REDIS, "bind");
    char **hosts = conversion_split(c, bind == NULL ? "* ::*" : bind->value, " ");
    bool all_ipv4 = has_host(hosts, "[*] 0.0.0.0"), all_ipv6 = has_host(hosts, "::[*] ::");

    conversion_append(c, option, NULL);
    if (strcmp(port, "0") == 0)
        return;
    if (all_ipv4 || all_ipv6)
        conversion_append(c, option,
                          conversion_printf(c, "%s:%s",
                                            !all_ipv6  ? "0.0.0.0"
                                            : all_ipv4 ? ""
                                                       : "[::]",
                                            port));
    for (char **host = hosts; *host != NULL; host++) {
        if (strchr(*host, ':') != NULL ? all_ipv6 : all_ipv4)
            continue;
        if (**host == '-')
            conversion_report(c, SEVERITY_NOTICE, bind,
                              conversion_printf(c, "the optional address %s is omitted", *host + 1));
        else
            conversion_append(c, option, conversion_address(c, *host, port));
    }
}

/* A certificate opens the connection. It selects a user only with tls-auth-clients-user. */
static void convert_certificates(struct conversion *c)
{
    const char *verify = take_word(c, "tls-auth-clients", "yes no optional", "yes");
    const char *field = take_word(c, "tls-auth-clients-user", "off CN URI", "off");
    const struct setting *user = setting_take(c, ORIGIN_REDIS, "tls-auth-clients-user");

    if (!text_matches(verify, "no"))
        listener_access_set(c, "resp_tls", "certificate",
                            text_matches(verify, "yes") ? "required" : "optional");
    if (text_matches(field, "off"))
        listener_access_set(c, "resp_tls", "mechanisms", "PLAIN");
    else
        listener_access_set_principal(c, user, "resp_tls", text_matches(field, "CN") ? "common_name" : "uri");
}

static void convert_listeners(struct conversion *c)
{
    const char *tls_port = setting_value(c, ORIGIN_REDIS, "tls-port", "0");
    const char *socket = setting_value(c, ORIGIN_REDIS, "unixsocket", "");

    listen_on(c, "resp.listen", setting_value(c, ORIGIN_REDIS, "port", "6379"));
    if (socket[0] != '\0')
        conversion_append(c, "resp.listen", conversion_printf(c, "unix:%s", socket));
    if (strcmp(tls_port, "0") == 0) {
        setting_take(c, ORIGIN_REDIS, "tls-auth-clients*");
        return;
    }
    listen_on(c, "resp.tls_listen", tls_port);
    convert_certificates(c);
}

/* The last rule that concerns passwords decides. */
static bool has_nopass(struct conversion *c, const char *rules)
{
    bool nopass = false;

    for (char **rule = conversion_split(c, rules, " "); *rule != NULL; rule++)
        if (text_matches(*rule, "nopass reset resetpass #*"))
            nopass = text_matches(*rule, "nopass");
    return nopass;
}

static void convert_requirepass(struct conversion *c, bool protected_mode)
{
    const struct setting *password = setting_take(c, ORIGIN_REDIS, "requirepass");
    char **words = conversion_split(c, "default on PASSWORD ~* &* +@all", " ");

    if (password == NULL || password->value[0] == '\0')
        return;
    if (json_object_get(c->redis_users, "default") != NULL) {
        conversion_report(c, SEVERITY_IGNORED, password, "the ACL rules of the user default take precedence");
        return;
    }
    /* Without protected mode GoMsg admits fewer clients than Redis, so a container may still start. */
    if (c->has_redis_aclfile && protected_mode)
        conversion_report(
            c, SEVERITY_UNSUPPORTED, password,
            "with aclfile, Redis ignores this password, and its protected mode refuses all remote "
            "clients; declare the user default in that file");
    else if (c->has_redis_aclfile)
        conversion_report(c, c->in_container ? SEVERITY_NOTICE : SEVERITY_UNSUPPORTED, password,
                          "with aclfile, Redis admits clients without this password, but GoMsg requires it; "
                          "declare the user default in that file");
    words[2] = conversion_printf(c, ">%s", password->value);
    redis_acl_add_user(c, password->where, words);
}

static void convert_access(struct conversion *c)
{
    /* The official image is built with protected mode off. */
    const char *protected_mode = take_word(c, "protected-mode", "yes no", c->in_container ? "no" : "yes");
    const char *rules;

    convert_requirepass(c, !text_matches(protected_mode, "no"));
    rules = json_string_value(json_object_get(c->redis_users, "default"));
    if (rules != NULL && !has_nopass(c, rules))
        return;
    if (text_matches(protected_mode, "no") || conversion_has_several_servers(c))
        conversion_report_at(c, SEVERITY_NOTICE, "default", "user-changes",
                             "ACL SETUSER and CONFIG SET requirepass need a login or the control socket");
    if (text_matches(protected_mode, "no")) {
        conversion_append(c, "security.open_protocols", "redis");
        return;
    }
    listener_access_set(c, "resp", "protected_mode", "true");
    listener_access_set(c, "resp", "anonymous", "local");
}

bool redis_conf_accepts_loss(const struct conversion *c)
{
    const char *fsync = setting_peek(c, ORIGIN_REDIS, "appendfsync", NULL);
    const char *aof = setting_peek(c, ORIGIN_REDIS, "appendonly", NULL);

    if (fsync != NULL)
        return text_matches(fsync, "everysec no");
    if (aof != NULL)
        return text_matches(aof, "no");
    return setting_peek(c, ORIGIN_REDIS, "save", "yes")[0] == '\0';
}

static void convert_storage(struct conversion *c)
{
    const char *policy = take_word(c, "appendfsync", "always everysec no", "");
    const struct setting *aof = setting_take(c, ORIGIN_REDIS, "appendonly");
    const struct setting *save = setting_take(c, ORIGIN_REDIS, "save");
    const char *reason = "every write is persisted; kv.persistence none turns that off";

    if (aof != NULL)
        conversion_report(c, SEVERITY_IGNORED, aof, reason);
    if (save != NULL)
        conversion_report(c, SEVERITY_IGNORED, save, reason);
    if (text_matches(policy, "always"))
        conversion_put(c, "kv.ack", "synced");
    else if (redis_conf_accepts_loss(c))
        conversion_put(c, "kv.ack", "leader");
    conversion_note_data_dir(c, ORIGIN_REDIS);
}

bool redis_conf_is_sharded(const struct conversion *c)
{
    return text_matches(setting_peek(c, ORIGIN_REDIS, "cluster-enabled", "no"), "yes") ||
           setting_peek(c, ORIGIN_REDIS, "nodes", NULL) != NULL;
}

/* Only the clients of a Redis Cluster follow redirects. The Sentinel port needs no login, so it opens only in
 * place of a Sentinel. For the image, container/redis_mode.c decides. */
static void choose_mode(struct conversion *c)
{
    if (c->in_container || redis_conf_is_sharded(c))
        return;
    conversion_set(c, NULL, "resp.mode", "primary");
    if (setting_peek(c, ORIGIN_REDIS, "sentinel", NULL) == NULL)
        conversion_set(c, NULL, "resp.sentinel_port", "0");
}

void redis_conf_convert(struct conversion *c)
{
    choose_mode(c);
    convert_listeners(c);
    convert_access(c);
    convert_storage(c);
    convert_parameters(c);
    mapping_apply(c, ORIGIN_REDIS, table);
}
