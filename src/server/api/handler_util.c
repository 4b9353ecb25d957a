/* Helpers for API handlers: vhost access checks, RabbitMQ-style responses and errors, and body parsing. */
#include "cluster/topology/acl/principal.h"
#include "server/api/handler_util.h"

#include <stdarg.h>
#include <stdio.h>

bool api_method_is(const struct api_request *r, const char *method)
{
    return strcmp(r->call->method, method) == 0;
}

bool api_flag(const struct api_request *r, const char *parameter)
{
    return slice_ieq(http_call_parameter(r->call, parameter), "true");
}

bool api_can_access(const struct api_request *r, const struct topology *v, struct slice vhost)
{
    struct access_request q = {.kind = RULE_VHOST, .operations = MAY_USE, .name = vhost, .host = r->host};

    return r->rights == NULL || access_decide(r->rights, v, &q).allowed;
}

struct vhost_walk {
    const struct api_request *request;
    const struct topology *view;
    void (*fn)(struct slice vhost, void *arg);
    void *arg;
};

static bool visit_vhost(const struct topo_vhost *vhost, void *arg)
{
    const struct vhost_walk *w = arg;

    if (api_can_access(w->request, w->view, vhost->name))
        w->fn(vhost->name, w->arg);
    return true;
}

void api_each_vhost(const struct api_request *r, const struct topology *v,
                    void (*fn)(struct slice vhost, void *arg), void *arg)
{
    if (r->path.vhost.data != NULL)
        fn(r->path.vhost, arg);
    else
        topo_each_vhost(v, visit_vhost, &(struct vhost_walk){r, v, fn, arg});
}

struct audit_actor api_who(const struct api_request *r)
{
    struct audit_actor who = {.protocol = r->route == NULL ? "ctl" : "http", .user = principal_name(r->user)};

    snprintf(who.peer, sizeof(who.peer), "%s", r->call->peer);
    return who;
}

/* ---- responses ---- */

void api_write(struct api_request *r, json_t *value)
{
    api_json_append(&r->call->out, value);
    http_call_spill(r->call);
}

void api_reply(struct api_request *r, unsigned status, json_t *value)
{
    r->call->status = status;
    if (value != NULL)
        api_write(r, value);
}

void api_reply_put(struct api_request *r, bool existed)
{
    api_reply(r, existed ? 204 : 201, NULL);
}

bool api_has_failed(const struct api_request *r)
{
    return r->call->status >= 400;
}

/* Prints only identifying members, because an item may contain a password. */
static void name_item(struct api_request *r)
{
    static const char *const members[] = {"vhost", "name", "user", "exchange", "source", "destination"};

    for (void *at = json_object_iter(r->body); at != NULL; at = json_object_iter_next(r->body, at)) {
        const json_t *list = json_object_iter_value(at);
        size_t i = 0;

        while (i < json_array_size(list) && json_array_get(list, i) != r->item)
            i++;
        if (i == json_array_size(list))
            continue;
        buf_printf(&r->reason, " (%.32s[%zu]", json_object_iter_key(at), i);
        for (size_t k = 0; k < ARRAY_LEN(members); k++) {
            struct slice text = api_slice(json_object_get(r->item, members[k]));

            if (text.data != NULL)
                buf_printf(&r->reason, ", %s '%.*s'", members[k], SHOWN(text));
        }
        buf_put_u8(&r->reason, ')');
        return;
    }
}

bool api_fail(struct api_request *r, unsigned status, const char *error, const char *fmt, ...)
{
    char text[2048];
    va_list ap;

    if (api_has_failed(r))
        return false;
    if (status == 404 && !api_view_is_current(r))
        return false;
    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    if (r->item != NULL && r->at_start)
        buf_printf(&r->reason, "%s: ", json_string_value(json_object_get(r->item, API_PLACE)));
    buf_put_str(&r->reason, text);
    if (r->item != NULL && !r->at_start)
        name_item(r);
    http_call_discard(r->call);
    api_reply(r, status, json_pack("{s:s, s:o}", "error", error, "reason", api_text(buf_slice(&r->reason))));
    return false;
}

bool api_bad_take(struct api_request *r, struct buf *why)
{
    buf_put_u8(why, 0);
    api_bad(r, "%s", (const char *)why->data);
    buf_fini(why);
    return false;
}

