/* Chooses at most one step for each partition that a node leads, from the topology alone. */
#include <stdlib.h>

#include "base/vec.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "server/topic_move/private.h"

/* For each leader. Partitions are never removed, so more would leave more free ones behind. */
enum { TRANSITS_MAX = 4 };

struct source {
    struct buf requests; /* struct topic_move_entry: those that want the same replicas as the first */
    struct buf contents; /* the same: its first movable topic partitions, if they all are to leave */
    uint32_t topic_partitions;
    uint32_t transit;  /* topo_transit_source */
    uint32_t reserved; /* its empty transit partition; 0: none */
};

struct planner {
    const struct topology *v;
    uint32_t node;
    struct source *sources; /* owned; by partition */
    unsigned transits;
    bool added_pool;
    struct move_plan plan;
};

int compare_move_entries(const void *a, const void *b)
{
    const struct topic_move_entry *x = a, *y = b;

    if (x->topic_id != y->topic_id)
        return x->topic_id < y->topic_id ? -1 : 1;
    return (x->index > y->index) - (x->index < y->index);
}

static uint32_t count_of(const struct buf *entries)
{
    return (uint32_t)(entries->len / sizeof(struct topic_move_entry));
}

static struct topic_move_entry *entries_of(const struct buf *entries)
{
    return (struct topic_move_entry *)(void *)entries->data;
}

/* `entries` may be NULL. */
static void add_step(struct planner *p, enum topic_move_op op, uint32_t source, uint32_t target,
                     const struct buf *entries)
{
    struct topic_move_step step = {.op = op, .source = source, .target = target};

    CHECK(source < p->v->total_partitions && target < p->v->total_partitions);
    CHECK((entries == NULL) == (op == MOVE_RESERVE || op == MOVE_RELEASE));
    if (entries != NULL) {
        void *copy = memcpy(mem_alloc(entries->len), entries->data, entries->len);

        step.count = count_of(entries);
        CHECK(step.count > 0 && step.count <= TOPIC_MOVE_ENTRIES_MAX);
        qsort(copy, step.count, sizeof(step.entries[0]), compare_move_entries);
        step.entries = copy;
    }
    VEC_RESERVE(p->plan.steps, p->plan.count, p->plan.cap, 16);
    p->plan.steps[p->plan.count++] = step;
}

void move_plan_fini(struct move_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++)
        mem_free((void *)plan->steps[i].entries);
    mem_free(plan->steps);
}

/* ---- what each partition holds ---- */

static bool leads(const struct planner *p, uint32_t partition)
{
    return topo_partition_at(p->v, partition)->leader == p->node;
}

static void collect_request(const struct topic_move_entry *e, void *planner)
{
    struct planner *p = planner;
    const struct topo_topic *t = topo_topic_by_number(p->v, e->topic_id);
    struct buf *requests;

    if (t == NULL || !leads(p, topo_topic_home(t, e->index)))
        return;
    requests = &p->sources[topo_topic_home(t, e->index)].requests;
    if (requests->len == 0 || (count_of(requests) < TOPIC_MOVE_ENTRIES_MAX &&
                               topo_set_same_order(&entries_of(requests)->replicas, &e->replicas)))
        buf_put(requests, e, sizeof(*e));
}

static bool collect_topic(const struct topo_topic *t, void *planner)
{
    struct planner *p = planner;

    if (!topo_topic_is_movable(p->v, t))
        return true;
    for (uint32_t i = 0; i < t->partitions; i++) {
        struct source *s = &p->sources[topo_topic_home(t, i)];
        struct topic_move_entry e = {.topic_id = t->id, .index = i};

        if (s->topic_partitions++ < TOPIC_MOVE_ENTRIES_MAX &&
            (s->transit == TRANSIT_LOADED || s->transit == TRANSIT_EVACUATING))
            buf_put(&s->contents, &e, sizeof(e));
    }
    return true;
}

static bool stays(const struct topo_node *n)
{
    return n != NULL && !topo_node_leaves(n);
}

static bool may_lead(const struct topo_node *n)
{
    return topo_node_unfitness(n) == 0;
}

static bool all_nodes(const struct topology *v, struct topo_replica_set set,
                      bool (*holds)(const struct topo_node *n))
{
    for (unsigned i = 0; i < set.count; i++)
        if (!holds(topo_node_find(v, set.nodes[i])))
            return false;
    return true;
}

/* ---- transit partitions ---- */

/* Whether the controller keeps the reserved partition on the source's nodes, with the same leader. */
static bool will_match(const struct topology *v, const struct topo_partition *source, uint32_t reserved)
{
    struct topo_reassignment pinned;

    if (!topo_reassignment_get(v, reserved, 0, &pinned))
        return false;
    for (unsigned i = 0; i < source->replica_count; i++)
        if (!topo_set_has(&pinned.replicas, source->members[i]))
            return false;
    return pinned.replicas.count == source->replica_count && pinned.replicas.nodes[0] == source->leader;
}

static void review_transit(struct planner *p, uint32_t index)
{
    const struct topo_partition *source = topo_partition_at(p->v, p->sources[index].transit);
    struct source *s;

    if (p->sources[index].transit == TRANSIT_LOADED) {
        /* One that waits for a node must not hold up the others. */
        p->transits += leads(p, index) && all_nodes(p->v, topo_pool_replicas(p->v, index), may_lead);
        return;
    }
    if (source == NULL || source->leader != p->node)
        return;
    s = &p->sources[source->index];
    if (s->requests.len == 0 || s->reserved != 0 || !will_match(p->v, source, index)) {
        add_step(p, MOVE_RELEASE, 0, index, NULL);
        return;
    }
    s->reserved = index;
    p->transits++;
}

