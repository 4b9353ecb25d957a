/* Runs the converters, and builds and writes the definitions files. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "ctl/convert/convert.h"
#include "ctl/convert/kafka.h"
#include "ctl/convert/listener_access.h"
#include "ctl/convert/rabbitmq.h"
#include "ctl/convert/redis.h"

static void add_file(struct conversion *c, json_t *files, const char *path, const char *text)
{
    json_object_set_new_nocheck(files, path, json_string_nocheck(text));
    conversion_append(c, "node.definitions", path);
}

static void add_json_file(struct conversion *c, json_t *files, const char *path, const json_t *content)
{
    char *text = json_dumps(content, JSON_INDENT(2));

    if (text == NULL)
        conversion_report_at(c, SEVERITY_INVALID, path, "file", "a name or password is not UTF-8");
    else
        add_file(c, files, path, conversion_printf(c, "%s\n", text));
    free(text);
}

static void add_redis_users(struct conversion *c, json_t *files, const char *dir)
{
    struct buf text = {0};
    const char *name;
    json_t *rules;

    json_object_foreach (c->redis_users, name, rules) {
        buf_printf(&text, "user %s%s\n", name, json_string_value(rules));
    }
    buf_put_u8(&text, 0);
    add_file(c, files, conversion_printf(c, "%s/gomsg-redis.acl", dir), (char *)text.data);
    buf_fini(&text);
}

/* Kafka users get no access to keys or vhosts. JSON is a subset of YAML. */
static void add_kafka_definitions(struct conversion *c, json_t *files, const char *dir)
{
    json_t *users = json_array(), *content = json_pack("{sosO}", "users", users, "topics", c->topics),
           *password;
    const char *name;

    json_object_foreach (c->kafka_users, name, password) {
        json_t *tags = json_pack("[s]", "kafka");

        json_array_extend(tags, json_object_get(c->kafka_user_tags, name));
        json_array_append_new(users, json_pack("{sosOsos[]ss}", "name", json_string_nocheck(name), "password",
                                               password, "tags", tags, "permissions", "redis", "-@all"));
    }
    add_json_file(c, files, conversion_printf(c, "%s/gomsg-kafka.yaml", dir), content);
    json_decref(content);
}

/* Redis and Kafka read their users from the configuration at each start, and so does the image. */
static void add_listed_users(struct conversion *c, json_t *files, const char *dir)
{
    json_t *names = json_array(), *content = json_pack("{so}", "delete_when_removed", names), *unused;
    const char *name;

    json_object_foreach (c->redis_users, name, unused) {
        if (strcmp(name, "default") != 0)
            json_array_append_new(names, json_string(name));
    }
    json_object_foreach (c->kafka_users, name, unused) {
        json_array_append_new(names, json_string(name));
    }
    add_json_file(c, files, conversion_printf(c, "%s/gomsg-listed.yaml", dir), content);
    json_decref(content);
}

/* All protocols share one set of users, so two users of the same name would share their permissions. */
static void reject_shared_names(struct conversion *c)
{
    static const char reason[] = "two servers declare this user, but GoMsg has one set of users; rename one";
    const char *name;
    json_t *user;
    size_t i;

    json_array_foreach (c->rabbitmq_users, i, user) {
        name = json_string_value(json_object_get(user, "name"));
        if (name != NULL &&
            (json_object_get(c->redis_users, name) != NULL || json_object_get(c->kafka_users, name) != NULL))
            conversion_report_at(c, SEVERITY_INVALID, "users", name, reason);
    }
    json_object_foreach (c->kafka_users, name, user) {
        if (json_object_get(c->redis_users, name) != NULL)
            conversion_report_at(c, SEVERITY_INVALID, "users", name, reason);
    }
}

void convert_servers(struct conversion *c)
{
    if (c->uses[ORIGIN_REDIS])
        redis_conf_convert(c);
    if (c->uses[ORIGIN_KAFKA])
        kafka_properties_convert(c);
    if (c->uses[ORIGIN_RABBITMQ])
        rabbitmq_conf_convert(c);
}

json_t *convert_finish(struct conversion *c, const char *dir)
{
    json_t *files = json_object();

    reject_shared_names(c);
    listener_access_finish(c);
    if (json_object_size(c->redis_users) > 0)
        add_redis_users(c, files, dir);
    if (json_object_size(c->kafka_users) > 0 || json_array_size(c->topics) > 0)
        add_kafka_definitions(c, files, dir);
    if (c->in_container && (c->uses[ORIGIN_REDIS] || c->uses[ORIGIN_KAFKA]))
        add_listed_users(c, files, dir);
    if (c->rabbitmq_definitions != NULL && !c->resets_default_user)
        json_object_set_new(c->rabbitmq_definitions, "first_start_only", json_true());
    if (c->rabbitmq_definitions != NULL)
        add_json_file(c, files, conversion_printf(c, "%s/gomsg-rabbitmq.json", dir), c->rabbitmq_definitions);
    if (c->rabbitmq_queue_types != NULL)
        add_json_file(c, files, conversion_printf(c, "%s/gomsg-vhosts.json", dir), c->rabbitmq_queue_types);
    return files;
}

json_t *convert_settings(struct conversion *c, const char *dir)
{
    convert_servers(c);
    return convert_finish(c, dir);
}

static bool create_file(struct conversion *c, const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    bool written = fd >= 0 && dprintf(fd, "%s", text) >= 0;

    if (fd >= 0 && close(fd) != 0)
        written = false;
    if (!written)
        conversion_report_at(c, SEVERITY_INVALID, path, "output", strerror(errno));
    if (!written && fd >= 0)
        unlink(path);
    return written;
}

void convert_write_files(struct conversion *c, json_t *files)
{
    const char *path, *failed = NULL;
    json_t *text;

    json_object_foreach (files, path, text) {
        if (failed == NULL && !create_file(c, path, json_string_value(text)))
            failed = path;
    }
    json_object_foreach (files, path, text) {
        if (failed == NULL || path == failed)
            break;
        unlink(path);
    }
}
