/* Checks the structure of a YAML definitions file and converts its entries to items. */
#include "base/user_text.h"
#include "config/variable.h"
#include "protocols/resp/acl/acl_rules.h"
#include "server/definitions/private.h"

enum { PASSWORD_FILE_MAX = 4096 };

enum shape { TEXT, FLAG, WORDS, NAMES, MAPPING, ENTRIES };

struct field {
    const char *name; /* NULL ends a table */
    enum shape shape;
    bool required;
    const struct field *entry; /* of ENTRIES */
};

static const struct field permission_fields[] = {
    {"vhost", TEXT, true, NULL},
    {"configure", TEXT, true, NULL},
    {"write", TEXT, true, NULL},
    {"read", TEXT, true, NULL},
    {0},
};
static const struct field user_fields[] = {
    {"name", TEXT, true, NULL},
    {"password", TEXT, false, NULL},
    {"password_file", TEXT, false, NULL},
    {"tags", WORDS, false, NULL},
    {"permissions", ENTRIES, false, permission_fields},
    {"redis", TEXT, false, NULL},
    {0},
};
static const struct field acl_fields[] = {
    {"user", TEXT, true, NULL},  {"operations", WORDS, true, NULL}, {"resource", TEXT, true, NULL},
    {"host", TEXT, false, NULL}, {"deny", TEXT, false, NULL},       {0},
};
static const struct field topic_fields[] = {
    {"name", TEXT, true, NULL},
    {"partitions", TEXT, false, NULL},
    {"config", MAPPING, false, NULL},
    {0},
};
static const struct field file_fields[] = {
    {"users", ENTRIES, false, user_fields},      {"acls", ENTRIES, false, acl_fields},
    {"topics", ENTRIES, false, topic_fields},    {"first_start_only", FLAG, false, NULL},
    {"delete_when_removed", NAMES, false, NULL}, {0},
};

static bool is_list_of(const json_t *value, json_type type)
{
    for (size_t i = 0; i < json_array_size(value); i++)
        if (json_typeof(json_array_get(value, i)) != type)
            return false;
    return json_is_array(value);
}

/* Returns what the value should be, or NULL if it has the shape. */
static const char *shape_error(const json_t *value, enum shape shape)
{
    switch (shape) {
    case TEXT:
        return json_is_string(value) ? NULL : "a single value";
    case FLAG:
        return slice_ieq(api_slice(value), "true") || slice_ieq(api_slice(value), "false") ? NULL
                                                                                           : "true or false";
    case NAMES:
        return is_list_of(value, JSON_STRING) ? NULL : "a list of user names";
    case WORDS:
        return json_is_string(value) || is_list_of(value, JSON_STRING) ? NULL : "a list of words";
    case MAPPING:
        return json_is_null(value) || json_is_object(value) ? NULL : "a mapping";
    default:
        return json_is_null(value) || is_list_of(value, JSON_OBJECT) ? NULL : "a list of mappings";
    }
}

static bool check_fields(const json_t *item, const struct field *fields, struct buf *why)
{
    size_t known = 1; /* the place */

    for (const struct field *f = fields; f->name != NULL; f++) {
        const json_t *value = json_object_get(item, f->name);

        if (value == NULL && f->required)
            return item_error(item, why, "%s is missing", f->name);
        if (value != NULL && shape_error(value, f->shape) != NULL)
            return item_error(item, why, "%s must be %s", f->name, shape_error(value, f->shape));
        for (size_t i = 0; f->shape == ENTRIES && i < json_array_size(value); i++)
            if (!check_fields(json_array_get(value, i), f->entry, why))
                return false;
        known += value != NULL;
    }
    if (known == json_object_size(item))
        return true;
    item_error(item, why, "unknown key; the keys here are"); /* the key may be part of an unquoted password */
    for (const struct field *f = fields; f->name != NULL; f++)
        buf_printf(why, "%s %s", f == fields ? "" : ",", f->name);
    return false;
}

/* A relative password_file is relative to the definitions file. */
static bool read_password_file(json_t *user, const char *path, const char *file, struct buf *why)
{
    const char *slash = file[0] == '/' ? NULL : strrchr(path, '/');
    char *full = mem_printf("%.*s%s", slash == NULL ? 0 : (int)(slash + 1 - path), path, file),
         *password = NULL;
    struct buf reason = {0};
    bool good = user_text_read(full, PASSWORD_FILE_MAX, TEXT_SECRET | TEXT_TRIM_END, &password, &reason) == 0;

    if (good)
        json_object_set_new(user, "password", json_string_nocheck(password));
    else
        item_error(user, why, "%.*s", (int)reason.len, (const char *)reason.data);
    buf_fini(&reason);
    mem_free(password);
    mem_free(full);
    return good;
}

