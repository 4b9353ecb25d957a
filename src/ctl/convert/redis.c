/* Converts Redis settings. */
#include "ctl/convert/redis.h"

#include "ctl/convert/mapping.h"

static const struct mapping table[] = {
#include "ctl/convert/redis_settings.def"
    {0}};

bool redis_conf_knows(const char *name)
{
    return text_matches(
               name,
               "include user aclfile requirepass protected-mode port bind unixsocket dir appendfsync") ||
           mapping_find(table, name) != NULL;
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

static void listen_on(struct conversion *c, const char *option, const char *port)
{
    const struct setting *bind = setting_take(c, ORIGIN_REDIS, "bind");
    char **hosts = conversion_split(c, bind == NULL ? "*" : bind->value, " ");

    conversion_append(c, option, NULL);
    if (strcmp(port, "0") == 0)
        return;
    for (char **host = hosts; *host != NULL; host++) {
        if (text_matches(*host, "[*] 0.0.0.0")) {
            conversion_append(
                c, option,
                conversion_address(c, bind == NULL || strstr(bind->value, "::") != NULL ? "" : "0.0.0.0",
                                   port));
            return;
        }
    }
    for (char **host = hosts; *host != NULL; host++) {
        if (**host == '-')
            conversion_report(c, SEVERITY_IGNORED, bind,
                              conversion_printf(c, "the optional address %s is omitted", *host + 1));
        else
            conversion_append(c, option, conversion_address(c, strcmp(*host, "::*") == 0 ? "" : *host, port));
    }
}

static void convert_listeners(struct conversion *c)
{
    const struct setting *tls = setting_take(c, ORIGIN_REDIS, "tls-port");
    const char *socket = setting_value(c, ORIGIN_REDIS, "unixsocket", "");
    const char *verify = take_word(c, "tls-auth-clients", "yes no optional", "yes");

    listen_on(c, "resp.listen", setting_value(c, ORIGIN_REDIS, "port", "6379"));
    if (socket[0] != '\0')
        conversion_append(c, "resp.listen", conversion_printf(c, "unix:%s", socket));
    if (tls == NULL || strcmp(tls->value, "0") == 0)
        return;
    listen_on(c, "resp.tls_listen", tls->value);
    conversion_set(c, tls, "tls.client_certificates",
                   text_matches(verify, "no")         ? "none"
                   : text_matches(verify, "optional") ? "optional"
                                                      : "required");
}

static void convert_access(struct conversion *c)
{
    const struct setting *password = setting_take(c, ORIGIN_REDIS, "requirepass");
    const char *rules = json_string_value(json_object_get(c->redis_users, "default"));
    /* The official image is built with protected mode off. */
    const char *protected_mode = take_word(c, "protected-mode", "yes no", c->in_container ? "no" : "yes");

    if (password == NULL || password->value[0] == '\0') {
        if (text_matches(protected_mode, "no") && (rules == NULL || strstr(rules, " nopass") != NULL))
            conversion_append(c, "security.open_protocols", "redis");
    } else if (rules != NULL) {
        conversion_report(c, SEVERITY_IGNORED, password, "the ACL rules of the user default take precedence");
    } else {
        char **words = conversion_split(c, "default on PASSWORD ~* &* +@all", " ");

        words[2] = conversion_printf(c, ">%s", password->value);
        redis_acl_add_user(c, password->where, words);
    }
}

static void convert_storage(struct conversion *c)
{
    const char *policy = take_word(c, "appendfsync", "always everysec no", "everysec");
    const struct setting *fsync = setting_take(c, ORIGIN_REDIS, "appendfsync");

    if (text_matches(policy, "always"))
        conversion_set(c, fsync, "log.fsync", "always");
    else if (text_matches(policy, "no"))
        conversion_report(c, SEVERITY_IGNORED, fsync,
                          "log.fsync also applies to queues and topics, so it is not lowered");
    conversion_note_data_dir(c, ORIGIN_REDIS);
}

void redis_conf_convert(struct conversion *c)
{
    convert_listeners(c);
    convert_access(c);
    convert_storage(c);
    convert_parameters(c);
    mapping_apply(c, ORIGIN_REDIS, table);
}
