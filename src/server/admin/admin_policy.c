/* GOMSG policy, operator-policy, limit, and a vhost's default queue type. On the admin thread. */
#include <stdlib.h>

#include "base/err.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/amqp/policy.h"
#include "server/admin/admin.h"

/* Strips the heading and blank lines from a RabbitMQ-style validation error. */
static void trim_error(struct buf *why)
{
    const uint8_t *line;

    while (why->len != 0 && why->data[why->len - 1] == '\n')
        why->len--;
    line = why->len == 0 ? NULL : memchr(why->data, '\n', why->len);
    if (line == NULL ||
        !slice_eq(slice_of(why->data, (size_t)(line - why->data)), SLICE_LIT("Validation failed")))
        return;
    why->len -= (size_t)(line + 2 - why->data);
    memmove(why->data, line + 2, why->len);
}

/* `built`: the command was built successfully. */
static int propose(struct server *s, struct topology_proposal *p, bool built)
{
    int err = built ? topology_propose_wait(s->topology, p) : ERR_INVALID;

    buf_fini(&p->command);
    return err;
}

/* If the command was not `built`, `why` already has the reason. `missing` is the text for ERR_NOT_FOUND. */
static json_t *answer_change(int err, bool built, const char *missing, struct buf *why)
{
    if (err == 0)
        return json_pack("{s:b}", "ok", 1);
    if (built)
        buf_put_str(why, err == ERR_NOT_FOUND ? missing : topology_answer_text(err));
    else
        trim_error(why);
    return NULL;
}

/* An argument that is not valid JSON becomes a string, which is rejected where a number is required. */
static json_t *value_of(struct slice word)
{
    json_t *value = json_loadb((const char *)word.data, word.len, JSON_DECODE_ANY, NULL);

    return value != NULL ? value : admin_json_slice(word);
}

static json_t *as_text(const json_t *value)
{
    char *text = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);
    json_t *string = json_string(text == NULL ? "" : text);

    free(text);
    return string;
}

/* ---- policies ---- */

static bool add_policy_row(const struct topo_parameter *p, void *rows)
{
    json_t *value = parameter_value(p);

    (void)json_array_append_new(
        rows, json_pack("{s:o, s:o, s:O?, s:O?, s:O?, s:o}", "vhost", admin_json_slice(p->scope), "name",
                        admin_json_slice(p->name), "pattern", json_object_get(value, "pattern"), "apply_to",
                        json_object_get(value, "apply-to"), "priority", json_object_get(value, "priority"),
                        "definition", as_text(json_object_get(value, "definition"))));
    json_decref(value);
    return true;
}

static json_t *list(struct server *s, struct slice component, unsigned argc, const struct slice *argv,
                    struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    json_t *rows = NULL;

    if (argc == 0 || topo_vhost_find(v, argv[0]) != NULL) {
        rows = json_array();
        topo_each_parameter(v, component, argc == 0 ? SLICE_NONE : argv[0], add_policy_row, rows);
    } else {
        buf_put_str(why, "no such virtual host");
    }
    topology_unpin(s->topology);
    return rows;
}

/* VHOST NAME PATTERN DEFINITION [PRIORITY [APPLY-TO]] */
static json_t *set(struct server *s, struct slice component, unsigned argc, const struct slice *argv,
                   struct buf *why)
{
    json_t *definition = value_of(argv[3]), *policy;
    struct topology_proposal p = {0};
    bool built;

    if (!json_is_object(definition)) {
        buf_put_str(why, "the definition must be a JSON object, such as '{\"max-length\": 1000}'");
        json_decref(definition);
        return NULL;
    }
    policy = json_pack("{s:o, s:o, s:o?, s:o?}", "pattern", admin_json_slice(argv[2]), "definition",
                       definition, "priority", argc > 4 ? value_of(argv[4]) : NULL, "apply-to",
                       argc > 5 ? admin_json_slice(argv[5]) : NULL);
    built = parameter_put(&p.command, component, argv[0], argv[1], policy, why);
    json_decref(policy);
    return answer_change(propose(s, &p, built), built, "no such virtual host", why);
}

static json_t *clear(struct server *s, struct slice component, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};

    topo_cmd_parameter_delete(&p.command, component, argv[0], argv[1]);
    return answer_change(propose(s, &p, true), true, "no such policy in that virtual host", why);
}

json_t *admin_policy_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return list(s, PARAMETER_POLICY, argc, argv, why);
}

json_t *admin_policy_set(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return set(s, PARAMETER_POLICY, argc, argv, why);
}

