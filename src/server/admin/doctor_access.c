#include "server/admin/admin.h"

#include "cluster/topology/acl/topics_exposing_keys.h"
#include "cluster/topology/acl/user_scope.h"

struct report {
    const struct topology *view;
    json_t *rows;
    bool has_bridges;
};

static void add_item(struct buf *list, const char *text)
{
    buf_printf(list, "%s%s", list->len == 0 ? "" : "; ", text);
}

static void check_name(const struct report *r, struct slice name)
{
    const struct topo_user *u = topo_user_find(r->view, name);
    struct user_scope scope = user_scope_of(r->view, name);
    struct buf lost = {0}, advice = {0}, finding = {0};

    if (user_is_barred_from_redis(r->view, name)) {
        add_item(&lost, "Redis, which is protected");
        add_item(&advice, "gomsgctl user password guest");
    }
    if (scope.kafka_closed && (u == NULL || !u->confined)) {
        add_item(&lost, "Kafka topics, groups and broker settings");
        add_item(&advice, "gomsgctl user tags USER kafka");
    }
    if (scope.keys_closed && r->has_bridges) {
        add_item(&lost, "shared streams, sinks and CDC targets");
        add_item(&advice, "gomsgctl acl create USER read,write topic:NAME");
    }
    if (scope.restricted != 0 && user_has_rights_beyond_kafka(r->view, name)) {
        add_item(&lost, "administration from loopback");
        add_item(&advice, "gomsgctl acl create USER run verb:NAME");
    }
    if (lost.len != 0) {
        buf_printf(&finding, "user %.*s needs an explicit grant for: %.*s", (int)name.len,
                   (const char *)name.data, (int)lost.len, (const char *)lost.data);
        json_array_append_new(r->rows, json_pack("{s:s, s:s, s:o, s:o}", "check", "access", "level", "ok",
                                                 "finding", admin_json_slice(buf_slice(&finding)), "advice",
                                                 admin_json_slice(buf_slice(&advice))));
    }
    buf_fini(&lost);
    buf_fini(&advice);
    buf_fini(&finding);
}

static bool check_user(const struct topo_user *u, void *arg)
{
    check_name(arg, u->name);
    return true;
}

void doctor_check_access(struct server *s, json_t *out)
{
    const struct slice implicit[] = {ACCESS_REDIS_ANONYMOUS, ACCESS_KAFKA_ANONYMOUS, USER_RELAY};
    struct report r = {.view = topology_pin(s->topology), .rows = out};

    r.has_bridges = key_bridge_exists(r.view);
    topo_each_user(r.view, check_user, &r);
    for (size_t i = 0; i < ARRAY_LEN(implicit); i++)
        if (topo_user_find(r.view, implicit[i]) == NULL)
            check_name(&r, implicit[i]);
    topology_unpin(s->topology);
}
