/* Validates runtime parameters. This runs before the proposal, not in the state machine, so the rules may
 * change. Error texts match RabbitMQ's rabbit_parameter_validation. */
#include "base/regex.h"
#include "base/regex_cost.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/policy/policy.h"

enum { NAME_MAX_BYTES = 255, PATTERN_MAX_BYTES = 4096 };

struct member {
    const char *name; /* NULL ends a list */
    bool (*check)(const char *name, const json_t *value, struct buf *why);
    bool required;
};

static bool refuse(const char *name, const char *should, const json_t *value, struct buf *why)
{
    buf_printf(why, "%s should be %s was ", name, should);
    parameter_write_term(why, value);
    return false;
}

static bool is_number(const char *name, const json_t *value, struct buf *why)
{
    return json_is_number(value) || refuse(name, "a number, actually", value, why);
}

static bool is_integer(const char *name, const json_t *value, struct buf *why)
{
    return json_is_integer(value) || refuse(name, "a number, actually", value, why);
}

static bool is_pattern(const char *name, const json_t *value, struct buf *why)
{
    size_t before = why->len;
    struct pattern *p;

    if (!json_is_string(value))
        return refuse(name, "a binary but", value, why);
    if (json_string_length(value) > PATTERN_MAX_BYTES) {
        buf_printf(why, "%s must not exceed %d bytes", name, PATTERN_MAX_BYTES);
        return false;
    }
    buf_printf(why, "%s should be regular expression but is invalid: ", name);
    /* Only new policies are checked: a stored one must select the same queues in every release. */
    if (!pattern_check_cost(slice_str(json_string_value(value)), why))
        return false;
    p = pattern_new(slice_str(json_string_value(value)), why);
    if (p == NULL)
        return false;
    pattern_free(p);
    why->len = before;
    return true;
}

static bool is_apply_to(const char *name, const json_t *value, struct buf *why)
{
    if (!json_is_string(value))
        return refuse(name, "binary, actually", value, why);
    if (policy_targets(json_string_value(value)) != 0)
        return true;
    buf_printf(why,
               "apply-to '%.200s' unrecognised; should be one of: 'queues', 'classic_queues',  "
               "'quorum_queues', 'streams', 'exchanges', or 'all'",
               json_string_value(value));
    return false;
}

static bool is_definition(const char *name, const json_t *value, struct buf *why)
{
    (void)name;
    return policy_check_definition(value, false, why);
}

static bool is_operator_definition(const char *name, const json_t *value, struct buf *why)
{
    (void)name;
    return policy_check_definition(value, true, why);
}

static const struct member of_policy[] = {{"priority", is_number, true},
                                          {"pattern", is_pattern, true},
                                          {"apply-to", is_apply_to, true},
                                          {"definition", is_definition, true},
                                          {0}};
static const struct member of_operator_policy[] = {{"priority", is_number, true},
                                                   {"pattern", is_pattern, true},
                                                   {"apply-to", is_apply_to, true},
                                                   {"definition", is_operator_definition, true},
                                                   {0}};
static const struct member of_vhost_limits[] = {
    {"max-connections", is_integer, false}, {"max-queues", is_integer, false}, {0}};
static const struct member of_user_limits[] = {
    {"max-connections", is_integer, false}, {"max-channels", is_integer, false}, {0}};

static bool check_members(json_t *value, const struct member *members, struct slice name, struct buf *why)
{
    const char *key;
    json_t *item;

    if (!json_is_object(value)) {
        buf_put_slice(why, name);
        buf_put_str(why, " not a list ");
        parameter_write_term(why, value);
        return false;
    }
    json_object_foreach (value, key, item) {
        const struct member *m = members;

        while (m->name != NULL && strcmp(m->name, key) != 0)
            m++;
        if (m->name != NULL)
            continue;
        buf_printf(why, "Unrecognised terms [{<<\"%.200s\">>,", key);
        parameter_write_term(why, item);
        buf_put_str(why, "}] in ");
        buf_put_slice(why, name);
        return false;
    }
    for (const struct member *m = members; m->name != NULL; m++) {
        item = json_object_get(value, m->name);
        if (item == NULL && m->required) {
            buf_printf(why, "Key \"%s\" not found in ", m->name);
            buf_put_slice(why, name);
            return false;
        }
        if (item != NULL && !m->check(m->name, item, why))
            return false;
    }
    return true;
}

static void set_default(json_t *object, const char *member, json_t *fallback)
{
    const json_t *given = json_object_get(object, member);

    if (given == NULL || json_is_null(given))
        (void)json_object_set(object, member, fallback);
    json_decref(fallback);
}

