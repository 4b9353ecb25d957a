/* Handlers for policies, operator policies, limits, parameters and global parameters. All are stored as
 * topology parameters (cluster/topology/policy/parameter.h), but each has its own JSON format. */
#include "cluster/topology/policy/parameter.h"

#include "cluster/topology/acl/principal.h"
#include "cluster/topology/policy/policy.h"
#include "server/api/pagination.h"
#include "server/shovel/shovel.h"

json_t *api_parameter_json(const struct api_request *r, const struct topo_parameter *p, bool in_own_form)
{
    json_t *value = shovel_parameter_value(r->server->config, p), *object;

    if (!in_own_form)
        return json_pack("{s:o, s:o, s:o, s:o}", "value", value, "vhost", api_text(p->scope), "component",
                         api_text(p->component), "name", api_text(p->name));
    if (slice_eq(p->component, PARAMETER_GLOBAL))
        return json_pack("{s:o, s:o}", "name", api_text(p->name), "value", value);
    if (!policy_is_component(p->component))
        return json_pack("{s:o, s:o}", slice_eq(p->component, PARAMETER_USER_LIMITS) ? "user" : "vhost",
                         api_text(p->scope), "value", value);
    object = json_pack("{s:o, s:o}", "vhost", api_text(p->scope), "name", api_text(p->name));
    json_object_update_new(object, value);
    return object;
}

static struct slice scope_of(const struct api_request *r)
{
    if (slice_eq(r->path.component, PARAMETER_GLOBAL))
        return SLICE_LIT("");
    return r->path.user.data != NULL ? r->path.user : r->path.vhost;
}

struct parameters {
    const struct api_request *request;
    const struct topology *view;
    json_t *rows;
};

static bool is_shown(const struct parameters *ps, const struct topo_parameter *p)
{
    const struct api_request *r = ps->request;

    if (!r->path.in_own_form && !parameter_is_listed(p->component))
        return false;
    if (slice_eq(p->component, PARAMETER_GLOBAL))
        return true;
    if (slice_eq(p->component, PARAMETER_USER_LIMITS))
        return (r->tags & API_MONITORING) || slice_eq(p->scope, principal_name(r->user));
    return api_can_access(r, ps->view, p->scope);
}

static bool add_parameter(const struct topo_parameter *p, void *arg)
{
    struct parameters *ps = arg;
    bool is_limits =
        slice_eq(p->component, PARAMETER_VHOST_LIMITS) || slice_eq(p->component, PARAMETER_USER_LIMITS);
    struct slice scope = scope_of(ps->request);

    if ((scope.data == NULL || slice_eq(scope, p->scope)) && is_shown(ps, p) &&
        !(is_limits && json_object_size(p->json) == 0))
        json_array_append_new(ps->rows, api_parameter_json(ps->request, p, ps->request->path.in_own_form));
    return true;
}

void api_parameters(struct api_request *r)
{
    struct parameters ps = {r, api_pin(r), json_array()};

    topo_each_parameter(ps.view, r->path.component, scope_of(r), add_parameter, &ps);
    api_unpin(r);
    api_reply_rows(r, ps.rows);
}

static json_t *find(struct api_request *r)
{
    struct parameters ps = {.request = r, .view = api_pin(r)};
    const struct topo_parameter *p =
        topo_parameter_find(ps.view, r->path.component, scope_of(r), r->path.name);
    json_t *object = p == NULL || !is_shown(&ps, p) ? NULL : api_parameter_json(r, p, r->path.in_own_form);

    api_unpin(r);
    return object;
}

void api_parameter_get(struct api_request *r)
{
    api_reply_row(r, find(r));
}

/* ---- changing ---- */

static bool is_stored(const struct config *cfg, const struct topology *v, const struct topo_parameter *p)
{
    const struct topo_parameter *old = topo_parameter_find(v, p->component, p->scope, p->name);
    json_t *value = old == NULL ? NULL : shovel_parameter_value(cfg, old);
    bool same = json_equal(value, p->json);

    json_decref(value);
    return same;
}

static bool check_shovel(const struct topology *v, const struct topo_parameter *p,
                         const struct shovel_owner *owner, struct buf *why)
{
    buf_put_str(why, "Validation failed\n\n");
    if (shovel_check_value(p->component, p->json, why) && shovel_check_rights(v, p, owner, why)) {
        buf_fini(why);
        return true;
    }
    buf_put_u8(why, '\n');
    return false;
}

/* Definitions may contain any value, and the status reports one that cannot run. Unchanged node.definitions
 * do not enable a parameter that an earlier release stored. */
