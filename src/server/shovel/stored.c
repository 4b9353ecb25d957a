#include "server/shovel/stored.h"

#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "server/shovel/encryption.h"
#include "server/shovel/redact.h"
#include "server/shovel/settings.h"

enum { FORMER_BINDINGS_MAX = 16 };

bool shovel_is_component(struct slice component)
{
    return slice_eq(component, PARAMETER_SHOVEL) || slice_eq(component, PARAMETER_UPSTREAM) ||
           slice_eq(component, PARAMETER_UPSTREAM_SET);
}

json_t *shovel_stored(const struct topo_parameter *p)
{
    json_t *value = parameter_value(p);

    return slice_begins_with(p->value, OWNED_PARAMETER_PREFIX) && json_is_object(value)
               ? value
               : json_pack("{s:o}", "value", value);
}

json_t *shovel_stored_decrypted(const struct config *cfg, const struct topo_parameter *p)
{
    json_t *stored = shovel_stored(p);

    if (shovel_is_component(p->component))
        shovel_decrypt(cfg, p, json_object_get(stored, "value"));
    return stored;
}

json_t *shovel_parameter_value(const struct config *cfg, const struct topo_parameter *p)
{
    json_t *stored = shovel_stored_decrypted(cfg, p), *value = json_incref(json_object_get(stored, "value"));

    json_decref(stored);
    return value;
}

void shovel_stored_text(struct buf *out, const json_t *stored)
{
    bool is_owned = json_object_get(stored, "owner") != NULL;

    if (is_owned)
        buf_put_u8(out, ' ');
    (void)json_dump_callback(is_owned ? stored : json_object_get(stored, "value"), admin_json_write, out,
                             JSON_COMPACT | JSON_ENCODE_ANY);
}

void shovel_stored_put(struct buf *out, const struct topo_parameter *p, const json_t *stored)
{
    struct topo_parameter changed = *p;
    struct buf text = {0};

    shovel_stored_text(&text, stored);
    changed.value = buf_slice(&text);
    topo_cmd_parameter_put(out, &changed);
    buf_fini(&text);
}

bool shovel_stored_put_checked(struct buf *out, const struct topo_parameter *p, const json_t *stored,
                               struct buf *why)
{
    struct buf unused = {0};
    bool valid;

    if (json_object_get(stored, "owner") == NULL)
        return parameter_put(out, p->component, p->scope, p->name, json_object_get(stored, "value"), why);
    valid = parameter_put(&unused, p->component, p->scope, p->name, stored, why);
    if (valid)
        shovel_stored_put(out, p, stored);
    buf_fini(&unused);
    return valid;
}

bool shovel_stored_has_flag(const json_t *stored, int flag)
{
    return (shovel_number(stored, "flags", 0) & flag) != 0;
}

/* A principal may contain NUL, which a parameter's strings may not. */
static json_t *bytes_json(struct slice bytes)
{
    json_t *array = json_array();

    for (size_t i = 0; i < bytes.len; i++)
        json_array_append_new(array, json_integer(bytes.data[i]));
    return array;
}

static json_t *owner_json(const struct shovel_owner *owner)
{
    return json_pack("{s:b, s:I, s:o, s:o}", "administrator", owner->administrator, "expires_ms",
                     (json_int_t)owner->expires_ms, "host",
                     bytes_json(slice_of(owner->host, sizeof(owner->host))), "principal",
                     bytes_json(owner->principal));
}

json_t *shovel_stored_owner(const json_t *stored)
{
    json_t *owner = json_copy(json_object_get(stored, "owner"));

    json_object_set_new(owner, "deleted",
                        json_boolean(shovel_stored_has_flag(stored, PARAMETER_OWNER_DELETED)));
    return owner;
}

struct shovel_owner shovel_owner_read(const json_t *owner, struct buf *space)
{
    const json_t *host = json_object_get(owner, "host"), *principal = json_object_get(owner, "principal");
    struct shovel_owner o = {.expires_ms = shovel_number(owner, "expires_ms", 0),
                             .administrator = shovel_flag(owner, "administrator"),
                             .deleted = shovel_flag(owner, "deleted")};

    for (size_t i = 0; i < sizeof(o.host); i++)
        o.host[i] = (uint8_t)json_integer_value(json_array_get(host, i));
    for (size_t i = 0; i < json_array_size(principal); i++)
        buf_put_u8(space, (uint8_t)json_integer_value(json_array_get(principal, i)));
    o.principal = space->len == 0 ? SLICE_LIT("") : buf_slice(space);
    return o;
}

