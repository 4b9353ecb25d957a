/* Converts who may use each Kafka listener: client certificates, SASL mechanisms, JAAS users and the
 * authorizer. */
#include <ctype.h>

#include "ctl/convert/kafka.h"
#include "ctl/convert/listener_access.h"

#define JAAS_FILE "file.sasl.jaas.config"
#define KNOWN_MECHANISMS "PLAIN SCRAM-SHA-256 SCRAM-SHA-512 OAUTHBEARER"

static char *lower_case(struct conversion *c, const char *text)
{
    char *copy = conversion_printf(c, "%s", text);

    for (char *at = copy; *at != '\0'; at++)
        *at = (char)tolower((unsigned char)*at);
    return copy;
}

/* Unlike setting_take, this compares as Kafka does: it ignores a listener's name in upper case. */
static const struct setting *take_exact(struct conversion *c, const char *name)
{
    const struct setting *last = NULL;

    for (struct setting *s = c->settings[ORIGIN_KAFKA]; s != NULL; s = s->next) {
        if (strcmp(s->name, name) == 0) {
            s->taken = true;
            last = s;
        }
    }
    return last;
}

static const struct setting *take_prefixed(struct conversion *c, const char *listener, const char *name)
{
    return take_exact(c, conversion_printf(c, "listener.name.%s.%s", lower_case(c, listener), name));
}

const struct setting *kafka_listener_setting(struct conversion *c, const char *listener, const char *name)
{
    const struct setting *general = take_exact(c, name), *own = take_prefixed(c, listener, name);

    return own != NULL ? own : general;
}

/* ---- JAAS users ---- */

void kafka_jaas_parse(struct conversion *c)
{
    for (struct setting *s = c->settings[ORIGIN_KAFKA]; s != NULL; s = s->next) {
        if (!text_matches(s->name, "*sasl.jaas.config"))
            continue;
        s->taken = true;
        if (setting_is_overridden(s))
            continue;
        json_object_set_new_nocheck(c->jaas_sections, s->name, kafka_jaas_sections(c, s));
        if (strstr(s->value, "ScramLoginModule") != NULL)
            conversion_report(c, SEVERITY_NOTICE, s,
                              "SCRAM users are stored in Kafka's metadata; create them again");
    }
}

static void add_user(struct conversion *c, const struct setting *s, const char *name, json_t *password,
                     const char *listener)
{
    const json_t *former = json_object_get(c->kafka_users, name);

    if (json_string_length(password) == 0) {
        conversion_report(c, SEVERITY_IGNORED, s,
                          conversion_printf(c, "as in Kafka, %s cannot log in with an empty password", name));
    } else if (strstr(json_string_value(password), "${") != NULL) {
        conversion_report(c, SEVERITY_UNSUPPORTED, s, "references such as ${file:...} are not expanded");
    } else if (former != NULL && !json_equal(former, password)) {
        conversion_report(c, SEVERITY_UNSUPPORTED, s,
                          conversion_printf(c, "user_%s has another password on another listener", name));
    } else if (listener_access_check_name(c, ORIGIN_KAFKA, s->where, name)) {
        /* A user from an image's variables stays valid for every listener and mechanism. */
        if (former == NULL)
            json_object_set_new_nocheck(c->kafka_user_tags, name, json_array());
        json_object_set_nocheck(c->kafka_users, name, password);
        if (listener != NULL)
            json_array_append_new(json_object_get(c->kafka_user_tags, name),
                                  json_string_nocheck(conversion_printf(c, "plain:%s", listener)));
    }
}

/* Returns false if the setting or its section does not exist. `listener` NULL: for all listeners. */
static bool add_users(struct conversion *c, const struct setting *s, const char *section,
                      const char *listener)
{
    json_t *options = s == NULL ? NULL : json_object_get(json_object_get(c->jaas_sections, s->name), section);
    json_t *password;
    const char *name;

    json_object_foreach (options, name, password) {
        if (strncmp(name, "user_", 5) == 0)
            add_user(c, s, name + 5, password, listener);
    }
    return options != NULL;
}

/* Kafka uses only the first entry that exists. It cannot start if there is only the last one. */
static bool add_users_of_listener(struct conversion *c, const char *listener)
{
    const struct setting *file = take_exact(c, JAAS_FILE);
    const char *name = lower_case(c, listener);

    return add_users(c, take_prefixed(c, listener, "plain.sasl.jaas.config"), "", name) ||
           add_users(c, file, conversion_printf(c, "%s.KafkaServer", name), name) ||
           add_users(c, file, "KafkaServer", name) ||
           add_users(c, take_exact(c, "sasl.jaas.config"), "", name);
}

void kafka_add_all_users(struct conversion *c)
{
    const char *name, *section;
    json_t *sections, *options;

    json_object_foreach (c->jaas_sections, name, sections) {
        json_object_foreach (sections, section, options) {
            (void)add_users(c, take_exact(c, name), section, NULL);
        }
    }
}

