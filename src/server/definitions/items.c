/* Merges the items of all files. Only the last declaration of an object is kept. Otherwise each start would
 * briefly restore an earlier one, such as a replaced password. */
#include <stdarg.h>
#include <stdio.h>

#include "server/definitions/private.h"

static const struct kind {
    const char *name;
    bool of_rabbitmq;
    const char *identity[4];
} kinds[] = {
    {"users", true, {"name"}},
    {"vhosts", true, {"name"}},
    {"permissions", true, {"vhost", "user"}},
    {"topic_permissions", true, {"vhost", "user", "exchange"}},
    {"global_parameters", true, {"name"}},
    {"parameters", true, {"vhost", "component", "name"}},
    {"policies", true, {"vhost", "name"}},
    {"exchanges", true, {"vhost", "name"}},
    {"queues", true, {"vhost", "name"}},
    {"bindings", true, {NULL}},
    {"redis", false, {"name"}},
    {"acls", false, {NULL}},
    {"topics", false, {"name"}},
    {"listed", false, {"name"}},
};

bool definitions_take_file(struct definitions *d, bool first_start_only)
{
    if (!first_start_only || d->includes_first_start)
        return true;
    d->has_skipped = true;
    return false;
}

void item_set_place(json_t *item, char *place)
{
    json_object_set_new(item, API_PLACE, json_string_nocheck(place));
    mem_free(place);
}

bool item_error(const json_t *item, struct buf *why, const char *fmt, ...)
{
    char text[1024];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    buf_put_slice(why, item_text(item, API_PLACE));
    buf_printf(why, ": %s", text);
    return false;
}

/* A user that both a JSON and a YAML file declare keeps what the later file does not mention. */
static void inherit(json_t *user, const json_t *earlier)
{
    static const char *const members[] = {"tags", "limits", USER_OF_ALL_PROTOCOLS};

    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        if (json_object_get(user, members[i]) == NULL && json_object_get(earlier, members[i]) != NULL)
            json_object_set(user, members[i], json_object_get(earlier, members[i]));
}

void definitions_put(struct definitions *d, const char *kind, json_t *item)
{
    json_t *items = json_object_get(d->kinds, kind);
    const struct kind *k = kinds;
    struct buf key = {0};

    while (strcmp(k->name, kind) != 0)
        k++;
    if (strcmp(kind, "users") == 0)
        inherit(item, definitions_find(d, kind, item));
    if (items == NULL)
        json_object_set_new(d->kinds, kind, items = json_object());
    for (const char *const *member = k->identity; *member != NULL; member++)
        buf_put_lslice(&key, item_text(item, *member));
    if (key.len == 0)
        buf_printf(&key, "%zu", json_object_size(items));
    json_object_setn_new_nocheck(items, (const char *)key.data, key.len, item);
    buf_fini(&key);
}

json_t *definitions_find(const struct definitions *d, const char *kind, const json_t *like)
{
    struct buf key = {0};
    json_t *item;

    buf_put_lslice(&key, item_text(like, "name"));
    item = json_object_getn(json_object_get(d->kinds, kind), (const char *)key.data, key.len);
    buf_fini(&key);
    return item;
}

bool definitions_have_permission(const struct definitions *d, struct slice user, struct slice vhost)
{
    struct buf key = {0};
    bool found;

    buf_put_lslice(&key, vhost);
    buf_put_lslice(&key, user);
    found =
        json_object_getn(json_object_get(d->kinds, "permissions"), (const char *)key.data, key.len) != NULL;
    buf_fini(&key);
    return found;
}

json_t *definitions_list(const struct definitions *d, const char *kind)
{
    json_t *items = json_object_get(d->kinds, kind), *list = json_array();

    for (void *at = json_object_iter(items); at != NULL; at = json_object_iter_next(items, at))
        json_array_append(list, json_object_iter_value(at));
    return list;
}

json_t *definitions_of_rabbitmq(const struct definitions *d)
{
    json_t *document = json_object();

    for (const struct kind *k = kinds; k->of_rabbitmq; k++)
        json_object_set_new(document, k->name, definitions_list(d, k->name));
    return document;
}

static bool put_list(struct definitions *d, const char *path, const char *kind, const json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *item = json_array_get(list, i);

        if (!json_is_object(item))
            return false;
        item_set_place(item, mem_printf("%s: %s[%zu]", path, kind, i));
        definitions_put(d, kind, json_incref(item));
    }
    return list == NULL || json_is_null(list) || json_is_array(list);
}

bool definitions_put_rabbitmq(struct definitions *d, const char *path, const json_t *document,
                              struct buf *why)
{
    for (const struct kind *k = kinds; k->of_rabbitmq; k++) {
        if (!put_list(d, path, k->name, json_object_get(document, k->name))) {
            buf_printf(why, "%s: %s must be a list of objects", path, k->name);
            return false;
        }
    }
    return true;
}