static json_t *named_item(const json_t *from, const char *member)
{
    return json_pack("{s:O, s:O}", "name", json_object_get(from, member), API_PLACE,
                     json_object_get(from, API_PLACE));
}

static void put_permission(struct definitions *d, const json_t *user, json_t *permission)
{
    json_t *vhost = named_item(permission, "vhost");

    if (definitions_find(d, "vhosts", vhost) == NULL)
        definitions_put(d, "vhosts", json_incref(vhost));
    json_decref(vhost);
    json_object_set(permission, "user", json_object_get(user, "name"));
    definitions_put(d, "permissions", json_incref(permission));
}

static void put_redis_rules(struct definitions *d, const json_t *user)
{
    const char *rules = json_string_value(json_object_get(user, "redis"));
    json_t *item;

    /* Without rules, "default" would not require its password. */
    if (rules == NULL && slice_eq(item_text(user, "name"), ACCESS_REDIS_ANONYMOUS) &&
        definitions_find(d, "redis", user) == NULL)
        rules = ACL_OF_PROTECTED_DEFAULT;
    if (rules == NULL)
        return;
    item = named_item(user, "name");
    json_object_set_new(item, "rules", json_string_nocheck(rules));
    json_object_set_new(item, "enabled", json_true());
    definitions_put(d, "redis", item);
}

static bool put_user(struct definitions *d, const char *path, json_t *user, struct buf *why)
{
    const char *file = json_string_value(json_object_get(user, "password_file"));
    const json_t *permissions = json_object_get(user, "permissions");

    if ((file == NULL) == (json_object_get(user, "password") == NULL))
        return item_error(user, why, "a user needs either password or password_file");
    if (file != NULL && !read_password_file(user, path, file, why))
        return false;
    if (item_text(user, "password").len == 0)
        return item_error(user, why, "a password must not be empty");
    json_object_set_new(user, USER_OF_ALL_PROTOCOLS, json_true());
    json_object_set_new(user, USER_GETS_DEFAULT_VHOST, json_boolean(permissions == NULL));
    for (size_t i = 0; i < json_array_size(permissions); i++)
        put_permission(d, user, json_array_get(permissions, i));
    put_redis_rules(d, user);
    definitions_put(d, "users", json_incref(user));
    return true;
}

static void put_all(struct definitions *d, const json_t *root, const char *kind)
{
    const json_t *items = json_object_get(root, kind);

    for (size_t i = 0; i < json_array_size(items); i++)
        definitions_put(d, kind, json_incref(json_array_get(items, i)));
}

static void put_listed_users(struct definitions *d, const json_t *root)
{
    const json_t *names = json_object_get(root, "delete_when_removed");

    d->deletes_removed_users |= names != NULL;
    for (size_t i = 0; i < json_array_size(names); i++)
        definitions_put(d, "listed",
                        json_pack("{s:O, s:O}", "name", json_array_get(names, i), API_PLACE,
                                  json_object_get(root, API_PLACE)));
}

static bool put_file(struct definitions *d, const char *path, const json_t *root, struct buf *why)
{
    const json_t *users = json_object_get(root, "users");

    for (size_t i = 0; i < json_array_size(users); i++)
        if (!put_user(d, path, json_array_get(users, i), why))
            return false;
    put_all(d, root, "acls");
    put_all(d, root, "topics");
    put_listed_users(d, root);
    return true;
}

bool definitions_read_yaml(struct definitions *d, const char *path, const char *text, struct buf *why)
{
    json_t *root = definitions_parse_yaml(path, text, why);
    bool good = json_is_null(root) || (json_is_object(root) && check_fields(root, file_fields, why));

    if (json_is_array(root) || json_is_string(root))
        buf_printf(why, "%s:1: the file must be a mapping with users, acls or topics", path);
    if (good && definitions_take_file(d, slice_ieq(item_text(root, "first_start_only"), "true")))
        good = put_file(d, path, root, why);
    json_decref(root);
    return good;
}
