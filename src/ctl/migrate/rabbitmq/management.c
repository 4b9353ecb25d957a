#include "ctl/migrate/rabbitmq/management.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/regex.h"
#include "ctl/client/admin_client.h"
#include "ctl/client/http.h"
#include "ctl/migrate/rabbitmq/shovel.h"

enum { USUAL_PORT = 15672, TLS_PORT = 15671, REASON_MAX = 300 };

/* ---- the management API ---- */

static void say_status(const struct amqp_endpoint *door, int status, const json_t *answer)
{
    const char *reason = json_string_value(json_object_get(answer, "reason"));
    char *text = render_name(reason == NULL ? SLICE_LIT("no reason is given")
                                            : slice_of(reason, strnlen(reason, REASON_MAX)));

    fprintf(stderr, "gomsgctl: the management API at %s returned %d: %s%s\n", door->address, status, text,
            status == 401 ? "; specify an administrator with --peer-user" : "");
    mem_free(text);
}

/* *ret_answer is owned, and may be NULL. */
static int request(const struct amqp_endpoint *door, const char *body, json_t **ret_answer)
{
    struct wire w = {0};
    int port = door->options->tls ? TLS_PORT : USUAL_PORT;
    int status = http_call(&w, &(struct http_call){door->options, door->address, "/api/definitions", port,
                                                   door->user, door->password, body});

    *ret_answer = json_loadb((const char *)w.in.data, w.in.len, JSON_ALLOW_NUL, NULL);
    if (status == 0)
        fprintf(stderr, "gomsgctl: the management API at %s: %s; specify its address with --management\n",
                door->address, w.why);
    else if (status / 100 != 2)
        say_status(door, status, *ret_answer);
    wire_close(&w);
    return status / 100 == 2 ? EXIT_DONE : status == 0 || status == 503 ? EXIT_UNREACHABLE : EXIT_REFUSED;
}

/* ---- both sides ---- */

static json_t *get_here(const struct ctl_options *o, int *ret_code)
{
    json_t *answer =
        client_ask_json(o, 2, (char *[]){(char[]){"definitions"}, (char[]){"export"}}, false, ret_code);
    const char *inner = json_string_value(json_object_get(answer, "text"));
    json_t *definitions = inner == NULL ? NULL : json_loads(inner, JSON_ALLOW_NUL, NULL);

    json_decref(answer);
    return definitions;
}

json_t *management_get(const struct amqp_endpoint *door, int *ret_code)
{
    json_t *definitions = NULL;

    if (door->address == NULL)
        definitions = get_here(door->options, ret_code);
    else
        *ret_code = request(door, NULL, &definitions);
    if (*ret_code == EXIT_DONE && json_is_array(json_object_get(definitions, "queues")))
        return definitions;
    if (*ret_code == EXIT_DONE) {
        fprintf(stderr, "gomsgctl: %s returned missing or incomplete definitions\n",
                door->address == NULL ? "the node" : door->address);
        *ret_code = EXIT_UNREACHABLE;
    }
    json_decref(definitions);
    return NULL;
}

bool management_add(const struct amqp_endpoint *door, const json_t *definitions, int *ret_code)
{
    char *words[] = {(char[]){"definitions"}, (char[]){"import"}, json_dumps(definitions, JSON_COMPACT)};
    json_t *answer = NULL;

    CHECK(words[2] != NULL);
    if (door->address == NULL)
        mem_free(client_call(door->options, 3, words, false, ret_code));
    else
        *ret_code = request(door, words[2], &answer);
    json_decref(answer);
    free(words[2]);
    return *ret_code == EXIT_DONE;
}

/* ---- what is missing ---- */

static const struct kind {
    const char *list;
    const char *identity[7]; /* the members that tell one from another */
    bool of_users;
} kinds[] = {
    {"users", {"name"}, true},
    {"vhosts", {"name"}, false},
    {"permissions", {"user", "vhost"}, true},
    {"topic_permissions", {"user", "vhost", "exchange"}, true},
    {"global_parameters", {"name"}, false},
    {"parameters", {"vhost", "component", "name"}, false},
    {"policies", {"vhost", "name"}, false},
    {"exchanges", {"vhost", "name"}, false},
    {"queues", {"vhost", "name"}, false},
    {"bindings", {"vhost", "source", "destination", "destination_type", "routing_key", "arguments"}, false},
};