/* The pooled partition with these replicas that is not in transit; NULL: none. */
static const struct topo_partition *find_pool(const struct planner *p,
                                              const struct topo_replica_set *replicas)
{
    for (uint32_t i = p->v->formed_partitions; i < p->v->total_partitions; i++) {
        struct topo_replica_set pinned = topo_pool_replicas(p->v, i);

        if (p->sources[i].transit == TRANSIT_NONE && topo_set_same_order(&pinned, replicas))
            return topo_partition_at(p->v, i);
    }
    return NULL;
}

static void plan_arrival(struct planner *p, const struct topo_partition *transit)
{
    struct topo_reassignment wanted = {.replicas = topo_pool_replicas(p->v, transit->index)};
    const struct buf *contents = &p->sources[transit->index].contents;
    const struct topo_partition *pool;

    if (wanted.replicas.count == 0 || contents->len == 0) { /* one of its nodes was removed */
        add_step(p, MOVE_RELEASE, 0, transit->index, NULL);
        return;
    }
    if (!topo_reassignment_is_met(&wanted, transit))
        return;
    pool = find_pool(p, &wanted.replicas);
    if (pool != NULL && topo_may_switch(transit, pool)) {
        add_step(p, MOVE_SWITCH, transit->index, pool->index, contents);
    } else if (pool == NULL && !p->added_pool && wanted.replicas.nodes[0] == p->node) {
        add_step(p, MOVE_RELEASE, 0, transit->index, NULL);
        p->added_pool = true; /* the next round finds it */
    }
}

/* The controller may have changed the replicas since the request, and the topics keep what they have now. */
static void plan_evacuation(struct planner *p, const struct topo_partition *general)
{
    const struct buf *contents = &p->sources[general->index].contents;
    unsigned factor = topo_effective_factor(p->v, p->v->replication_factor);
    struct topo_reassignment wanted;

    if (contents->len == 0 || !topo_reassignment_get(p->v, general->index, factor, &wanted) ||
        topo_reassignment_is_met(&wanted, general)) {
        add_step(p, MOVE_RELEASE, 0, general->index, NULL);
    } else if (general->replica_count == factor && all_nodes(p->v, topo_replicas(general), stays)) {
        for (uint32_t i = 0; i < count_of(contents); i++)
            entries_of(contents)[i].replicas = topo_replicas(general);
        add_step(p, MOVE_KEEP, general->index, 0, contents);
    }
}

/* ---- requests ---- */

/* A cancellation in a transit partition does not wait for the moves that it is meant to end. */
static bool may_reserve(const struct planner *p, const struct topo_partition *source)
{
    return (p->transits < TRANSITS_MAX || p->sources[source->index].transit == TRANSIT_LOADED) &&
           source->replica_count <= TOPO_FACTOR_MAX && (source->eligible | source->last_known) == 0 &&
           all_nodes(p->v, topo_replicas(source), stays);
}

/* Its leader fetches what the other last-known replicas have, and starts over whenever the record changes. */
static bool is_recovering(const struct topo_partition *p)
{
    struct topo_replica_set last_known = topo_last_known(p);

    return topo_set_has(&last_known, p->leader);
}

static void plan_requests(struct planner *p, const struct topo_partition *source)
{
    struct source *s = &p->sources[source->index];
    struct topo_replica_set replicas = entries_of(&s->requests)->replicas;
    const struct topo_partition *pool = find_pool(p, &replicas);

    CHECK(source->leader == p->node);
    if (!all_nodes(p->v, replicas, stays) || pool == source) {
        add_step(p, MOVE_WITHDRAW, 0, 0, &s->requests);
    } else if (pool != NULL && topo_may_switch(source, pool)) {
        add_step(p, MOVE_SWITCH, source->index, pool->index, &s->requests);
    } else if (source->use == TOPO_USE_POOLED && s->topic_partitions == count_of(&s->requests)) {
        if (!is_recovering(source))
            add_step(p, MOVE_REPIN, source->index, 0, &s->requests);
    } else if (s->reserved != 0) {
        if (topo_may_switch(source, topo_partition_at(p->v, s->reserved)))
            add_step(p, MOVE_SWITCH, source->index, s->reserved, &s->requests);
    } else if (may_reserve(p, source)) {
        add_step(p, MOVE_RESERVE, source->index, 0, NULL);
        p->transits++;
    }
}

struct move_plan plan_topic_moves(const struct topology *v, uint32_t node)
{
    struct planner p = {
        .v = v, .node = node, .sources = mem_calloc(v->total_partitions, sizeof(struct source))};

    for (uint32_t i = 0; i < v->total_partitions; i++)
        p.sources[i].transit = topo_transit_source(v, i);
    topo_each_move_request(v, collect_request, &p);
    topo_each_topic(v, collect_topic, &p);
    for (uint32_t i = 0; i < v->total_partitions; i++)
        review_transit(&p, i);
    for (uint32_t i = 0; i < v->total_partitions; i++) {
        if (p.sources[i].requests.len != 0)
            plan_requests(&p, topo_partition_at(v, i));
        else if (p.sources[i].transit == TRANSIT_LOADED && leads(&p, i))
            plan_arrival(&p, topo_partition_at(v, i));
        else if (p.sources[i].transit == TRANSIT_EVACUATING && leads(&p, i))
            plan_evacuation(&p, topo_partition_at(v, i));
        buf_fini(&p.sources[i].requests);
        buf_fini(&p.sources[i].contents);
    }
    mem_free(p.sources);
    return p.plan;
}
