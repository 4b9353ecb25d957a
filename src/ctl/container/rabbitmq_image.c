/* Reads the variables and mounted files of the official RabbitMQ image and of Bitnami's. */
#include <stdlib.h>
#include <unistd.h>

#include "ctl/container/container.h"
#include "ctl/convert/rabbitmq.h"

/* conf/container-setup writes this file. */
#define DEFAULTS_FILE "/etc/rabbitmq/conf.d/10-defaults.conf"
#define DEFAULTS_TEXT "loopback_users.guest = false\n"

#define BITNAMI_DIRS "{/opt/bitnami/rabbitmq/etc/rabbitmq,/bitnami/rabbitmq/conf}"
#define BITNAMI_FILES BITNAMI_DIRS "/{rabbitmq,custom}.conf"
#define DEFINITIONS "load_definitions management.load_definitions definitions.local.path"
/* Variables whose name, in lower case, is that of a row in rabbitmq_settings.def. */
#define SETTING_VARIABLES                                                                                    \
    "*Q_SSL_* *Q_MANAGEMENT_SSL_* *Q_CLUSTER_NODE_NAME *Q_MNESIA_BASE *Q_MNESIA_DIR *Q_ENABLE_LDAP "         \
    "*Q_VHOSTS "                                                                                             \
    "*Q_HEARTBEAT *Q_HANDSHAKE_TIMEOUT *Q_CONSUMER_TIMEOUT *Q_FRAME_MAX *Q_CHANNEL_MAX *Q_CONNECTION_MAX "   \
    "*Q_MAX_MESSAGE_SIZE"
/* Those that have their own function below. */
#define OTHER_VARIABLES                                                                                      \
    "*_CONFIG_FILE* *_PLUGINS_FILE *Q_PLUGINS *Q_NODE_IP_ADDRESS *Q_LOAD_DEFINITIONS *Q_DEFINITIONS_FILE "   \
    "*Q_USERNAME *Q_PASSWORD *Q_PASSWORD_FILE *Q_VHOST *Q_UPDATE_PASSWORD *Q_MANAGEMENT_ALLOW_WEB_ACCESS "   \
    "*Q_CONF_ENV_FILE"

static bool is_defaults_file(struct text_file f)
{
    return strcmp(f.path, DEFAULTS_FILE) == 0 && strcmp(f.rest, DEFAULTS_TEXT) == 0;
}

static const char *main_file(struct conversion *c)
{
    const char *file = image_variable_or("RABBITMQ_CONFIG_FILE", NULL);

    if (file == NULL || access(file, F_OK) == 0 || text_matches(file, "*.conf"))
        return file;
    return conversion_printf(c, "%s.conf", file);
}

static const char *further_files(struct conversion *c)
{
    const char *more = image_variable_or("RABBITMQ_CONFIG_FILES", "/etc/rabbitmq/conf.d");

    return text_matches(more, "*.conf") ? more : conversion_printf(c, "%s/*.conf", more);
}

bool rabbitmq_image_has_files(struct conversion *c)
{
    for (char **path = text_glob(c, further_files(c)); *path != NULL; path++)
        if (strcmp(*path, DEFAULTS_FILE) != 0 || !is_defaults_file(text_open(c, *path)))
            return true;
    return volume_is_mounted("/etc/rabbitmq") || volume_is_mounted("/etc/rabbitmq/conf.d") ||
           volume_is_mounted(DEFAULTS_FILE) || (main_file(c) != NULL && access(main_file(c), F_OK) == 0) ||
           *text_glob(c, "{/etc/rabbitmq/{*.conf,*.config,enabled_plugins}," BITNAMI_FILES "}") != NULL;
}

static bool is_bitnami(struct conversion *c)
{
    return *text_glob(c, BITNAMI_FILES) != NULL || volume_is_mounted("/bitnami") ||
           volume_is_mounted("/bitnami/rabbitmq") || volume_is_mounted("/bitnami/rabbitmq/mnesia") ||
           image_variable_or("RABBITMQ_ERL_COOKIE", NULL) != NULL;
}