/* RabbitMQ exports "undefined" for a vhost without a default. */
static bool is_metadata(const json_t *value, struct buf *why)
{
    static const char *const types[] = {"classic", "quorum", "stream", "undefined"};
    const json_t *type = json_object_get(value, "default_queue_type");

    if (!json_is_object(value))
        return refuse("metadata", "an object, actually", value, why);
    for (size_t i = 0; json_is_string(type) && i < ARRAY_LEN(types); i++)
        if (strcmp(json_string_value(type), types[i]) == 0)
            return true;
    return type == NULL || json_is_null(type) ||
           refuse("default_queue_type", "one of classic, quorum, stream, actually", type, why);
}

static bool is_named(struct slice name, struct slice only, struct buf *why)
{
    if (slice_eq(name, only))
        return true;
    buf_put_str(why, "the name should be ");
    buf_put_slice(why, only);
    return false;
}

static bool check(struct slice component, struct slice name, json_t *value, struct buf *why)
{
    if (name.len == 0 || component.len == 0 || MAX_OF(name.len, component.len) > NAME_MAX_BYTES) {
        buf_printf(why, "a name should have 1 to %d bytes", NAME_MAX_BYTES);
        return false;
    }
    if (policy_is_component(component)) {
        set_default(value, "priority", json_integer(0));
        set_default(value, "apply-to", json_string("all"));
        return check_members(value, slice_eq(component, PARAMETER_POLICY) ? of_policy : of_operator_policy,
                             name, why);
    }
    if (slice_eq(component, PARAMETER_VHOST_LIMITS))
        return is_named(name, PARAMETER_NAME_OF_LIMITS, why) &&
               check_members(value, of_vhost_limits, name, why);
    if (slice_eq(component, PARAMETER_USER_LIMITS))
        return is_named(name, PARAMETER_NAME_OF_LIMITS, why) &&
               check_members(value, of_user_limits, component, why);
    if (slice_eq(component, PARAMETER_VHOST_METADATA))
        return is_named(name, PARAMETER_NAME_OF_METADATA, why) && is_metadata(value, why);
    return true;
}

static int append(const char *text, size_t len, void *arg)
{
    struct buf *out = arg;

    buf_put(out, text, len);
    return out->len > PARAMETER_VALUE_MAX ? -1 : 0;
}

/* A value with NUL in a string cannot be parsed again, so readers would see null. */
static bool reads_back(struct slice text, struct buf *why)
{
    json_t *again = json_loadb((const char *)text.data, text.len, JSON_DECODE_ANY, NULL);

    if (again == NULL) {
        buf_put_str(why, "the value must not hold the character \\u0000");
        return false;
    }
    json_decref(again);
    return true;
}

bool parameter_put(struct buf *out, struct slice component, struct slice scope, struct slice name,
                   const json_t *value, struct buf *why)
{
    bool framed = !slice_eq(component, PARAMETER_USER_LIMITS);
    json_t *copy = value == NULL ? json_null() : json_deep_copy(value);
    struct buf text = {0}, reason = {0};
    bool good = check(component, name, copy, &reason);

    if (good && json_dump_callback(copy, append, &text, JSON_COMPACT | JSON_ENCODE_ANY) != 0) {
        buf_printf(&reason, "the value must not exceed %d bytes", PARAMETER_VALUE_MAX);
        good = false;
    }
    good = good && reads_back(buf_slice(&text), &reason);
    if (good) {
        topo_cmd_parameter_put(
            out, &(struct topo_parameter){
                     .component = component, .scope = scope, .name = name, .value = buf_slice(&text)});
    } else {
        buf_put_str(why, framed ? "Validation failed\n\n" : "");
        buf_put_slice(why, buf_slice(&reason));
        buf_put_str(why, framed ? "\n" : "");
    }
    json_decref(copy);
    buf_fini(&text);
    buf_fini(&reason);
    return good;
}

bool parameter_put_member(struct buf *out, const struct topology *v, struct slice component,
                          struct slice scope, const char *member, const json_t *value, struct buf *why)
{
    struct slice name =
        slice_eq(component, PARAMETER_VHOST_METADATA) ? PARAMETER_NAME_OF_METADATA : PARAMETER_NAME_OF_LIMITS;
    const struct topo_parameter *p = topo_parameter_find(v, component, scope, name);
    json_t *all = p != NULL && json_is_object(p->json) ? parameter_value(p) : json_object();
    struct buf key = {0};
    bool good = true;

    parameter_key(&key, component, scope, name);
    topo_cmd_guard(out, v, TOPO_OF_PARAMETER, buf_slice(&key));
    buf_fini(&key);
    if (value == NULL)
        (void)json_object_del(all, member);
    else if (json_object_set_new(all, member, json_deep_copy(value)) != 0)
        good = refuse("a name", "UTF-8; its value", value, why);
    good = good && parameter_put(out, component, scope, name, all, why);
    json_decref(all);
    return good;
}