const char *management_name(const json_t *item, const char *member)
{
    const json_t *value = json_object_get(item, member);
    const char *text = json_string_value(value);

    return text != NULL && strlen(text) == json_string_length(value) && strlen(text) <= UINT8_MAX ? text : "";
}

/* False: `seen` has it already. */
static bool note(json_t *seen, const struct kind *k, const json_t *item)
{
    json_t *identity = json_array();
    char *text;
    bool fresh;

    for (size_t i = 0; k->identity[i] != NULL; i++)
        json_array_append(identity, json_object_get(item, k->identity[i]));
    text = json_dumps(identity, JSON_COMPACT | JSON_SORT_KEYS);
    fresh = text != NULL && json_object_get(seen, text) == NULL;
    if (fresh)
        json_object_set_new(seen, text, json_true());
    free(text);
    json_decref(identity);
    return fresh;
}

static bool begins(const json_t *item, const char *member, const char *prefix)
{
    return strncmp(management_name(item, member), prefix, strlen(prefix)) == 0;
}

/* What names the server, what a move has left there, and what would begin to carry messages by itself. */
static bool stays(const struct kind *k, const json_t *item, const char *user)
{
    const char *name = management_name(item, "name");

    if (strcmp(k->list, "global_parameters") == 0)
        return strcmp(name, "cluster_name") == 0 || strcmp(name, "internal_cluster_id") == 0;
    if (strcmp(k->list, "parameters") == 0)
        return begins(item, "component", "shovel") || begins(item, "component", "federation");
    if (k->of_users &&
        (begins(item, "name", IMPORT_ACCOUNT_PREFIX) || begins(item, "user", IMPORT_ACCOUNT_PREFIX)))
        return true;
    return !json_is_object(item) || strcmp(management_name(item, "user"), user) == 0 ||
           begins(item, "name", SHOVEL_PREFIX) || begins(item, "source", SHOVEL_PREFIX) ||
           (strcmp(k->list, "queues") == 0 && begins(item, "name", "amq.")) ||
           (strcmp(management_name(item, "destination_type"), "queue") == 0 &&
            begins(item, "destination", "amq."));
}

static void add_own_rights(json_t *list, json_t *seen, const struct kind *k, const json_t *from,
                           const char *user)
{
    const json_t *vhost;
    size_t i;

    json_array_foreach (json_object_get(from, "vhosts"), i, vhost) {
        json_t *all =
            json_pack("{s:s, s:s, s:s, s:s, s:s}", "user", user, "vhost", management_name(vhost, "name"),
                      "configure", ".*", "write", ".*", "read", ".*");

        if (all != NULL && note(seen, k, all))
            json_array_append(list, all);
        json_decref(all);
    }
}

/* GoMsg names every queue's type. RabbitMQ before 3.13 would hold that against clients that name none.
 * RabbitMQ 3.10 has no boolean for whether a stream is auto-delete. */
static json_t *portable(const json_t *item, const json_t *to)
{
    const char *version = management_name(to, "rabbit_version");
    json_t *copy = json_deep_copy(item), *arguments = json_object_get(copy, "arguments");

    if (strncmp(version, "3.", 2) == 0 && strtol(version + 2, NULL, 10) < 13 &&
        strcmp(management_name(arguments, "x-queue-type"), "classic") == 0)
        json_object_del(arguments, "x-queue-type");
    if (json_object_get(copy, "auto_delete") != NULL && !json_is_true(json_object_get(copy, "auto_delete")))
        json_object_set_new(copy, "auto_delete", json_false());
    return copy;
}

json_t *management_missing(const json_t *from, const json_t *to, const char *user, bool with_users)
{
    json_t *missing = json_object();

    for (const struct kind *k = kinds; k < kinds + ARRAY_LEN(kinds); k++) {
        json_t *seen = json_object(), *list = json_array(), *item;
        size_t i;

        json_array_foreach (json_object_get(to, k->list), i, item)
            (void)note(seen, k, item);
        json_array_foreach (json_object_get(from, k->list), i, item)
            if ((with_users || !k->of_users) && !stays(k, item, user) && note(seen, k, item))
                json_array_append_new(list, portable(item, to));
        if (strcmp(k->list, "permissions") == 0)
            add_own_rights(list, seen, k, from, user);
        if (json_array_size(list) != 0)
            json_object_set(missing, k->list, list);
        json_decref(list);
        json_decref(seen);
    }
    return missing;
}

