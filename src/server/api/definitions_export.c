/* GET /api/definitions: exports one topology view as a RabbitMQ definitions file. Exclusive queues and
 * predeclared exchanges are omitted. In a single-vhost export, items have no vhost member.
 *
 * The format has no disabled users and no deny rules. Their users are omitted, or an import would give them more
 * access than they have. */
#include "base/diag.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/policy/parameter.h"
#include "protocols/amqp/stats/client_list.h"
#include "server/admin/admin.h"
#include "server/api/handler_util.h"

struct exporter {
    struct api_request *request;
    const struct topology *view;
    struct slice vhost; /* data NULL: all */
    bool first;
    json_t *omitted_users; /* owned; an object of names */
    struct buf arguments;  /* of the current queue */
};

static void put_member(struct exporter *e, const char *name, json_t *value)
{
    buf_printf(&e->request->call->out, ",\"%s\":", name);
    api_write(e->request, value);
}

/* Also closes the previous list, if any. */
static void begin_list(struct exporter *e, const char *name, bool close_previous)
{
    buf_printf(&e->request->call->out, "%s,\"%s\":[", close_previous ? "]" : "", name);
    e->first = true;
}

static struct buf *begin_item(struct exporter *e)
{
    buf_put_str(&e->request->call->out, e->first ? "\n" : ",\n");
    e->first = false;
    return &e->request->call->out;
}

static bool put_item(struct exporter *e, json_t *item)
{
    if (e->vhost.data != NULL)
        json_object_del(item, "vhost");
    (void)begin_item(e);
    api_write(e->request, item);
    return true;
}

/* Item types that can be very numerous are written directly as text. */
static struct row open_row(struct exporter *e)
{
    struct row row = {.text = begin_item(e)};

    buf_put_u8(row.text, '{');
    return row;
}

static bool close_row(struct exporter *e, struct row *row)
{
    row_close(row, '}');
    http_call_spill(e->request->call);
    return true;
}

struct denial_search {
    const struct topo_user *user;
    bool found;
};

/* An imported user has no rights in Redis, and gets those in Kafka and for subcommands only by a tag. */
static bool find_denial(const struct topo_rule *r, void *arg)
{
    struct denial_search *s = arg;
    enum rule_face face = rule_kinds[r->kind].face;

    s->found |= r->deny && !rule_ends_default(r) &&
                (face == FACE_RABBITMQ || (face == FACE_KAFKA && topo_user_has_tag(s->user, "kafka")) ||
                 (face == FACE_OWN && topo_user_has_tag(s->user, "monitoring")));
    return !s->found;
}

static bool omit_if_limited(const struct topo_user *u, void *arg)
{
    struct exporter *e = arg;
    struct denial_search s = {.user = u};

    if (topo_user_rights(u) != TOPO_ADMINISTERS) {
        topo_each_rule_of(e->view, u->name, find_denial, &s);
        topo_each_rule_of(e->view, RULE_ANY, find_denial, &s);
    }
    if (s.found || topo_user_has_rule(u, SLICE_LIT("off")))
        json_object_setn_new_nocheck(e->omitted_users, (const char *)u->name.data, u->name.len,
                                     api_text(u->name));
    return true;
}

static bool is_omitted(const struct exporter *e, struct slice user)
{
    return json_object_getn(e->omitted_users, (const char *)user.data, user.len) != NULL;
}

static void put_omitted_users(struct exporter *e)
{
    json_t *names;

    topo_each_user(e->view, omit_if_limited, e);
    if (json_object_size(e->omitted_users) == 0)
        return;
    names = json_array();
    for (void *at = json_object_iter(e->omitted_users); at != NULL;
         at = json_object_iter_next(e->omitted_users, at))
        json_array_append(names, json_object_iter_value(at));
    DIAG_EVERY(DIAG_WARN, "exported definitions omit users that are disabled or have deny rules", "count=%zu",
               json_array_size(names));
    put_member(e, "omitted_users", names);
}

static bool put_user(const struct topo_user *u, void *arg)
{
    return is_omitted(arg, u->name) || put_item(arg, api_user_json(((struct exporter *)arg)->view, u));
}

/* A deleted topic permission allows no routing key, whereas a missing one would allow all. */
static bool put_deleted_topic_permission(const struct topo_rule *r, void *arg)
{
    struct exporter *e = arg;

    if (r->kind != RULE_ROUTING_KEY || !rule_ends_default(r) || is_omitted(e, r->user) ||
        topo_user_find(e->view, r->user) == NULL || topo_vhost_find(e->view, r->vhost) == NULL)
        return true;
    return put_item(e, json_pack("{s:o, s:o, s:o, s:s, s:s}", "user", api_text(r->user), "vhost",
                                 api_text(r->vhost), "exchange", api_text(r->exchange), "write", "", "read",
                                 ""));
}

static void put_topic_permissions(struct exporter *e, const json_t *items)
{
    topo_each_rule(e->view, put_deleted_topic_permission, e); /* first, because a later item replaces it */
    for (size_t i = 0; i < json_array_size(items); i++)
        if (!is_omitted(e, api_slice(json_object_get(json_array_get(items, i), "user"))))
            put_item(e, json_incref(json_array_get(items, i)));
}

static bool put_vhost(const struct topo_vhost *vhost, void *arg)
{
    return put_item(arg, api_vhost_json(((struct exporter *)arg)->view, vhost->name));
}

static bool put_permission(const struct topo_permission *p, void *arg)
{
    return is_omitted(arg, p->user) || put_item(arg, api_permission_json(p));
}