json_t *admin_policy_clear(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return clear(s, PARAMETER_POLICY, argv, why);
}

json_t *admin_operator_policy_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return list(s, PARAMETER_OPERATOR_POLICY, argc, argv, why);
}

json_t *admin_operator_policy_set(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return set(s, PARAMETER_OPERATOR_POLICY, argc, argv, why);
}

json_t *admin_operator_policy_clear(struct server *s, unsigned argc, const struct slice *argv,
                                    struct buf *why)
{
    (void)argc;
    return clear(s, PARAMETER_OPERATOR_POLICY, argv, why);
}

static json_t *explanation_json(struct policies p)
{
    json_t *definition = policies_definition(&p);
    json_t *answer =
        json_pack("{s:o, s:o, s:o}", "policy",
                  admin_json_slice(p.policy == NULL ? SLICE_LIT("") : p.policy->name), "operator_policy",
                  admin_json_slice(p.operator_policy == NULL ? SLICE_LIT("") : p.operator_policy->name),
                  "definition", as_text(definition));

    json_decref(definition);
    return answer;
}

/* VHOST queue|exchange NAME */
json_t *admin_policy_explain(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_queue *q = topo_queue_find(v, argv[0], argv[2]);
    const struct topo_exchange *x = topo_exchange_find(v, argv[0], argv[2]);
    json_t *answer = NULL;

    (void)argc;
    if (slice_ieq(argv[1], "queue") && q != NULL)
        answer = explanation_json(amqp_queue_policies(v, q));
    else if (slice_ieq(argv[1], "exchange") && x != NULL)
        answer = explanation_json(amqp_exchange_policies(v, x));
    else if (slice_ieq(argv[1], "queue") || slice_ieq(argv[1], "exchange"))
        buf_put_str(why, "there is none of that name in that virtual host");
    else
        buf_put_str(why, "policies are for a queue or an exchange");
    topology_unpin(s->topology);
    return answer;
}

/* ---- limits ---- */

static bool add_limit_rows(const struct topo_parameter *p, void *rows)
{
    json_t *limits = parameter_value(p), *value;
    const char *limit;

    json_object_foreach (limits, limit, value) {
        (void)json_array_append_new(
            rows, json_pack("{s:s, s:o, s:s, s:O}", "of",
                            slice_eq(p->component, PARAMETER_USER_LIMITS) ? "user" : "vhost", "name",
                            admin_json_slice(p->scope), "limit", limit, "value", value));
    }
    json_decref(limits);
    return true;
}

json_t *admin_limit_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    json_t *rows = json_array();

    (void)argc;
    (void)argv;
    (void)why;
    topo_each_parameter(v, PARAMETER_VHOST_LIMITS, SLICE_NONE, add_limit_rows, rows);
    topo_each_parameter(v, PARAMETER_USER_LIMITS, SLICE_NONE, add_limit_rows, rows);
    topology_unpin(s->topology);
    return rows;
}

/* Takes ownership of `value`. */
static json_t *put_member(struct server *s, struct slice component, struct slice scope, const char *member,
                          json_t *value, struct buf *why)
{
    const char *missing =
        slice_eq(component, PARAMETER_USER_LIMITS) ? "no such user" : "no such virtual host";
    int err = ERR_MISMATCH;
    bool built = false;

    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        const struct topology *v = topology_pin(s->topology);
        struct topology_proposal p = {0};

        built = parameter_put_member(&p.command, v, component, scope, member, value, why);
        topology_unpin(s->topology);
        err = propose(s, &p, built);
    }
    json_decref(value);
    return answer_change(err, built, missing, why);
}

/* vhost|user NAME LIMIT [VALUE] */
json_t *admin_limit_change(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    bool of_user = slice_ieq(argv[0], "user");
    const char *other = of_user ? "max-channels" : "max-queues";
    const char *limit = slice_ieq(argv[2], other) ? other : "max-connections";

    if ((!of_user && !slice_ieq(argv[0], "vhost")) || !slice_ieq(argv[2], limit)) {
        buf_put_str(why,
                    "a vhost has max-connections and max-queues, a user max-connections and max-channels");
        return NULL;
    }
    return put_member(s, of_user ? PARAMETER_USER_LIMITS : PARAMETER_VHOST_LIMITS, argv[1], limit,
                      argc > 3 ? value_of(argv[3]) : NULL, why);
}

json_t *admin_vhost_queue_type(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return put_member(s, PARAMETER_VHOST_METADATA, argv[0], "default_queue_type", admin_json_slice(argv[1]),
                      why);
}
