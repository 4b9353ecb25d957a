#include "server/shovel/stored.h"

#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "server/shovel/settings.h"

bool shovel_is_component(struct slice component)
{
    return slice_eq(component, PARAMETER_SHOVEL) || slice_eq(component, PARAMETER_UPSTREAM) ||
           slice_eq(component, PARAMETER_UPSTREAM_SET);
}

json_t *shovel_stored(const struct topo_parameter *p)
{
    json_t *value = parameter_value(p);

    return slice_begins_with(p->value, SLICE_LIT(" ")) && json_is_object(value)
               ? value
               : json_pack("{s:o}", "value", value);
}

json_t *shovel_parameter_value(const struct topo_parameter *p)
{
    json_t *stored = shovel_stored(p), *value = json_incref(json_object_get(stored, "value"));

    json_decref(stored);
    return value;
}

/* A principal may contain NUL, which a parameter's strings may not. */
static json_t *owner_json(const struct shovel_owner *owner)
{
    json_t *bytes = json_pack("[i]", (int)owner->administrator);

    for (size_t i = 0; i < sizeof(owner->host); i++)
        json_array_append_new(bytes, json_integer(owner->host[i]));
    for (size_t i = 0; i < owner->principal.len; i++)
        json_array_append_new(bytes, json_integer(owner->principal.data[i]));
    return bytes;
}

struct shovel_owner shovel_owner_read(const json_t *owner, struct buf *space)
{
    struct shovel_owner o;
    struct reader r;

    for (size_t i = 0; i < json_array_size(owner); i++)
        buf_put_u8(space, (uint8_t)json_integer_value(json_array_get(owner, i)));
    r = reader_of(buf_slice(space));
    o.administrator = reader_u8(&r) != 0;
    for (size_t i = 0; i < sizeof(o.host); i++)
        o.host[i] = reader_u8(&r);
    o.principal = reader_slice(&r, reader_left(&r));
    return o;
}

bool shovel_parameter_put(struct buf *out, const struct topo_parameter *p, const struct shovel_owner *owner,
                          struct buf *why)
{
    json_t *stored = json_pack("{s:O?, s:o}", "value", p->json, "owner", owner_json(owner));
    struct topo_parameter enabled = *p;
    struct buf text = {0};
    bool valid = parameter_put(&text, p->component, p->scope, p->name, stored, why); /* checks the sizes */

    if (valid) {
        buf_clear(&text);
        buf_put_u8(&text, ' ');
        (void)json_dump_callback(stored, admin_json_write, &text, JSON_COMPACT);
        enabled.value = buf_slice(&text);
        topo_cmd_parameter_put(out, &enabled);
    }
    json_decref(stored);
    buf_fini(&text);
    return valid;
}

void shovel_guard(struct buf *out, const struct topology *v, const struct topo_parameter *p)
{
    struct buf key = {0};

    parameter_key(&key, p->component, p->scope, p->name);
    topo_cmd_guard(out, v, TOPO_OF_PARAMETER, buf_slice(&key));
    buf_fini(&key);
}

char *shovel_stored_problem(struct slice component, const json_t *stored)
{
    const json_t *value = json_object_get(stored, "value");
    struct buf why = {0};

    if (!shovel_check_value(component, value, &why)) {
        buf_put_u8(&why, 0);
        return (char *)why.data;
    }
    if (shovel_uses_amqp_1_0(value))
        return mem_strdup("AMQP 1.0 is not supported, so no messages are moved");
    if (json_object_get(stored, "owner") == NULL)
        return mem_printf("it was stored before the upgrade that added shovels and federation; start it with "
                          "gomsgctl %s enable",
                          slice_eq(component, PARAMETER_SHOVEL) ? "shovel" : "federation");
    return NULL;
}

static bool report_no_effect(const struct topo_parameter *p, void *report)
{
    json_t *stored = shovel_stored(p);
    char *problem = shovel_stored_problem(p->component, stored);

    if (problem != NULL)
        no_effect_add(report, &(struct no_effect){.name = p->component,
                                                  .kind = "parameter",
                                                  .object = p->name,
                                                  .vhost = p->scope,
                                                  .reason = problem});
    mem_free(problem);
    json_decref(stored);
    return true;
}

struct policy_check {
    const struct topology *view;
    struct no_effect_report *report;
};

/* The policy keys have the names of the components that they refer to. */
static void check_reference(const struct policy_check *c, const struct topo_parameter *policy,
                            const char *key)
{
    struct slice name = shovel_text(json_object_get(policy->json, "definition"), key);

    if (name.data != NULL && !slice_eq(name, SLICE_LIT("all")) &&
        topo_parameter_find(c->view, slice_str(key), policy->scope, name) == NULL)
        no_effect_add(c->report, &(struct no_effect){.name = slice_str(key),
                                                     .kind = "policy",
                                                     .object = policy->name,
                                                     .vhost = policy->scope,
                                                     .reason = "the parameter that it names does not exist"});
}

static bool check_policy(const struct topo_parameter *policy, void *check)
{
    check_reference(check, policy, "federation-upstream");
    check_reference(check, policy, "federation-upstream-set");
    return true;
}

void shovels_find_no_effect(const struct topology *v, struct no_effect_report *r)
{
    topo_each_parameter(v, PARAMETER_SHOVEL, SLICE_NONE, report_no_effect, r);
    topo_each_parameter(v, PARAMETER_UPSTREAM, SLICE_NONE, report_no_effect, r);
    topo_each_parameter(v, PARAMETER_UPSTREAM_SET, SLICE_NONE, report_no_effect, r);
    topo_each_parameter(v, PARAMETER_POLICY, SLICE_NONE, check_policy, &(struct policy_check){v, r});
}
