/* Reads the variables and mounted files of the Redis, Valkey and Kafka images. */
#include <ctype.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/diag.h"
#include "ctl/container/container.h"
#include "ctl/convert/kafka.h"
#include "ctl/convert/redis.h"

#define BITNAMI_REDIS_VARIABLES                                                                              \
    "ALLOW_EMPTY_PASSWORD REDIS_EXTRA_FLAGS REDIS_REPLICATION_MODE VALKEY_REPLICATION_MODE "                 \
    "REDIS_ACLFILE VALKEY_ACLFILE REDIS_PORT_NUMBER VALKEY_PORT_NUMBER "                                     \
    "REDIS_AOF_ENABLED REDIS_ALLOW_REMOTE_CONNECTIONS VALKEY_ALLOW_REMOTE_CONNECTIONS"
/* Kubernetes sets these for each service of the namespace. */
#define SERVICE_LINKS "*_SERVICE_HOST=* *_SERVICE_PORT* *_PORT_[0-9]*_TCP* *_PORT=tcp://*"

static const struct {
    enum origin origin;
    const char *name, *setting;
} variables[] = {
#define VARIABLE(origin, name, setting) {ORIGIN_##origin, name, setting},
#include "ctl/container/variables.def"
};

static const char *const origin_names[ORIGIN_COUNT] = {"redis valkey", "kafka", "rabbitmq"};

const char *origin_name(struct conversion *c, enum origin o)
{
    return conversion_split(c, origin_names[o], " ")[0];
}

enum origin origin_of_name(const char *name)
{
    enum origin o = 0;

    while (o < ORIGIN_COUNT && !text_matches(name, origin_names[o]))
        o++;
    return o;
}

const char *image_variable(struct conversion *c, const char *name)
{
    const char *value = getenv(name), *path = getenv(conversion_printf(c, "%s_FILE", name));
    char *text;

    if (path == NULL || path[0] == '\0')
        return value == NULL || value[0] == '\0' ? NULL : value;
    if (value != NULL && value[0] != '\0')
        conversion_report_at(c, SEVERITY_INVALID, "environment", name,
                             "it is also set with the suffix _FILE");
    text = text_open(c, path).rest;
    text[strcspn(text, "\n")] = '\0';
    if (text[0] == '\0')
        conversion_report_at(c, SEVERITY_INVALID, path, name, "the file has no value");
    return text;
}

const char *image_variable_or(const char *name, const char *fallback)
{
    const char *value = getenv(name);

    return value == NULL || value[0] == '\0' ? fallback : value;
}

char *image_match_entry(struct conversion *c, const char *entry, const char *patterns)
{
    char *value = conversion_printf(c, "%s", entry), *name = strsep(&value, "=");

    return value != NULL && value[0] != '\0' && text_matches(name, patterns) &&
                   !text_matches(entry, SERVICE_LINKS)
               ? name
               : NULL;
}

bool image_is_yes(const char *name)
{
    return text_matches(image_variable_or(name, "no"), "yes true 1");
}

void image_read_files(struct conversion *c, const char *pattern,
                      void (*reader)(struct conversion *, struct text_file))
{
    for (char **path = text_glob(c, pattern); *path != NULL; path++)
        reader(c, text_open(c, *path));
}

void image_read_listed_variables(struct conversion *c, enum origin o)
{
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        const char *value = variables[i].origin == o ? image_variable(c, variables[i].name) : NULL;

        if (value != NULL)
            setting_add(c, o, variables[i].name, variables[i].setting, value);
    }
}

bool image_variable_is_listed(struct conversion *c, const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(variables); i++)
        if (text_matches(name, conversion_printf(c, "%s %s_FILE", variables[i].name, variables[i].name)))
            return true;
    return false;
}

static bool is_bitnami_redis(struct conversion *c)
{
    for (char **entry = environ; *entry != NULL; entry++)
        if (image_match_entry(c, *entry, BITNAMI_REDIS_VARIABLES) != NULL)
            return true;
    return *text_glob(c, "/opt/bitnami/{redis,valkey}/*etc/*.conf") != NULL ||
           volume_is_mounted("/bitnami/redis/data") || volume_is_mounted("/bitnami/valkey/data") ||
           volume_is_mounted("/bitnami/redis") || volume_is_mounted("/bitnami");
}

