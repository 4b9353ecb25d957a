#include "server/shovel/plan.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/regex.h"
#include "protocols/amqp/policy.h"
#include "server/link/link.h"
#include "server/shovel/settings.h"
#include "server/shovel/stored.h"

enum { LINKS_MAX = 100000 };

struct planner {
    struct server *server;
    const struct topology *view;
    struct map *plan;
    const char *hold_reason; /* static; NULL: none */
    struct slice vhost;
    json_t *by_policy; /* owned; the upstreams of this vhost's policies, by policy name */
};

/* The stored form with two more members: "name", and "problem" if there is one. */
static json_t *load(const struct planner *planner, const struct topo_parameter *p)
{
    json_t *loaded = shovel_stored_decrypted(planner->server->config, p);
    char *problem = shovel_stored_problem(p->component, loaded);

    json_object_set_new(loaded, "name", admin_json_slice(p->name));
    if (problem != NULL)
        json_object_set_new(loaded, "problem", admin_json_slice(slice_str(problem)));
    mem_free(problem);
    return loaded;
}

static uint64_t key_of(const struct shovel_spec *spec)
{
    const char *const names[] = {spec->vhost, spec->name, spec->upstream, spec->upstream_object};
    uint64_t hash = spec->kind;

    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        hash = siphash13(names[i], strlen(names[i]), hash, i);
    return hash >> 1;
}

/* Equal shovels of two clusters get different queues, but a promoted standby continues with the same one. */
static uint64_t subscription_of(const struct shovel_spec *spec, uint64_t key, uint64_t origin)
{
    struct slice exchange = shovel_text(spec->settings, "src-exchange");
    struct slice binding = shovel_text(spec->settings, "src-exchange-key");

    if (spec->kind != SHOVEL_DYNAMIC || exchange.len == 0)
        return 0;
    if (json_array_size(spec->former) != 0) {
        exchange = api_slice(json_array_get(json_array_get(spec->former, 0), 0));
        binding = api_slice(json_array_get(json_array_get(spec->former, 0), 1));
    }
    if (binding.len != 0)
        key = siphash13(binding.data, binding.len, key, 0);
    return siphash13(exchange.data, exchange.len, key, origin) | 1;
}

static void place(const struct planner *p, struct shovel_spec *spec, uint64_t key)
{
    const struct topo_partition *partition;

    if (spec->kind != SHOVEL_QUEUE_LINK)
        spec->partition = (uint32_t)(key % MAX_OF(p->view->formed_partitions, 1u));
    partition = topo_partition_at(p->view, spec->partition);
    if (!server_is_clustered(p->server))
        spec->node = topology_node_id(p->server->topology);
    else if (partition != NULL)
        spec->node = partition->leader;
}

static void add(struct planner *p, struct shovel_spec spec, struct slice name, const json_t *loaded)
{
    struct slice problem = shovel_text(loaded, "problem"), object;
    bool is_link = spec.kind != SHOVEL_DYNAMIC;
    struct shovel_spec *entry;
    uint64_t key;

    if (memchr(name.data, 0, name.len) != NULL || memchr(p->vhost.data, 0, p->vhost.len) != NULL)
        return;
    if (problem.data == NULL && p->hold_reason != NULL)
        problem = slice_str(p->hold_reason);
    spec.settings = json_incref(json_object_get(loaded, "value"));
    spec.owner = shovel_stored_owner(loaded);
    spec.former = json_deep_copy(json_object_get(loaded, "former"));
    object = shovel_text(spec.settings, spec.kind == SHOVEL_QUEUE_LINK ? "queue" : "exchange");
    spec.vhost = mem_strdup_slice(p->vhost);
    spec.name = mem_strdup_slice(name);
    spec.upstream = mem_strdup_slice(is_link ? shovel_text(loaded, "name") : SLICE_LIT(""));
    spec.upstream_object = mem_strdup_slice(!is_link ? SLICE_LIT("") : object.len != 0 ? object : name);
    spec.problem = problem.data == NULL ? NULL : mem_strdup_slice(problem);
    key = key_of(&spec);
    snprintf(spec.id, sizeof(spec.id), "%016llx", (unsigned long long)key);
    spec.subscription = subscription_of(&spec, key, (uint64_t)shovel_number(loaded, "origin", 0));
    place(p, &spec, key);
    entry = map_insert(p->plan, key, sizeof(*entry));
    shovel_spec_fini(entry); /* a set may name an upstream twice */
    spec.slot = entry->slot;
    *entry = spec;
}

static bool add_shovel(const struct topo_parameter *parameter, void *arg)
{
    struct planner *p = arg;
    json_t *loaded = load(p, parameter);

    p->vhost = parameter->scope;
    add(p, (struct shovel_spec){.kind = SHOVEL_DYNAMIC}, parameter->name, loaded);
    json_decref(loaded);
    return true;
}

/* ---- the upstreams of a policy ---- */

struct selection {
    const struct planner *planner;
    struct pattern *pattern; /* NULL: all */
    json_t *upstreams;
};

static bool select_matching(const struct topo_parameter *upstream, void *arg)
{
    struct selection *s = arg;

    if (s->pattern == NULL || pattern_match(s->pattern, upstream->name) == PATTERN_MATCHES)
        json_array_append_new(s->upstreams, load(s->planner, upstream));
    return true;
}

static json_t *load_named(const struct planner *p, struct slice component, struct slice name)
{
    const struct topo_parameter *found = topo_parameter_find(p->view, component, p->vhost, name);

    return found == NULL ? NULL : load(p, found);
}

