/* The Kafka tools that serve as health checks. Each is a client of the broker at --bootstrap-server. */
#include "ctl/client/kafka_cluster.h"
#include "ctl/container/container.h"
#include "ctl/convert/kafka.h"

enum { TIMEOUT_MS = 10000 };

static bool read_login(struct conversion *c, const char *path, struct link_login *ret)
{
    const char *protocol, *mechanism, *user, *password;
    const struct setting *jaas;
    json_t *options;

    kafka_properties_read(c, text_open(c, path));
    protocol = setting_value(c, ORIGIN_KAFKA, "security.protocol", "PLAINTEXT");
    mechanism = setting_value(c, ORIGIN_KAFKA, "sasl.mechanism", "PLAIN");
    jaas = setting_take(c, ORIGIN_KAFKA, "sasl.jaas.config");
    if (json_array_size(c->findings) > 0 || !text_matches(protocol, "*PLAINTEXT") ||
        !text_matches(mechanism, "PLAIN SCRAM-*"))
        return false;
    if (jaas == NULL || text_matches(protocol, "PLAINTEXT"))
        return true;
    options = kafka_jaas_sections(c, jaas);
    ret->mechanism = text_matches(mechanism, "PLAIN")  ? SASL_PLAIN
                     : text_matches(mechanism, "*256") ? SASL_SCRAM_SHA_256
                                                       : SASL_SCRAM_SHA_512;
    if (json_unpack(options, "{s{ssss}}", "", "username", &user, "password", &password) == 0) {
        ret->user = conversion_printf(c, "%s", user);
        ret->password = conversion_printf(c, "%s", password);
    }
    json_decref(options);
    return ret->user != NULL;
}

/* Returns what is not supported, or NULL. `action` is the argument that the tool requires, or "". */
static const char *read_arguments(struct conversion *c, char **argv, const char *action, struct side *s)
{
    bool has_action = action[0] == '\0';

    for (; *argv != NULL; argv++) {
        char *value = conversion_printf(c, "%s", *argv), *name = strsep(&value, "=");

        if (strcmp(name, action) == 0) {
            has_action = true;
            continue;
        }
        if (!text_matches(name, "--bootstrap-server -b --command-config --config") ||
            (value == NULL && (value = *++argv) == NULL))
            return name;
        if (!text_matches(name, "*config"))
            s->options.server =
                conversion_split(c, strstr(value, "://") != NULL ? strstr(value, "://") + 3 : value, ",")[0];
        else if (!read_login(c, value, &s->login))
            return "a client configuration that is unreadable, or uses TLS or tokens,";
    }
    return has_action && s->options.server != NULL ? NULL : "this command line";
}

static void print_result(const struct side *s, const char *action)
{
    if (strcmp(action, "cluster-id") == 0)
        printf("Cluster ID: %s\n", s->cluster_id);
    else if (strcmp(action, "--list") == 0)
        for (size_t i = 0; i < s->topic_count; i++)
            puts(s->topics[i]->name);
    else
        for (size_t i = 0; i < s->broker_count; i++)
            printf("%s (id: %d)\n", s->brokers[i].address, s->brokers[i].id);
}

int kafka_check_main(char **argv)
{
    const char *tool = basename(argv[0]), *unsupported;
    const char *action = text_matches(tool, "kafka-topics*")    ? "--list"
                         : text_matches(tool, "kafka-cluster*") ? "cluster-id"
                                                                : "";
    struct side s = {.options.timeout_ms = TIMEOUT_MS, .retry_limit_ms = TIMEOUT_MS};
    struct conversion c;
    bool ok = false;

    conversion_init(&c);
    unsupported = read_arguments(&c, argv + 1, action, &s);
    if (unsupported != NULL) {
        fprintf(stderr,
                "%s: %s is not supported in the GoMsg image; use gomsgctl or Kafka's own tools.\nusage: %s "
                "--bootstrap-server HOST:PORT [--command-config FILE] %s\n",
                tool, unsupported, tool, action);
    } else {
        ok = side_open(&s, NULL, NULL) && s.broker_count > 0;
        if (ok)
            print_result(&s, action);
        side_close(&s);
    }
    conversion_fini(&c);
    return ok ? EXIT_DONE : EXIT_REFUSED;
}
