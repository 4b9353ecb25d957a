/* Predicts upcoming reassignments; see reassignment_forecast.h. */
#include "cluster/member/reassignment_forecast.h"

#include "base/mem.h"
#include "cluster/topology/partition.h"

/* Each planning round reads every record. This total takes about a second. */
enum { RECORDS_MAX = 1000000 };

/* A view with a private copy of the partition records. */
struct future {
    struct topology v;
    struct topo_partition_edit edit;
};

static void future_init(struct future *f, const struct topology *v)
{
    *f = (struct future){.v = *v};
    topo_partition_edit_begin(&f->edit, NULL, v->total_partitions);
    for (uint32_t i = 0; i < v->total_partitions; i++)
        topo_partition_edit_put(&f->edit, topo_partition_at(v, i));
    f->v.partitions = f->edit.table;
}

static void put(struct future *f, const struct topo_partition_change *c)
{
    struct topo_partition p = *topo_partition_at(&f->v, c->index);

    topo_partition_pack(&p, c);
    topo_partition_edit_put(&f->edit, &p);
}

/* Adds every qualified member to the ISR. Returns false if nothing changed. */
static bool catch_up(struct future *f, uint32_t index)
{
    const struct topo_partition *p = topo_partition_at(&f->v, index);
    struct topo_partition_change c;
    bool changed = p->eligible != 0 || p->last_known != 0 || p->lag_allowance != 0;

    if (p->leader == 0)
        return false;
    topo_change_of(&c, p);
    c.eligible.count = c.last_known.count = c.lag_allowance = 0;
    for (unsigned i = 0; i < (unsigned)p->replica_count + p->adding_count; i++) {
        const struct topo_node *n = (p->insync >> i & 1) ? NULL : topo_node_find(&f->v, p->members[i]);

        if (n == NULL || !topo_node_alive(n) || topo_node_leaves(n) || n->slow)
            continue;
        topo_set_remove(&c.adding, n->id);
        topo_set_add(&c.replicas, n->id);
        topo_set_add(&c.insync, n->id);
        changed = true;
    }
    if (changed)
        put(f, &c);
    return changed;
}

/* Returns false if nothing was left to do. */
static bool simulate_round(struct future *f, const struct plan_input *in)
{
    struct plan plan;
    bool changed;

    plan_partitions(in, &plan);
    changed = plan.change_count != 0 || plan.handover_count != 0;
    for (unsigned i = 0; i < plan.change_count; i++)
        put(f, &plan.changes[i]);
    for (unsigned i = 0; i < plan.handover_count; i++) {
        struct topo_partition_change c;

        topo_change_of(&c, topo_partition_at(&f->v, plan.handovers[i].partition));
        c.leader = plan.handovers[i].to;
        put(f, &c);
    }
    plan_free(&plan);
    for (uint32_t i = 0; i < f->v.total_partitions; i++)
        changed |= catch_up(f, i);
    return changed;
}

static bool add_plan_node(const struct topo_node *n, void *facts)
{
    struct plan_node fact = {.id = n->id, .heard = true, .state_ms = topo_node_alive(n) ? UINT32_MAX : 0};

    buf_put(facts, &fact, sizeof(fact));
    return true;
}

static void add_move(struct forecast *f, struct move move)
{
    if ((f->count & (f->count - 1)) == 0)
        f->moves = mem_realloc(f->moves, (f->count == 0 ? 1 : 2 * (size_t)f->count) * sizeof(move));
    f->moves[f->count++] = move;
}

static void compare(struct forecast *f, const struct topo_partition *now, const struct topo_partition *end)
{
    struct topo_replica_set replicas = topo_replicas(now), from = {0}, to = {0};

    for (unsigned i = 0; i < replicas.count; i++)
        if (!topo_is_replica(end, replicas.nodes[i]))
            topo_set_add(&from, replicas.nodes[i]);
    for (unsigned i = 0; i < (unsigned)end->replica_count + end->adding_count; i++)
        if (!topo_set_has(&replicas, end->members[i]))
            topo_set_add(&to, end->members[i]);
    for (unsigned i = 0; i < from.count || i < to.count; i++) {
        struct move move = {.partition = now->index, .from = from.nodes[i], .to = to.nodes[i]};

        move.phase = move.to == 0 ? MOVE_SHRINK : topo_is_replica(now, move.to) ? MOVE_SEEDING : MOVE_PLANNED;
        add_move(f, move);
    }
    if (now->leader != end->leader)
        add_move(f, (struct move){now->index, now->leader, end->leader, true,
                                  topo_is_insync(now, end->leader) ? MOVE_HANDOVER : MOVE_PLANNED});
}

void forecast_moves(const struct topology *v, const struct plan_options *options, struct forecast *ret)
{
    struct plan_options o = *options;
    struct buf facts = {0};
    struct future f;
    struct plan_input in = {.view = &f.v, .options = &o};

    *ret = (struct forecast){.complete = v->partitions == NULL};
    if (v->partitions == NULL)
        return;
    o.handovers_max = UINT32_MAX;
    future_init(&f, v);
    topo_each_node(v, add_plan_node, &facts);
    in.nodes = (const void *)facts.data;
    in.node_count = (unsigned)(facts.len / sizeof(in.nodes[0]));
    for (uint32_t records = 0; records < RECORDS_MAX && !ret->complete; records += v->total_partitions + 100)
        ret->complete = !simulate_round(&f, &in);
    for (uint32_t i = 0; i < v->total_partitions; i++)
        compare(ret, topo_partition_at(v, i), topo_partition_at(&f.v, i));
    buf_fini(&facts);
    topo_partition_table_free(f.edit.table);
}

void forecast_fini(struct forecast *f)
{
    mem_free(f->moves);
    *f = (struct forecast){0};
}