/* The keys of a set's member override those of its upstream. */
static void select_set(const struct planner *p, struct slice name, json_t *upstreams)
{
    json_t *set = load_named(p, PARAMETER_UPSTREAM_SET, name), *member;
    size_t i;

    json_array_foreach (json_object_get(set, "value"), i, member) {
        json_t *upstream = load_named(p, PARAMETER_UPSTREAM, shovel_text(member, "upstream"));

        if (upstream == NULL)
            continue;
        json_object_update(json_object_get(upstream, "value"), member);
        if (json_object_get(set, "problem") != NULL)
            json_object_set(upstream, "problem", json_object_get(set, "problem"));
        json_array_append_new(upstreams, upstream);
    }
    json_decref(set);
}

static json_t *select_upstreams(const struct planner *p, const json_t *definition)
{
    struct slice one = shovel_text(definition, "federation-upstream");
    struct slice set = shovel_text(definition, "federation-upstream-set");
    struct slice pattern = shovel_text(definition, "federation-upstream-pattern");
    struct selection s = {.planner = p, .upstreams = json_array()};

    if (one.data != NULL) {
        json_array_append_new(s.upstreams, load_named(p, PARAMETER_UPSTREAM, one));
    } else if (slice_eq(set, SLICE_LIT("all"))) {
        topo_each_parameter(p->view, PARAMETER_UPSTREAM, p->vhost, select_matching, &s);
    } else if (set.data != NULL) {
        select_set(p, set, s.upstreams);
    } else if (pattern.data != NULL) {
        s.pattern = pattern_new(pattern, NULL);
        if (s.pattern != NULL)
            topo_each_parameter(p->view, PARAMETER_UPSTREAM, p->vhost, select_matching, &s);
        pattern_free(s.pattern);
    }
    return s.upstreams;
}

/* ---- federated objects ---- */

static void add_links(struct planner *p, struct shovel_spec spec, struct slice name,
                      const struct topo_parameter *policy)
{
    json_t *upstreams;

    if (policy == NULL)
        return;
    upstreams = json_object_getn(p->by_policy, (const char *)policy->name.data, policy->name.len);
    if (upstreams == NULL) {
        upstreams = select_upstreams(p, json_object_get(policy->json, "definition"));
        json_object_setn_new_nocheck(p->by_policy, (const char *)policy->name.data, policy->name.len,
                                     upstreams);
    }
    for (size_t i = 0; i < json_array_size(upstreams) && p->plan->count < LINKS_MAX; i++)
        add(p, spec, name, json_array_get(upstreams, i));
}

static bool add_exchange(const struct topo_exchange *x, void *arg)
{
    struct planner *p = arg;

    if (x->name.len != 0 && !x->internal)
        add_links(p, (struct shovel_spec){.kind = SHOVEL_EXCHANGE_LINK, .object_id = x->id}, x->name,
                  amqp_exchange_policies(p->view, x).policy);
    return p->plan->count < LINKS_MAX;
}

static bool add_queue(const struct topo_queue *q, void *arg)
{
    struct planner *p = arg;
    struct amqp_value purpose;

    if (!q->stream && !q->exclusive && !amqp_table_find(q->args, "x-internal-purpose", &purpose))
        add_links(
            p, (struct shovel_spec){.kind = SHOVEL_QUEUE_LINK, .object_id = q->id, .partition = q->partition},
            q->name, amqp_queue_policies(p->view, q).policy);
    return p->plan->count < LINKS_MAX;
}

/* Upstreams are visited in the order of their vhosts. */
static bool add_vhost_of(const struct topo_parameter *upstream, void *arg)
{
    struct planner *p = arg;

    if (slice_eq(upstream->scope, p->vhost))
        return true;
    p->vhost = upstream->scope;
    p->by_policy = json_object();
    topo_each_exchange(p->view, p->vhost, add_exchange, p);
    topo_each_queue(p->view, p->vhost, add_queue, p);
    json_decref(p->by_policy);
    return true;
}

bool shovel_plan(struct server *s, struct map *ret)
{
    struct planner p = {.server = s, .view = topology_pin(s->topology), .plan = ret};

    p.hold_reason = links_hold_reason(s, p.view);
    topo_each_parameter(p.view, PARAMETER_UPSTREAM, SLICE_NONE, add_vhost_of, &p);
    topo_each_parameter(p.view, PARAMETER_SHOVEL, SLICE_NONE, add_shovel, &p);
    topology_unpin(s->topology);
    return p.hold_reason == NULL;
}

bool shovel_plan_is_complete(const struct map *plan)
{
    return plan->count < LINKS_MAX;
}

void shovel_spec_fini(struct shovel_spec *spec)
{
    mem_free(spec->vhost);
    mem_free(spec->name);
    mem_free(spec->upstream);
    mem_free(spec->upstream_object);
    mem_free(spec->problem);
    json_decref(spec->settings);
    json_decref(spec->owner);
    json_decref(spec->former);
}

void shovel_plan_fini(struct map *plan)
{
    for (struct shovel_spec *spec = map_next(plan, NULL); spec != NULL; spec = map_next(plan, spec))
        shovel_spec_fini(spec);
    map_fini(plan);
}

struct slice shovel_default_vhost(const struct shovel_spec *spec)
{
    return slice_str(spec->kind == SHOVEL_DYNAMIC ? "/" : spec->vhost);
}