/* ---- limits ---- */

struct management_policies {
    size_t count;
    struct rule {
        const json_t *item, *body; /* borrowed; of an operator policy the body is the item's value */
        struct pattern *pattern;   /* owned */
    } all[];
};

static void add_rule(struct management_policies *p, const json_t *item, const json_t *body)
{
    const char *text = json_string_value(json_object_get(body, "pattern"));
    struct pattern *pattern = text == NULL ? NULL : pattern_new(slice_str(text), NULL);

    if (pattern != NULL)
        p->all[p->count++] = (struct rule){item, body, pattern};
}

struct management_policies *management_policies_new(const json_t *definitions)
{
    const json_t *policies = json_object_get(definitions, "policies"), *item;
    const json_t *parameters = json_object_get(definitions, "parameters");
    size_t most = json_array_size(policies) + json_array_size(parameters), i;
    struct management_policies *p = mem_zalloc(sizeof(*p) + most * sizeof(p->all[0]));

    json_array_foreach (policies, i, item)
        add_rule(p, item, item);
    json_array_foreach (parameters, i, item)
        if (strcmp(management_name(item, "component"), "operator_policy") == 0)
            add_rule(p, item, json_object_get(item, "value"));
    return p;
}

void management_policies_free(struct management_policies *p)
{
    for (size_t i = 0; i < p->count; i++)
        pattern_free(p->all[i].pattern);
    mem_free(p);
}

static bool concerns(const struct rule *r, const json_t *queue)
{
    const char *to = management_name(r->body, "apply-to");
    bool quorum = begins(json_object_get(queue, "arguments"), "x-queue-type", "quorum");

    return (to[0] == '\0' || strcmp(to, "all") == 0 || strcmp(to, "queues") == 0 ||
            strcmp(to, quorum ? "quorum_queues" : "classic_queues") == 0) &&
           json_equal(json_object_get(r->item, "vhost"), json_object_get(queue, "vhost")) &&
           pattern_match(r->pattern, slice_str(management_name(queue, "name"))) == PATTERN_MATCHES;
}

/* The definition of the policy, or the operator policy, with the highest priority; NULL: none. */
static const json_t *in_force(const struct management_policies *p, const json_t *queue, bool of_operator)
{
    const struct rule *best = NULL;

    for (const struct rule *r = p->all; r < p->all + p->count; r++)
        if ((r->body != r->item) == of_operator &&
            (best == NULL || json_integer_value(json_object_get(r->body, "priority")) >
                                 json_integer_value(json_object_get(best->body, "priority"))) &&
            concerns(r, queue))
            best = r;
    return best == NULL ? NULL : json_object_get(best->body, "definition");
}

static void lower(int64_t *limit, const json_t *value)
{
    if (json_is_integer(value) && json_integer_value(value) >= 0 &&
        (*limit < 0 || json_integer_value(value) < *limit))
        *limit = json_integer_value(value);
}

struct management_limits management_limits_of(const struct management_policies *p, const json_t *queue)
{
    const json_t *tables[] = {json_object_get(queue, "arguments"), in_force(p, queue, false),
                              in_force(p, queue, true)};
    struct management_limits limits = {-1, -1};
    bool refuses = false, drops = false;

    for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
        const char *overflow = management_name(tables[i], i == 0 ? "x-overflow" : "overflow");

        lower(&limits.length, json_object_get(tables[i], i == 0 ? "x-max-length" : "max-length"));
        lower(&limits.bytes, json_object_get(tables[i], i == 0 ? "x-max-length-bytes" : "max-length-bytes"));
        if (overflow[0] != '\0')
            *(strcmp(overflow, "reject-publish") == 0 ? &refuses : &drops) = true;
    }
    if (refuses && !drops)
        limits.bytes = -1;
    return limits;
}