static bool put_native(const struct topo_parameter *p, void *arg)
{
    const struct exporter *e = arg;

    return put_item(arg, api_parameter_json(e->request, p, true));
}

static bool put_parameter(const struct topo_parameter *p, void *arg)
{
    const struct exporter *e = arg;

    if (!parameter_is_listed(p->component) || (e->vhost.data != NULL && !slice_eq(p->scope, e->vhost)))
        return true;
    return put_item(arg, api_parameter_json(e->request, p, false));
}

/* Includes the queue type; otherwise an import would use the vhost's default. */
static bool put_queue(const struct topo_queue *q, void *arg)
{
    struct exporter *e = arg;
    struct row row;

    if (q->exclusive)
        return true;
    buf_clear(&e->arguments);
    amqp_table_put_str(&e->arguments, "x-queue-type", api_queue_type(q));
    buf_put_slice(&e->arguments, q->args);
    row = open_row(e);
    ROW_TEXT(&row, "name", q->name);
    if (e->vhost.data == NULL)
        ROW_TEXT(&row, "vhost", q->vhost);
    ROW_FLAG(&row, "durable", q->durable);
    ROW_FLAG(&row, "auto_delete", q->auto_delete);
    ROW_TABLE(&row, "arguments", buf_slice(&e->arguments));
    return close_row(e, &row);
}

static bool put_exchange(const struct topo_exchange *x, void *arg)
{
    return x->name.len == 0 || api_is_reserved(x->name) ||
           put_item(arg, json_pack("{s:o, s:o, s:s, s:b, s:b, s:b, s:o}", "name", api_text(x->name), "vhost",
                                   api_text(x->vhost), "type", topo_exchange_type_name(x->type), "durable",
                                   x->durable, "auto_delete", x->auto_delete, "internal", x->internal,
                                   "arguments", api_table_json(x->args)));
}

static bool put_binding(const struct topo_binding *b, void *arg)
{
    struct exporter *e = arg;
    struct row row;

    if (b->kind == TOPO_TO_QUEUE && topo_queue_by_id(e->view, b->destination_id)->exclusive)
        return true;
    row = open_row(e);
    api_binding_put(&row, e->view, b, e->vhost.data == NULL);
    return close_row(e, &row);
}

static bool put_bindings_of(const struct topo_exchange *x, void *arg)
{
    topo_match_all(((struct exporter *)arg)->view, x->id, put_binding, arg);
    return true;
}

static void put_cluster_items(struct exporter *e, const json_t *topic_permissions)
{
    put_member(e, "rabbitmq_definition_format", json_string("cluster"));
    put_member(e, "original_cluster_name", api_cluster_name(e->view));
    put_omitted_users(e);
    begin_list(e, "users", false);
    topo_each_user(e->view, put_user, e);
    begin_list(e, "vhosts", true);
    topo_each_vhost(e->view, put_vhost, e);
    begin_list(e, "permissions", true);
    topo_each_permission(e->view, put_permission, e);
    begin_list(e, "topic_permissions", true);
    put_topic_permissions(e, topic_permissions);
    begin_list(e, "global_parameters", true);
    topo_each_parameter(e->view, PARAMETER_GLOBAL, SLICE_NONE, put_native, e);
}

static void put_vhost_header(struct exporter *e)
{
    json_t *vhost = api_vhost_json(e->view, e->vhost);

    put_member(e, "rabbitmq_definition_format", json_string("single_virtual_host"));
    put_member(e, "original_vhost_name", api_text(e->vhost));
    put_member(e, "metadata", json_incref(json_object_get(vhost, "metadata")));
    json_decref(vhost);
}

void api_definitions_get(struct api_request *r)
{
    json_t *topic_permissions = admin_permission_list_topic(r->server, 0, NULL, NULL);
    struct slice version = amqp_front_version(r->server->amqp);
    struct exporter e = {
        .request = r, .view = api_pin(r), .vhost = r->path.vhost, .omitted_users = json_object()};
    struct audit_actor who = api_who(r);

    buf_put_str(&r->call->out, "{\"product_name\":\"GoMsg\",\"product_version\":\"" PACKAGE_VERSION "\"");
    put_member(&e, "rabbit_version", api_text(version));
    put_member(&e, "rabbitmq_version", api_text(version));
    if (e.vhost.data == NULL)
        put_cluster_items(&e, topic_permissions);
    else
        put_vhost_header(&e);
    begin_list(&e, "parameters", e.vhost.data == NULL);
    topo_each_parameter(e.view, SLICE_NONE, SLICE_NONE, put_parameter, &e);
    begin_list(&e, "policies", true);
    topo_each_parameter(e.view, PARAMETER_POLICY, e.vhost, put_native, &e);
    begin_list(&e, "queues", true);
    topo_each_queue(e.view, e.vhost, put_queue, &e);
    begin_list(&e, "exchanges", true);
    topo_each_exchange(e.view, e.vhost, put_exchange, &e);
    begin_list(&e, "bindings", true);
    topo_each_exchange(e.view, e.vhost, put_bindings_of, &e);
    buf_put_str(&r->call->out, "]}\n");
    api_unpin(r);
    buf_fini(&e.arguments);
    json_decref(e.omitted_users);
    json_decref(topic_permissions);
    if (r->route != NULL) /* exposes password hashes; subcommands are audited elsewhere */
        audit_verb(&who, "definitions.export", e.vhost, 0);
    api_reply(r, 200, NULL);
}

json_t *admin_definitions_export(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *text = api_run_for_ctl(s, api_definitions_get, argc > 0 ? argv[0] : SLICE_NONE, SLICE_NONE, why);

    return text == NULL ? NULL : json_pack("{s:o}", "text", text);
}