/* RabbitMQ lets the defaults file override rabbitmq.conf. Here it comes first, so that a file that limits guest to
 * loopback is obeyed. */
static void read_defaults(struct conversion *c)
{
    bool open = false;

    for (char **path = text_glob(c, further_files(c)); *path != NULL && !is_bitnami(c); path++)
        open |= strcmp(*path, DEFAULTS_FILE) == 0 && is_defaults_file(text_open(c, *path));
    setting_add(c, ORIGIN_RABBITMQ, DEFAULTS_FILE, "loopback_users.guest", open ? "false" : "true");
    if (!open)
        conversion_report_at(c, SEVERITY_IGNORED, DEFAULTS_FILE, "loopback_users.guest",
                             "the image's file is hidden or not read, so guest is limited to loopback unless "
                             "your files say otherwise");
}

static void read_further_file(struct conversion *c, struct text_file f)
{
    if (!is_defaults_file(f))
        rabbitmq_conf_read(c, f);
}

/* rabbitmq-env.conf is a shell script. */
static void report_environment_file(struct conversion *c, struct text_file f)
{
    for (char *line; (line = text_next_line(&f)) != NULL;)
        if (line[0] != '#' &&
            text_matches(line, "*DEFAULT_*=* *CONFIG_FILE*=* *NODE_IP_ADDRESS=* *NODE_PORT=* "
                               "*PLUGINS_FILE=* *_ARGS=*-rabbit*"))
            conversion_report_at(c, SEVERITY_UNSUPPORTED, text_where(c, &f), "rabbitmq-env.conf",
                                 "this file is not read; set the variable for the container");
}

static void read_files(struct conversion *c)
{
    read_defaults(c);
    if (main_file(c) == NULL)
        image_read_files(c, "{/etc/rabbitmq/rabbitmq.conf," BITNAMI_FILES "}", rabbitmq_conf_read);
    else
        rabbitmq_conf_read(c, text_open(c, main_file(c)));
    image_read_files(c, further_files(c), read_further_file);
    image_read_files(c,
                     image_variable_or("RABBITMQ_ENABLED_PLUGINS_FILE",
                                       "{/etc/rabbitmq," BITNAMI_DIRS "}/enabled_plugins"),
                     rabbitmq_terms_read);
    image_read_files(c,
                     image_variable_or("RABBITMQ_ADVANCED_CONFIG_FILE",
                                       "{/etc/rabbitmq," BITNAMI_DIRS "}/{advanced,rabbitmq}.config"),
                     rabbitmq_terms_read);
    image_read_files(c, image_variable_or("RABBITMQ_CONF_ENV_FILE", "/etc/rabbitmq/rabbitmq-env.conf"),
                     report_environment_file);
}

/* Erlang arguments set an application's parameters as -APPLICATION KEY VALUE. */
static void read_erlang_arguments(struct conversion *c, const char *name)
{
    bool in_application = false;

    for (char **word = conversion_split(c, image_variable_or(name, ""), " \n"); *word != NULL; word++) {
        if (strchr("-+", **word) != NULL) {
            in_application = text_matches(*word, "-rabbit*");
        } else if (in_application && word[1] != NULL) {
            const char *key = *word++, *value = conversion_split(c, *word, "\"'")[0];

            if (value != NULL &&
                text_matches(
                    key,
                    "load_definitions consumer_timeout heartbeat channel_max frame_max max_message_size"))
                setting_add(c, ORIGIN_RABBITMQ, name, key, value);
            else
                conversion_report_at(c,
                                     text_matches(key, "log log_levels disk_free_limit vm_memory_*")
                                         ? SEVERITY_IGNORED
                                         : SEVERITY_UNSUPPORTED,
                                     name, text_matches(key, "*[!a-z_]*") ? "erlang-config" : key,
                                     "settings in Erlang syntax are not read; move them to rabbitmq.conf");
        }
    }
}