json_t *shovel_binding_of(const json_t *settings)
{
    struct slice exchange = shovel_text(settings, "src-exchange");
    struct slice key = shovel_text(settings, "src-exchange-key");

    if (exchange.len == 0)
        return NULL;
    return json_pack("[o, o]", admin_json_slice(exchange),
                     admin_json_slice(key.len == 0 ? SLICE_LIT("") : key));
}

/* The member "former" after a change from the stored form `old` to `value` (owned), or NULL. */
static json_t *former_bindings(const json_t *old, const json_t *value)
{
    json_t *former = json_deep_copy(json_object_get(old, "former"));
    json_t *was = shovel_binding_of(json_object_get(old, "value")), *now = shovel_binding_of(value);

    if (was != NULL && !json_equal(was, now) && json_object_get(old, "owner") != NULL) {
        if (former == NULL)
            former = json_array();
        json_array_append(former, was);
        if (json_array_size(former) > FORMER_BINDINGS_MAX)
            json_array_remove(former, 1);
    }
    json_decref(was);
    json_decref(now);
    return former;
}

bool shovel_parameter_put(struct buf *out, const struct config *cfg, const struct topology *v,
                          const struct topo_parameter *p, const struct shovel_owner *owner, struct buf *why)
{
    const struct topo_parameter *existing = topo_parameter_find(v, p->component, p->scope, p->name);
    json_t *old = existing == NULL ? NULL : shovel_stored(existing);
    json_int_t origin = shovel_number(old, "origin", be32_get(v->cluster_id));
    json_t *stored =
        json_pack("{s:i, s:o?, s:o, s:I, s:o*}", "flags", 0, "value", json_deep_copy(p->json), "owner",
                  owner_json(owner), "origin", origin, "former", former_bindings(old, p->json));
    struct buf unused = {0};
    bool valid = shovel_stored_put_checked(&unused, p, stored, why); /* encryption would hide a NUL */

    if (valid && shovel_encryption_is_on(cfg))
        shovel_encrypt(cfg, p, json_object_get(stored, "value"));
    valid = valid && shovel_stored_put_checked(out, p, stored, why);
    json_decref(stored);
    json_decref(old);
    buf_fini(&unused);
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
    bool restored = shovel_stored_has_flag(stored, PARAMETER_RESTORED);
    struct buf why = {0};

    if (shovel_is_encrypted(value))
        return mem_strdup(SHOVEL_NEEDS_KEY);
    if (shovel_lacks_password(value))
        return mem_strdup(SHOVEL_NEEDS_PASSWORD);
    if (!shovel_check_value(component, value, &why)) {
        buf_put_u8(&why, 0);
        return (char *)why.data;
    }
    if (shovel_uses_amqp_1_0(value))
        return mem_strdup("AMQP 1.0 is not supported, so no messages are moved");
    if (restored || json_object_get(stored, "owner") == NULL)
        return mem_printf("it was %s; start it with gomsgctl %s enable",
                          restored ? "restored from a backup"
                                   : "stored before the upgrade that added shovels and federation",
                          slice_eq(component, PARAMETER_SHOVEL) ? "shovel" : "federation");
    return NULL;
}

struct effect_check {
    const struct config *config;
    const struct topology *view;
    struct no_effect_report *report;
};

static bool report_no_effect(const struct topo_parameter *p, void *arg)
{
    const struct effect_check *c = arg;
    json_t *stored = shovel_stored_decrypted(c->config, p);
    char *problem = shovel_stored_problem(p->component, stored);

    if (problem != NULL)
        no_effect_add(c->report, &(struct no_effect){.name = p->component,
                                                     .kind = "parameter",
                                                     .object = p->name,
                                                     .vhost = p->scope,
                                                     .reason = problem});
    mem_free(problem);
    json_decref(stored);
    return true;
}

/* The policy keys have the names of the components that they refer to. */
static void check_reference(const struct effect_check *c, const struct topo_parameter *policy,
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

void shovels_find_no_effect(const struct config *cfg, const struct topology *v, struct no_effect_report *r)
{
    struct effect_check c = {cfg, v, r};

    topo_each_parameter(v, PARAMETER_SHOVEL, SLICE_NONE, report_no_effect, &c);
    topo_each_parameter(v, PARAMETER_UPSTREAM, SLICE_NONE, report_no_effect, &c);
    topo_each_parameter(v, PARAMETER_UPSTREAM_SET, SLICE_NONE, report_no_effect, &c);
    topo_each_parameter(v, PARAMETER_POLICY, SLICE_NONE, check_policy, &c);
}