/* Bitnami's image keeps Redis' protected mode, unless ALLOW_EMPTY_PASSWORD turns it off in its own redis.conf. */
static void read_bitnami_redis_defaults(struct conversion *c)
{
    static const char *const remote[] = {"REDIS_ALLOW_REMOTE_CONNECTIONS", "VALKEY_ALLOW_REMOTE_CONNECTIONS"};

    if (!image_is_yes("ALLOW_EMPTY_PASSWORD") ||
        *text_glob(c, "/opt/bitnami/{redis,valkey}/mounted-etc/{redis,valkey}.conf") != NULL)
        setting_add(c, ORIGIN_REDIS, "ALLOW_EMPTY_PASSWORD", "protected-mode", "yes");
    if (!image_is_yes("ALLOW_EMPTY_PASSWORD") && setting_peek(c, ORIGIN_REDIS, "requirepass", NULL) == NULL)
        conversion_report_at(c, SEVERITY_IGNORED, "environment", "ALLOW_EMPTY_PASSWORD",
                             "as in Bitnami's image, remote clients need a password unless it is yes");
    for (size_t i = 0; i < ARRAY_LEN(remote); i++)
        if (image_variable_or(remote[i], NULL) != NULL && !image_is_yes(remote[i]))
            setting_add(c, ORIGIN_REDIS, remote[i], "bind", "127.0.0.1");
}

static void read_redis(struct conversion *c, char **arguments)
{
    image_read_listed_variables(c, ORIGIN_REDIS);
    if (arguments != NULL && setting_peek(c, ORIGIN_REDIS, "requirepass", NULL) != NULL)
        diag_info("REDIS_PASSWORD or VALKEY_PASSWORD applies", "note=\"%s\"",
                  "unlike in the Redis image, it needs no --requirepass");
    if (arguments == NULL && is_bitnami_redis(c))
        read_bitnami_redis_defaults(c);
    if (arguments == NULL)
        image_read_files(c, REDIS_FILES, redis_conf_read);
    else
        redis_arguments_read(c, "command", arguments);
    for (char **entry = environ; *entry != NULL; entry++) {
        const char *name = image_match_entry(c, *entry, "REDIS_* VALKEY_*");

        if (name == NULL || image_variable_is_listed(c, name) ||
            text_matches(name, "*_ALLOW_REMOTE_CONNECTIONS"))
            continue;
        if (text_matches(name, REDIS_FLAGS))
            redis_arguments_read(c, name, redis_conf_split(c, name, image_variable_or(name, "")));
        else if (text_matches(name, "*_ACLFILE"))
            redis_acl_read(c, text_open(c, image_variable_or(name, "")));
        else
            conversion_report_at(c, SEVERITY_IGNORED, "environment", name,
                                 "the image does not read this variable");
    }
}

/* In a Kafka variable, one underscore stands for a dot, two for an underscore and three for a hyphen. */
const char *image_setting_name(struct conversion *c, const char *variable, enum origin o)
{
    const char *from =
        text_matches(variable, "KAFKA_CFG_*") ? variable + strlen("KAFKA_CFG_") : strchr(variable, '_') + 1;
    char *name = conversion_printf(c, "%s", from), *to = name;

    while (*from != '\0') {
        size_t run = o == ORIGIN_KAFKA ? MIN_OF(strspn(from, "_"), (size_t)3) : 0;

        *to++ = (char)(run == 0 ? tolower((unsigned char)*from) : "._-"[run - 1]);
        from += run == 0 ? 1 : run;
    }
    *to = '\0';
    return name;
}

/* KAFKA_CREATE_TOPICS is a list of NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]. */
static void read_kafka_topics(struct conversion *c)
{
    const struct setting *s = setting_take(c, ORIGIN_KAFKA, "create.topics");

    for (char **item = conversion_split(c, s == NULL ? "" : s->value, ",\n"); *item != NULL; item++) {
        char **field = conversion_split(c, *item, ":");

        if (field[0] == NULL || field[1] == NULL || field[2] == NULL || text_matches(field[1], "*[!0-9]*")) {
            conversion_report(c, SEVERITY_INVALID, s, "expected NAME:PARTITIONS:REPLICAS");
            return;
        }
        if (strcmp(field[2], "1") != 0)
            conversion_report(c, SEVERITY_UNSUPPORTED, s, "cluster.replication_factor applies to all topics");
        json_array_append_new(c->topics, json_pack("{sssIs{ss*}}", "name", field[0], "partitions",
                                                   (json_int_t)strtoll(field[1], NULL, 10), "config",
                                                   "cleanup.policy", field[3]));
    }
}

