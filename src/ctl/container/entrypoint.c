/* The image's entrypoint: converts another image's configuration to GOMSG_* variables and definitions files,
 * then executes gomsgd. The files contain passwords, so they are kept in memory (/dev/shm). */
#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "config/config.h"
#include "ctl/container/container.h"
#include "ctl/convert/convert.h"
#include "ctl/convert/redis.h"

#define SERVER "/usr/sbin/gomsgd"

enum { EXIT_NOT_FOUND = 127 };

static bool is_accepted(struct conversion *c, const json_t *finding)
{
    const char *list = getenv("GOMSG_IMAGE_IGNORE");

    for (char **name = conversion_split(c, list == NULL ? "" : list, ","); *name != NULL; name++)
        if (text_matches(finding_field(finding, "setting"), *name))
            return true;
    return false;
}

/* Logs and clears the findings. Returns false if one of them prevents the start. A node with data is not stopped
 * by a difference, because an upgrade of the image may report one for a setting that has not changed. */
static bool log_findings(struct conversion *c, bool has_data)
{
    bool invalid = false, unsupported = false;
    json_t *f;
    size_t i;

    json_array_foreach (c->findings, i, f) {
        bool unreadable = finding_is(f, SEVERITY_INVALID);
        bool refused = finding_is(f, SEVERITY_UNSUPPORTED) && !is_accepted(c, f) &&
                       !(has_data && finding_is_difference(c, f));
        const char *message = unreadable                       ? "invalid setting"
                              : refused                        ? "unsupported setting"
                              : finding_is(f, SEVERITY_NOTICE) ? "check this setting"
                                                               : "ignored setting";

        diag(unreadable || refused ? DIAG_ERROR : DIAG_WARN, message,
             "setting=\"%s\" where=\"%s\" why=\"%s\"", finding_field(f, "setting"), finding_field(f, "where"),
             finding_field(f, "reason"));
        invalid |= unreadable;
        unsupported |= refused;
    }
    if (unsupported)
        diag_error(
            "not starting", "advice=\"%s\"",
            "remove the unsupported settings, or list them in GOMSG_IMAGE_IGNORE to start without them");
    json_array_clear(c->findings);
    return !invalid && !unsupported;
}

/* The user's own definitions are applied after the converted ones. Replacing these would drop passwords. */
static void append_own_definitions(struct conversion *c)
{
    const char *own = image_variable(c, "GOMSG_NODE_DEFINITIONS");
    struct config *config = NULL;
    struct buf errors = {0};

    if (own != NULL)
        conversion_append(c, "node.definitions", own);
    else if (config_load(IMAGE_CONFIG, 0, NULL, &config, &errors) == 0)
        for (unsigned i = 0; i < config->node_definitions.count; i++)
            conversion_append(c, "node.definitions", config->node_definitions.items[i]);
    config_free(config);
    buf_fini(&errors);
    unsetenv("GOMSG_NODE_DEFINITIONS");
    unsetenv("GOMSG_NODE_DEFINITIONS_FILE");
}

static void export_options(struct conversion *c)
{
    const char *option;
    json_t *value, *item;
    size_t i;

    if (json_object_get(c->options, "node.definitions") != NULL)
        append_own_definitions(c);
    json_object_foreach (c->options, option, value) {
        char *name = conversion_printf(c, "GOMSG_%s", option);
        const char *text = json_is_string(value) ? json_string_value(value) : "";

        for (char *at = name; *at != '\0'; at++)
            *at = (char)(*at == '.' ? '_' : toupper((unsigned char)*at));
        json_array_foreach (value, i, item) {
            text = conversion_printf(c, "%s%s%s", text, i == 0 ? "" : ",", json_string_value(item));
        }
        if (getenv(name) != NULL || getenv(conversion_printf(c, "%s_FILE", name)) != NULL)
            continue;
        setenv(name, text, 1);
        diag_info("converted setting", "option=%s value=\"%s\"", option, text);
    }
}

static void select_listed_origins(struct conversion *c, const char *list)
{
    for (char **name = conversion_split(c, list, ","); *name != NULL; name++) {
        enum origin o = origin_of_name(*name);

        if (o < ORIGIN_COUNT)
            c->uses[o] = true;
        else if (strcmp(*name, "none") != 0)
            conversion_report_at(c, SEVERITY_INVALID, "environment", "GOMSG_IMAGE_REPLACES",
                                 "expected none, or a list of redis, kafka and rabbitmq");
    }
}

static const char *configured_data_dir(struct conversion *c, char **options)
{
    const char *dir = image_variable(c, "GOMSG_NODE_DATA_DIR");

    for (; *options != NULL; options++)
        if (text_matches(*options, "--node.data[-_]dir=*"))
            dir = strchr(*options, '=') + 1;
    return dir;
}

/* A container with its own gomsg.yaml or gomsgd options was configured for GoMsg. Other images' variables
 * then come from a shared environment file, and must not open anything. */