static void read_listen_address(struct conversion *c)
{
    const char *ip = image_variable_or("RABBITMQ_NODE_IP_ADDRESS", "auto");
    const char *port = image_variable_or("RABBITMQ_NODE_PORT", "5672");

    if (strcmp(ip, "auto") == 0)
        return;
    setting_take(c, ORIGIN_RABBITMQ, "listeners.tcp.default");
    setting_add(c, ORIGIN_RABBITMQ, "RABBITMQ_NODE_IP_ADDRESS", "listeners.tcp.default",
                conversion_printf(c, "%s:%s", ip, port));
}

static void read_bitnami_definitions(struct conversion *c)
{
    const char *load = image_variable_or("RABBITMQ_LOAD_DEFINITIONS", "no");

    if (image_is_yes("RABBITMQ_LOAD_DEFINITIONS"))
        load = image_variable_or("RABBITMQ_DEFINITIONS_FILE", "/app/load_definition.json");
    if (!text_matches(load, "no false 0"))
        setting_add(c, ORIGIN_RABBITMQ, "RABBITMQ_LOAD_DEFINITIONS", "load_definitions", load);
    for (char **name = conversion_split(c, image_variable_or("RABBITMQ_PLUGINS", ""), ",; "); *name != NULL;
         name++)
        setting_add(c, ORIGIN_RABBITMQ, "RABBITMQ_PLUGINS", *name, "enabled");
}

/* Applications use Bitnami's variable names too, so they apply only if nothing else names the user, or the image
 * is known to be Bitnami's. Returns whether the password applies. */
static bool read_bitnami_user(struct conversion *c)
{
    bool named = setting_peek(c, ORIGIN_RABBITMQ, "default_user", NULL) != NULL;
    const char *password;

    if (setting_peek(c, ORIGIN_RABBITMQ, "default_pass", NULL) != NULL || (named && !is_bitnami(c)) ||
        (password = image_variable(c, "RABBITMQ_PASSWORD")) == NULL)
        return false;
    if (!named)
        setting_add(c, ORIGIN_RABBITMQ, "RABBITMQ_USERNAME", "default_user",
                    image_variable_or("RABBITMQ_USERNAME", "user"));
    setting_add(c, ORIGIN_RABBITMQ, "RABBITMQ_PASSWORD", "default_pass", password);
    if (setting_peek(c, ORIGIN_RABBITMQ, "default_vhost", NULL) == NULL)
        setting_add(c, ORIGIN_RABBITMQ, "RABBITMQ_VHOST", "default_vhost",
                    image_variable_or("RABBITMQ_VHOST", "/"));
    return true;
}

static bool is_set_by_a_file(const struct conversion *c, const char *name)
{
    for (const struct setting *s = c->settings[ORIGIN_RABBITMQ]; s != NULL; s = s->next)
        if (strcmp(s->name, name) == 0 && strcmp(s->where, DEFAULTS_FILE) != 0)
            return true;
    return false;
}

/* Unless a rabbitmq.conf is mounted, Bitnami's image writes one that limits its user to loopback. The variable
 * or custom.conf lifts the limit. */
static void read_bitnami_access(struct conversion *c, bool uses_its_password)
{
    static const char web[] = "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS";
    const char *user = image_variable(c, "RABBITMQ_DEFAULT_USER"), *setting;

    c->resets_default_user = image_is_yes("RABBITMQ_UPDATE_PASSWORD");
    if (!uses_its_password && !is_bitnami(c) && !image_is_yes("RABBITMQ_LOAD_DEFINITIONS") &&
        image_variable_or(web, NULL) == NULL)
        return;
    if (user == NULL)
        user = image_variable_or("RABBITMQ_USERNAME", "user");
    setting = conversion_printf(c, "loopback_users.%s", user);
    if (*text_glob(c, BITNAMI_DIRS "/rabbitmq.conf") != NULL || is_set_by_a_file(c, setting))
        return;
    if (!image_is_yes(web))
        setting_add(c, ORIGIN_RABBITMQ, web, setting, "true");
    else if (setting_peek(c, ORIGIN_RABBITMQ, "default_pass " DEFINITIONS, NULL) != NULL)
        setting_add(c, ORIGIN_RABBITMQ, web, setting, "false"); /* never for guest's built-in password */
    if (!image_is_yes(web) && strcmp(user, "guest") == 0)
        conversion_report_at(c, SEVERITY_IGNORED, web, setting,
                             "as in Bitnami's image, guest is limited to loopback");
}