/* ---- listeners ---- */

static void put(json_t *policy, const char *name, const char *value)
{
    json_object_set_new(policy, name, json_string_nocheck(value));
}

/* Kafka's default, GSSAPI, needs settings that are reported as unsupported. Images have other defaults. */
static void convert_mechanisms(struct conversion *c, const char *listener, json_t *policy)
{
    const struct setting *s = kafka_listener_setting(c, listener, "sasl.enabled.mechanisms");
    const char *list = NULL;

    for (char **name = conversion_split(c, s == NULL ? "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512" : s->value, ",");
         *name != NULL; name++) {
        if (!text_matches(*name, KNOWN_MECHANISMS) || strstr(KNOWN_MECHANISMS, *name) == NULL) {
            conversion_report(c, SEVERITY_UNSUPPORTED, s, "the supported mechanisms are " KNOWN_MECHANISMS);
            continue;
        }
        list = list == NULL ? *name : conversion_printf(c, "%s+%s", list, *name);
        if (strcmp(*name, "PLAIN") == 0 && add_users_of_listener(c, listener))
            put(policy, "name", lower_case(c, listener));
        if (strcmp(*name, "OAUTHBEARER") != 0)
            continue;
        if (setting_take(c, ORIGIN_KAFKA, "*sasl.oauthbearer.jwks.endpoint.url") != NULL)
            put(policy, "tokens", "true");
        else
            conversion_report(c, SEVERITY_UNSUPPORTED, s, "set sasl.oauthbearer.jwks.endpoint.url");
    }
    put(policy, "mechanisms", list == NULL ? "none" : list);
}

/* Kafka has no accounts: every certificate that the trust store accepts is a principal. */
static void convert_principals(struct conversion *c, const char *listener, json_t *policy)
{
    const struct setting *rules = kafka_listener_setting(c, listener, "ssl.principal.mapping.rules");

    put(policy, "certificate_users", "any");
    if (rules == NULL) {
        put(policy, "principal", "kafka_dn");
        return;
    }
    conversion_set(c, rules, "tls.principal", "kafka_dn");
    conversion_set(c, rules, "tls.principal_rules", rules->value);
}

/* KIP-684: on a SASL_SSL listener, ssl.client.auth counts only with the listener's prefix. */
const char *kafka_certificate_mode(struct conversion *c, const char *listener, const char *protocol)
{
    const struct setting *s = kafka_listener_setting(c, listener, "ssl.client.auth");

    if (text_matches(protocol, "SASL_SSL"))
        s = take_prefixed(c, listener, "ssl.client.auth");
    if (s == NULL || !text_matches(protocol, "*SSL") || text_matches(s->value, "none"))
        return NULL;
    if (!text_matches(s->value, "required requested"))
        conversion_report(c, SEVERITY_INVALID, s, "expected one of: none requested required");
    return text_matches(s->value, "requested") ? "optional" : "required";
}

json_t *kafka_listener_policy(struct conversion *c, const char *listener, const char *protocol,
                              const char *certificate)
{
    json_t *policy = json_object();

    if (certificate != NULL)
        put(policy, "certificate", certificate);
    if (text_matches(protocol, "SASL_*"))
        convert_mechanisms(c, listener, policy);
    else if (certificate != NULL)
        convert_principals(c, listener, policy);
    return policy;
}

/* ---- the authorizer ---- */

static void report_cluster_alter(struct conversion *c)
{
    conversion_report_at(c, SEVERITY_NOTICE, "default", "cluster-alter",
                         "changing ACLs, SCRAM users and assignments needs an ACL or kafka.super_users");
}

void kafka_authorizer_convert(struct conversion *c)
{
    const struct setting *authorizer = setting_take(c, ORIGIN_KAFKA, "authorizer.class.name"), *super_users;
    bool known, allows;

    if (authorizer == NULL || authorizer->value[0] == '\0') {
        report_cluster_alter(c);
        return;
    }
    known = text_matches(authorizer->value, "kafka.security.* org.apache.kafka.*");
    allows = text_matches(setting_value(c, ORIGIN_KAFKA, "allow.everyone.if.no.acl.found", ""), "true");
    super_users = setting_take(c, ORIGIN_KAFKA, "super.users");
    if (super_users != NULL)
        conversion_set(c, super_users, "kafka.super_users", super_users->value);
    if (known && allows)
        report_cluster_alter(c);
    conversion_set(c, authorizer, "kafka.allow_everyone_if_no_acl_found", known && allows ? "true" : "false");
    if (known)
        conversion_report(c, SEVERITY_NOTICE, authorizer,
                          "ACLs are stored in Kafka's metadata; copy them with gomsgctl import kafka");
    else
        conversion_report(c, SEVERITY_UNSUPPORTED, authorizer,
                          "GoMsg loads no Java classes; clients need an ACL for every resource");
}