static void read_kafka_users(struct conversion *c)
{
    char **names = conversion_split(c, setting_value(c, ORIGIN_KAFKA, "client.users", ""), ",;");
    char **passwords = conversion_split(c, setting_value(c, ORIGIN_KAFKA, "client.passwords", ""), ",;");

    for (; *names != NULL && *passwords != NULL; names++, passwords++)
        json_object_set_new_nocheck(c->kafka_users, *names, json_string_nocheck(*passwords));
    if (*names != NULL || *passwords != NULL)
        conversion_report_at(c, SEVERITY_INVALID, "environment", "KAFKA_CLIENT_USERS",
                             "KAFKA_CLIENT_PASSWORDS must have one password for each user");
    image_read_files(c, "{/opt,}/bitnami/kafka/config/kafka_jaas.conf", kafka_jaas_read);
    for (char **word = conversion_split(c, image_variable_or("KAFKA_OPTS", ""), " \n\"'"); *word != NULL;
         word++)
        if (text_matches(*word, "-Djava.security.auth.login.config=*"))
            kafka_jaas_read(c, text_open(c, strrchr(*word, '=') + 1));
}

static void read_kafka_arguments(struct conversion *c, char **arguments)
{
    for (; *arguments != NULL; arguments++) {
        if (strcmp(*arguments, "--override") == 0 && arguments[1] != NULL)
            kafka_properties_read(c, (struct text_file){.path = "command", .rest = *++arguments});
        else
            kafka_properties_read(c, text_open(c, *arguments));
    }
}

/* Each image reads only one of the two prefixes, and the variables do not show which image it was. */
static void reject_ambiguous_variable(struct conversion *c, const char *name)
{
    const char *other = conversion_printf(c, "KAFKA_CFG_%s", name + strlen("KAFKA_"));
    const char *value = image_variable_or(name, "");

    if (text_matches(name, "*LISTENER* *SASL* *SSL* *AUTHORIZER* *_ACL_* *SUPER_USERS") &&
        strcmp(image_variable_or(other, value), value) != 0)
        conversion_report_at(c, SEVERITY_UNSUPPORTED, "environment", name,
                             conversion_printf(c, "%s has a different value; remove one of them", other));
}

/* Bitnami's image does not start with a PLAINTEXT listener in that case. */
static void check_plaintext_is_allowed(struct conversion *c)
{
    const char *protocols =
        conversion_printf(c, "%s,%s", setting_peek(c, ORIGIN_KAFKA, "listeners", ""),
                          setting_peek(c, ORIGIN_KAFKA, "listener.security.protocol.map", ""));

    if (image_variable_or("ALLOW_PLAINTEXT_LISTENER", NULL) != NULL &&
        !image_is_yes("ALLOW_PLAINTEXT_LISTENER") && !text_matches(protocols, "*SASL_* *SSL*"))
        conversion_report_at(c, SEVERITY_UNSUPPORTED, "environment", "ALLOW_PLAINTEXT_LISTENER",
                             "it is not yes, but no listener uses SASL or TLS");
}

static void read_kafka(struct conversion *c, char **arguments)
{
    const char *host = image_variable_or("KAFKA_ADVERTISED_HOST_NAME", NULL);

    if (host != NULL)
        setting_add(c, ORIGIN_KAFKA, "KAFKA_ADVERTISED_HOST_NAME", "advertised.listeners",
                    conversion_printf(c, "PLAINTEXT://%s:%s", host,
                                      image_variable_or("KAFKA_ADVERTISED_PORT", "9092")));
    if (arguments == NULL || *arguments == NULL)
        image_read_files(c, KAFKA_FILES, kafka_properties_read);
    for (char **entry = environ; *entry != NULL; entry++) {
        const char *name = image_match_entry(c, *entry, "KAFKA_*");

        if (name != NULL)
            reject_ambiguous_variable(c, name);
        if (name != NULL && !text_matches(name, "KAFKA_ADVERTISED_HOST_NAME KAFKA_ADVERTISED_PORT"))
            setting_add(c, ORIGIN_KAFKA, name, image_setting_name(c, name, ORIGIN_KAFKA),
                        text_trim(conversion_printf(c, "%s", image_variable_or(name, ""))));
    }
    if (arguments != NULL)
        read_kafka_arguments(c, arguments);
    check_plaintext_is_allowed(c);
    read_kafka_topics(c);
    read_kafka_users(c);
}

void image_read_settings(struct conversion *c, enum origin o, char **arguments)
{
    static void (*const readers[ORIGIN_COUNT])(struct conversion *, char **) = {read_redis, read_kafka,
                                                                                rabbitmq_image_read};

    c->uses[o] = true;
    readers[o](c, arguments);
    conversion_note_data_dir(c, o);
}