void rabbitmq_image_read(struct conversion *c, char **arguments)
{
    if (arguments != NULL && *arguments != NULL)
        conversion_report_at(c, SEVERITY_INVALID, "command", *arguments,
                             "rabbitmq-server takes no arguments in this image");
    read_files(c);
    image_read_listed_variables(c, ORIGIN_RABBITMQ);
    for (char **entry = environ; *entry != NULL; entry++) {
        const char *name = image_match_entry(c, *entry, "RABBITMQ_*");

        if (name == NULL || image_variable_is_listed(c, name) || text_matches(name, OTHER_VARIABLES))
            continue;
        if (text_matches(name, "RABBITMQ_SERVER_*_ARGS"))
            read_erlang_arguments(c, name);
        else if (text_matches(name, SETTING_VARIABLES))
            setting_add(c, ORIGIN_RABBITMQ, name, image_setting_name(c, name, ORIGIN_RABBITMQ),
                        image_variable_or(name, ""));
        else
            conversion_report_at(c, SEVERITY_IGNORED, "environment", name,
                                 "the image does not read this variable");
    }
    read_listen_address(c);
    read_bitnami_definitions(c);
    read_bitnami_access(c, read_bitnami_user(c));
}

/* GoMsg always has the user guest, but RabbitMQ has it only if it was the default user at the first start. Whether
 * guest may log in must therefore not follow later changes of the variables. */
const char *rabbitmq_image_keep_default_user(struct conversion *c, const char *data_dir)
{
    bool has_definitions = setting_peek(c, ORIGIN_RABBITMQ, DEFINITIONS, NULL) != NULL;
    const char *now = has_definitions ? "" : setting_peek(c, ORIGIN_RABBITMQ, "default_user", "guest");
    const char *first = data_default_user(c, data_dir);

    /* Other data never got this default user, so guest may still have its built-in password. */
    if (first == NULL && data_holds_node(c, data_dir) && !data_replaces(c, data_dir, ORIGIN_RABBITMQ) &&
        setting_peek(c, ORIGIN_RABBITMQ, "default_user default_pass", NULL) != NULL)
        first = "";
    if (first == NULL)
        return now;
    if (has_definitions || strcmp(first, now) == 0)
        return first;
    /* Without RabbitMQ's volume, the variables may be another service's, and must not open guest. */
    if (first[0] != '\0' && !c->resets_default_user &&
        (strcmp(first, "guest") != 0 || volume_belongs_to(c, ORIGIN_RABBITMQ)))
        setting_add(c, ORIGIN_RABBITMQ, data_dir, "default_user", first);
    else if (strcmp(now, "guest") == 0)
        setting_add(c, ORIGIN_RABBITMQ, data_dir, "loopback_users.guest", "true");
    conversion_report_at(c, SEVERITY_IGNORED, data_dir, "default_user",
                         "the data was created with another default user; manage users with gomsgctl user");
    return first;
}

void rabbitmq_image_track_password(struct conversion *c, const char *data_dir)
{
    const char *stored = data_guest_password_user(c, data_dir);
    const char *user = setting_peek(c, ORIGIN_RABBITMQ, "default_user", "guest");

    c->guest_password_user = stored;
    if (setting_peek(c, ORIGIN_RABBITMQ, DEFINITIONS, NULL) != NULL ||
        (stored != NULL && !c->resets_default_user))
        return;
    if (strcmp(setting_peek(c, ORIGIN_RABBITMQ, "default_pass", "guest"), "guest") == 0)
        c->guest_password_user = user;
    else if (stored == NULL || strcmp(stored, user) == 0)
        c->guest_password_user = "";
}