bool api_view_is_current(struct api_request *r)
{
    return partitions_view_is_current(r->server->partitions) ||
           api_fail(r, 503, "service_unavailable", VIEW_OUTDATED);
}

bool api_not_found(struct api_request *r)
{
    return api_fail(r, 404, "Object Not Found", "Not Found");
}

/* Audits the route pattern, not the path, because one route has a password in its path. */
bool api_refuse(struct api_request *r, const char *reason)
{
    struct audit_actor who = api_who(r);
    struct buf what = {0};

    buf_printf(&what, "%s /api%.*s", r->call->method, (int)strcspn(r->route, "#"), r->route);
    if (r->path.vhost.data != NULL)
        buf_printf(&what, " in %.*s", SHOWN(r->path.vhost));
    audit_verb(&who, "api", buf_slice(&what), ERR_ACCESS);
    buf_fini(&what);
    return api_fail(r, 401, "not_authorised", "%s", reason);
}

/* ---- bodies ---- */

static const json_t *member(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);

    return json_is_null(value) ? NULL : value;
}

bool api_require(struct api_request *r, const json_t *object, const char *names)
{
    struct buf missing = {0};

    while (*names != '\0') {
        size_t len = strcspn(names, ",");
        const json_t *value = json_object_getn(object, names, len);

        if (value == NULL || json_is_null(value))
            buf_printf(&missing, "%c{key_missing,%.*s}", missing.len == 0 ? '[' : ',', (int)len, names);
        names += len + (names[len] == ',');
    }
    if (missing.len == 0)
        return true;
    buf_put_u8(&missing, ']');
    return api_bad_take(r, &missing);
}

bool api_member_text(struct api_request *r, const json_t *object, const char *name, struct slice *ret)
{
    const json_t *value = member(object, name);

    if (json_is_string(value))
        *ret = api_slice(value);
    return value == NULL || json_is_string(value) || api_bad(r, "%s must be a string", name);
}

bool api_check_name(struct api_request *r, struct slice name)
{
    return name.len <= 255 || api_bad(r, "'%.40s...' is longer than 255 bytes", (const char *)name.data);
}

bool api_member_name(struct api_request *r, const json_t *object, const char *name, struct slice *ret)
{
    return api_member_text(r, object, name, ret) && api_check_name(r, *ret);
}

/* Forms and rabbitmqadmin send flags and numbers as text. */
bool api_member_flag(struct api_request *r, const json_t *object, const char *name, bool *ret)
{
    const json_t *value = member(object, name);

    if (json_is_true(value) || slice_ieq(api_slice(value), "true"))
        *ret = true;
    else if (json_is_false(value) || slice_ieq(api_slice(value), "false"))
        *ret = false;
    else if (value != NULL)
        return api_bad(r, "%s must be true or false", name);
    return true;
}

bool api_member_number(struct api_request *r, const json_t *object, const char *name, int64_t max,
                       int64_t *ret)
{
    const json_t *value = member(object, name);
    int64_t number = json_integer_value(value);

    if (value == NULL)
        return true;
    if ((!json_is_integer(value) && !slice_to_i64(api_slice(value), &number)) || number < 0 || number > max)
        return api_bad(r, "%s must be a whole number from 0 to %lld", name, (long long)max);
    *ret = number;
    return true;
}

static void add_tags(json_t *list, struct slice text)
{
    for (size_t at = 0, end; at < text.len; at = end + 1) {
        struct slice tag;

        for (end = at; end < text.len && text.data[end] != ','; end++)
            continue;
        tag = slice_of(text.data + at, end - at);
        while (tag.len != 0 && tag.data[0] == ' ')
            tag = slice_of(tag.data + 1, tag.len - 1);
        while (tag.len != 0 && tag.data[tag.len - 1] == ' ')
            tag.len--;
        if (tag.len != 0)
            json_array_append_new(list, api_text(tag));
    }
}

json_t *api_tags_of(const json_t *tags)
{
    json_t *list = json_is_string(tags) || json_is_array(tags) ? json_array() : NULL;

    add_tags(list, api_slice(tags));
    for (size_t i = 0; i < json_array_size(tags); i++)
        add_tags(list, api_slice(json_array_get(tags, i)));
    return list;
}
