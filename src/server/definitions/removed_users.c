/* The key delete_when_removed. The topology has a setting for each name that the key has listed. When the key
 * no longer lists a name, the user is deleted, and then its setting. */
#include "base/diag.h"
#include "cluster/topology/commands.h"
#include "server/definitions/private.h"

#define LISTED_SETTING "definitions.listed."

void definitions_plan_mark(const struct server *s, const char *prefix, const json_t *user, bool marked,
                           struct buf *command)
{
    char *name = mem_printf("%s%s", prefix, json_string_value(json_object_get(user, "name")));
    bool exists = topo_config(topology_pin(s->topology), name).data != NULL;

    topology_unpin(s->topology);
    if (marked && !exists)
        topo_cmd_config_put(command, slice_str(name), SLICE_LIT("true"));
    else if (!marked && exists)
        topo_cmd_config_delete(command, slice_str(name));
    mem_free(name);
}

struct walk {
    const struct definitions *definitions; /* borrowed */
    json_t *removed;
};

static bool add_if_removed(struct slice name, struct slice value, void *arg)
{
    struct walk *w = arg;
    json_t *item = json_pack("{s:o, s:s}", "name", json_stringn_nocheck((const char *)name.data, name.len),
                             API_PLACE, "delete_when_removed");

    (void)value;
    if (definitions_find(w->definitions, "listed", item) == NULL)
        json_array_append(w->removed, item);
    json_decref(item);
    return true;
}

json_t *removed_users_list(const struct definitions *d, const struct server *s)
{
    struct walk w = {d, json_array()};

    if (d->deletes_removed_users) {
        topo_each_config(topology_pin(s->topology), SLICE_LIT(LISTED_SETTING), add_if_removed, &w);
        topology_unpin(s->topology);
    }
    return w.removed;
}

void listed_user_plan_mark(const struct definitions *d, const struct server *s, const json_t *item,
                           struct buf *command)
{
    definitions_plan_mark(s, LISTED_SETTING, item, definitions_find(d, "listed", item) != NULL, command);
}

void removed_user_plan(const struct definitions *d, const struct server *s, const json_t *item,
                       struct buf *command)
{
    struct slice name = item_text(item, "name");
    bool exists = topo_user_find(topology_pin(s->topology), name) != NULL;

    topology_unpin(s->topology);
    if (!exists || definitions_find(d, "users", item) != NULL || definitions_find(d, "redis", item) != NULL)
        return;
    diag_info("deleting a user that is no longer declared", "user=\"%.*s\"", (int)name.len,
              (const char *)name.data);
    topo_cmd_user_delete(command, name);
}
