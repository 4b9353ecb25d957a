/* Looks up and encodes RabbitMQ runtime parameters. */
#include "cluster/topology/policy/parameter.h"

#include "cluster/topology/commands.h"

enum { NAME_MAX_BYTES = 255 };

void parameter_key(struct buf *out, struct slice component, struct slice scope, struct slice name)
{
    buf_put_lslice(out, component);
    buf_put_lslice(out, scope);
    buf_put_slice(out, name);
}

void parameter_fields_put(struct buf *out, const struct topo_parameter *p)
{
    buf_put_lslice(out, p->component);
    buf_put_lslice(out, p->scope);
    buf_put_lslice(out, p->name);
    buf_put_lslice(out, p->value);
}

void parameter_fields_read(struct reader *r, struct topo_parameter *ret)
{
    *ret = (struct topo_parameter){.component = reader_lslice(r)};
    ret->scope = reader_lslice(r);
    ret->name = reader_lslice(r);
    ret->value = reader_lslice(r);
}

void topo_cmd_parameter_put(struct buf *out, const struct topo_parameter *p)
{
    buf_put_u8(out, TOPO_CMD_PARAMETER_PUT);
    parameter_fields_put(out, p);
}

void topo_cmd_parameter_delete(struct buf *out, struct slice component, struct slice scope, struct slice name)
{
    buf_put_u8(out, TOPO_CMD_PARAMETER_DELETE);
    parameter_fields_put(out, &(struct topo_parameter){.component = component, .scope = scope, .name = name});
}

const struct topo_parameter *topo_parameter_find(const struct topology *v, struct slice component,
                                                 struct slice scope, struct slice name)
{
    uint8_t space[1024];
    struct buf key = {space, 0, sizeof(space)};

    if (v->parameters.count == 0 || MAX_OF(component.len, scope.len) > NAME_MAX_BYTES ||
        name.len > NAME_MAX_BYTES)
        return NULL;
    parameter_key(&key, component, scope, name);
    return pmap_get(&v->parameters, buf_slice(&key));
}

struct walk {
    struct slice scope;
    bool (*fn)(const struct topo_parameter *p, void *arg);
    void *arg;
};

static bool visit(struct slice key, void *value, void *arg)
{
    const struct topo_parameter *p = value;
    const struct walk *w = arg;

    (void)key;
    return (w->scope.data != NULL && !slice_eq(p->scope, w->scope)) || w->fn(p, w->arg);
}

void topo_each_parameter(const struct topology *v, struct slice component, struct slice scope,
                         bool (*fn)(const struct topo_parameter *p, void *arg), void *arg)
{
    uint8_t space[1024];
    struct buf prefix = {space, 0, sizeof(space)};

    if (v->parameters.count == 0 || MAX_OF(component.len, scope.len) > NAME_MAX_BYTES)
        return;
    if (component.data != NULL)
        buf_put_lslice(&prefix, component);
    if (component.data != NULL && scope.data != NULL)
        buf_put_lslice(&prefix, scope);
    (void)pmap_each_prefix(&v->parameters, buf_slice(&prefix), visit, &(struct walk){scope, fn, arg});
}

/* Reparses the text, because copying or printing p->json may modify it internally. */
json_t *parameter_value(const struct topo_parameter *p)
{
    json_t *copy = json_loadb((const char *)p->value.data, p->value.len, JSON_DECODE_ANY, NULL);

    return copy != NULL ? copy : json_null();
}

bool parameter_is_listed(struct slice component)
{
    return !slice_eq(component, PARAMETER_POLICY) && !slice_eq(component, PARAMETER_GLOBAL) &&
           !slice_eq(component, PARAMETER_USER_LIMITS) && !slice_eq(component, PARAMETER_VHOST_METADATA);
}

int64_t topo_limit(const struct topology *v, struct slice component, struct slice scope, const char *limit)
{
    const struct topo_parameter *p = topo_parameter_find(v, component, scope, PARAMETER_NAME_OF_LIMITS);
    const json_t *value = p == NULL ? NULL : json_object_get(p->json, limit);

    return json_is_integer(value) && json_integer_value(value) >= 0 ? json_integer_value(value) : -1;
}

const char *topo_default_queue_type(const struct topology *v, struct slice vhost)
{
    const struct topo_parameter *p =
        topo_parameter_find(v, PARAMETER_VHOST_METADATA, vhost, PARAMETER_NAME_OF_METADATA);
    const char *type = p == NULL ? NULL : json_string_value(json_object_get(p->json, "default_queue_type"));

    return type != NULL && (strcmp(type, "quorum") == 0 || strcmp(type, "stream") == 0) ? type : NULL;
}

void parameter_write_term(struct buf *out, const json_t *value)
{
    const char *key, *comma = "";
    const json_t *item;
    size_t i;

    if (json_is_string(value)) {
        buf_printf(out, json_string_length(value) == 0 ? "<<%s>>" : "<<\"%.200s\">>",
                   json_string_value(value));
    } else if (json_is_integer(value)) {
        buf_printf(out, "%lld", (long long)json_integer_value(value));
    } else if (json_is_real(value)) {
        buf_printf(out, "%g", json_real_value(value));
    } else if (json_is_array(value)) {
        buf_put_u8(out, '[');
        json_array_foreach (value, i, item) {
            buf_put_str(out, i == 0 ? "" : ",");
            parameter_write_term(out, item);
        }
        buf_put_u8(out, ']');
    } else if (json_is_object(value)) {
        buf_put_str(out, "#{");
        json_object_foreach ((json_t *)value, key, item) {
            buf_printf(out, "%s<<\"%.200s\">> => ", comma, key);
            parameter_write_term(out, item);
            comma = ",";
        }
        buf_put_u8(out, '}');
    } else {
        buf_put_str(out, json_is_true(value) ? "true" : json_is_false(value) ? "false" : "null");
    }
}