static void read_settings(struct conversion *c, enum origin command, char **arguments)
{
    const char *list = image_variable(c, "GOMSG_IMAGE_REPLACES");
    bool detect = list == NULL && command == ORIGIN_COUNT && *arguments == NULL &&
                  !volume_is_mounted(IMAGE_CONFIG) && !volume_is_mounted("/etc/gomsg");

    if (list != NULL)
        select_listed_origins(c, list);
    for (enum origin o = 0; o < ORIGIN_COUNT; o++)
        if (o == command || c->uses[o])
            image_read_settings(c, o, o == command ? arguments : NULL);
    if (detect)
        image_detect_and_read(c, configured_data_dir(c, arguments));
    if (list == NULL && !c->uses[ORIGIN_REDIS] && !c->uses[ORIGIN_KAFKA] && !c->uses[ORIGIN_RABBITMQ])
        diag_info("no configuration of another image is used", "advice=\"%s\"",
                  "by default remote clients must log in; GOMSG_IMAGE_REPLACES=redis, kafka or rabbitmq "
                  "admits them as that image does");
}

static int execute(char **argv)
{
    execvp(argv[0], argv);
    fprintf(stderr, "gomsg-entrypoint: cannot run %s in the GoMsg image: %s\n", argv[0], strerror(errno));
    return EXIT_NOT_FOUND;
}

static int execute_server(struct conversion *c, const char *data_dir, char **options)
{
    size_t count = 0;
    char **argv;

    while (options[count] != NULL)
        count++;
    argv = conversion_take(c, mem_calloc(count + 4, sizeof(char *)));
    argv[0] = conversion_printf(c, SERVER);
    argv[1] = conversion_printf(c, "--config=" IMAGE_CONFIG);
    argv[2] = conversion_printf(c, "--node.data_dir=%s", data_dir);
    memcpy(argv + 3, options, count * sizeof(char *));
    return execute(argv);
}

/* Converts the settings and prepares gomsgd's environment. Returns the data directory, or NULL. */
static const char *prepare(struct conversion *c, char **options)
{
    const char *dir = conversion_printf(c, "/dev/shm/gomsg-%llu", (unsigned long long)clock_mono_us());
    const char *data_dir = volume_choose_data_dir(c, configured_data_dir(c, options));
    const char *default_user = NULL;
    bool has_data = data_holds_node(c, data_dir), ok;
    json_t *files;

    if (c->uses[ORIGIN_RABBITMQ]) {
        default_user = rabbitmq_image_keep_default_user(c, data_dir);
        rabbitmq_image_track_password(c, data_dir);
    }
    image_choose_redis_mode(c, data_dir, options);
    files = convert_settings(c, dir);
    ok = log_findings(c, has_data);
    if (ok) {
        if (json_object_size(files) > 0 && mkdir(dir, 0700) != 0)
            conversion_report_at(c, SEVERITY_INVALID, dir, "output", strerror(errno));
        else
            convert_write_files(c, files);
        data_write_markers(c, data_dir, default_user);
        volume_link_control_socket(c, data_dir);
        export_options(c);
    }
    json_decref(files);
    return ok && log_findings(c, has_data) ? data_dir : NULL;
}

/* `command` is the server whose command line `arguments` is, or ORIGIN_COUNT for gomsgd. */
static int start(enum origin command, char **arguments)
{
    char *none = NULL, **options = command == ORIGIN_COUNT ? arguments : &none;
    const char *format = getenv("GOMSG_DIAG_FORMAT"), *data_dir;
    struct conversion c;
    int code;

    if (format != NULL && strcmp(format, "json") == 0)
        diag_set_format(DIAG_JSON);
    conversion_init(&c);
    c.in_container = true;
    if (*arguments != NULL && text_matches(*arguments, "--version -v --help -h")) {
        code = execute_server(&c, IMAGE_DATA_DIR, arguments);
    } else {
        read_settings(&c, command, arguments);
        data_dir = prepare(&c, options);
        code = data_dir == NULL ? EXIT_USAGE : execute_server(&c, data_dir, options);
    }
    conversion_fini(&c);
    return code;
}

int entrypoint_redis_main(char **argv)
{
    char root[sizeof("/")];

    if (text_matches(argv[0], "*-sentinel"))
        return start(ORIGIN_REDIS, (char *[]){(char[]){"--sentinel"}, NULL});
    /* Relative paths refer to /data, the working directory of the Redis image. */
    if (getcwd(root, sizeof(root)) != NULL && chdir("/data") != 0)
        diag_warn("cannot enter /data", "why=\"%s\"", strerror(errno));
    return start(ORIGIN_REDIS, argv + 1);
}

int entrypoint_kafka_main(char **argv)
{
    return start(ORIGIN_KAFKA, argv + 1);
}

int entrypoint_rabbitmq_main(char **argv)
{
    return start(ORIGIN_RABBITMQ, argv + 1);
}

/* The Redis image accepts the arguments of redis-server without the program's name. */
static bool is_redis_argument(const char *argument)
{
    char name[64];

    if (sscanf(argument, "--%63s", name) == 1)
        return strpbrk(name, ".=") == NULL && redis_conf_knows(name);
    return argument[0] != '-' && text_matches(argument, "*.conf");
}

int entrypoint_main(char **argv)
{
    if (argv[1] != NULL && is_redis_argument(argv[1]))
        return entrypoint_redis_main(argv);
    return argv[1] == NULL || argv[1][0] == '-' ? start(ORIGIN_COUNT, argv + 1) : execute(argv + 1);
}