static bool put_shovel(struct api_request *r, const struct topo_parameter *p)
{
    struct shovel_owner owner = {.principal = r->route == NULL ? SLICE_NONE : r->user,
                                 .expires_ms = r->scopes_expire_ms,
                                 .administrator = r->route == NULL || (r->tags & API_ADMINISTRATOR)};
    const struct topology *v = api_pin(r);
    struct buf command = {0}, why = {0};
    bool ok;

    memcpy(owner.host, r->host, sizeof(owner.host));
    ok = r->item != NULL || check_shovel(v, p, &owner, &why);
    if (ok && !(r->at_start && is_stored(r->server->config, v, p)))
        ok = shovel_parameter_put(&command, r->server->config, v, p, &owner, &why);
    api_unpin(r);
    return ok ? command.len == 0 || api_propose(r, &command) : api_bad_take(r, &why);
}

bool api_put_parameter(struct api_request *r, struct slice component, struct slice scope, struct slice name,
                       const json_t *value)
{
    struct buf command = {0}, why = {0};

    if (shovel_is_component(component))
        return put_shovel(r,
                          &(struct topo_parameter){
                              .component = component, .scope = scope, .name = name, .json = (json_t *)value});
    if (!parameter_put(&command, component, scope, name, value, &why))
        return api_bad_take(r, &why);
    return api_propose(r, &command);
}

json_t *api_policy_value(const json_t *definition)
{
    return json_pack("{s:O, s:O, s:O*, s:O*}", "pattern", json_object_get(definition, "pattern"),
                     "definition", json_object_get(definition, "definition"), "priority",
                     json_object_get(definition, "priority"), "apply-to",
                     json_object_get(definition, "apply-to"));
}

bool api_put_policy(struct api_request *r, struct slice component, struct slice vhost, struct slice name,
                    const json_t *definition)
{
    json_t *value;
    bool done;

    if (!api_require(r, definition, "pattern,definition"))
        return false;
    value = api_policy_value(definition);
    done = api_put_parameter(r, component, vhost, name, value);
    json_decref(value);
    return done;
}

/* Keeps /api/parameters from bypassing the routes that require an administrator. */
static bool may_change(struct api_request *r)
{
    struct slice component = r->path.component;

    if (r->path.in_own_form)
        return true;
    if (!parameter_is_listed(component))
        return api_bad(r, "Validation failed\n\ncomponent %.*s not found\n", SHOWN(component));
    if (slice_eq(component, PARAMETER_OPERATOR_POLICY) || slice_eq(component, PARAMETER_VHOST_LIMITS))
        return (r->tags & API_ADMINISTRATOR) || api_refuse(r, "Not administrator user");
    return true;
}

static bool put(struct api_request *r)
{
    const struct api_path *p = &r->path;

    if (p->in_own_form && policy_is_component(p->component))
        return api_put_policy(r, p->component, p->vhost, p->name, r->body);
    return api_require(r, r->body, "value") &&
           api_put_parameter(r, p->component, scope_of(r), p->name, json_object_get(r->body, "value"));
}

void api_parameter_put(struct api_request *r)
{
    json_t *old = find(r);

    if (may_change(r) && put(r))
        api_reply_put(r, old != NULL);
    json_decref(old);
}

void api_parameter_delete(struct api_request *r)
{
    struct buf command = {0};

    if (!may_change(r))
        return;
    topo_cmd_parameter_delete(&command, r->path.component, scope_of(r), r->path.name);
    if (api_propose(r, &command))
        api_reply(r, 204, NULL);
}

static bool put_limit(struct api_request *r, const struct api_guarded *g, struct buf *out)
{
    const json_t *value = api_method_is(r, "PUT") ? json_object_get(r->body, "value") : NULL;
    char *limit = mem_strdup_slice(g->name);
    struct buf why = {0};
    bool good = parameter_put_member(out, api_pin(r), r->path.component, scope_of(r), limit, value, &why);

    api_unpin(r);
    mem_free(limit);
    return good || api_bad_take(r, &why);
}

void api_limit_change(struct api_request *r)
{
    if ((!api_method_is(r, "PUT") || api_require(r, r->body, "value")) &&
        api_propose_guarded(r, (struct api_guarded){.make = put_limit, .name = r->path.name}))
        api_reply(r, 204, NULL);
}

/* ---- the cluster's name ---- */

void api_cluster_name_get(struct api_request *r)
{
    json_t *name = api_cluster_name(api_pin(r));

    api_unpin(r);
    api_reply(r, 200, json_pack("{s:o}", "name", name));
}

void api_cluster_name_put(struct api_request *r)
{
    struct slice name = SLICE_NONE;

    if (api_require(r, r->body, "name") && api_member_name(r, r->body, "name", &name) &&
        api_put_parameter(r, PARAMETER_GLOBAL, SLICE_LIT(""), CLUSTER_NAME, json_object_get(r->body, "name")))
        api_reply(r, 204, NULL);
}
