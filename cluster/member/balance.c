/* Decides when to balance, and keeps the targets until they are reached; see balance.h. */
#include "cluster/member/balance.h"

#include "base/mem.h"
#include "cluster/member/balance_layout.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/reassignment_settings.h"

enum {
    CHECK_MS = 5000,
    EXCHANGES_MAX = 16, /* in one round */
    SMOOTHING = 2,      /* a report contributes half, so that a burst fades well within BALANCE_SUSTAIN_MS */
};

void balancer_fini(struct balancer *b)
{
    mem_free(b->targets);
    mem_free(b->loads);
    *b = (struct balancer){0};
}

static void grow(struct balancer *b, uint32_t count)
{
    if (count <= b->count)
        return;
    b->targets = mem_realloc(b->targets, count * sizeof(b->targets[0]));
    b->loads = mem_realloc(b->loads, count * sizeof(b->loads[0]));
    for (; b->count < count; b->count++) {
        b->targets[b->count].count = 0;
        b->loads[b->count] = (struct partition_load){0};
    }
}

void balancer_report(struct balancer *b, const struct topology *v, uint32_t partition,
                     const struct partition_load *load)
{
    struct partition_load *known;

    grow(b, v->total_partitions);
    known = &b->loads[partition];
    known->bytes = load->bytes;
    known->requests = (known->requests * (SMOOTHING - 1) + load->requests) / SMOOTHING;
    known->written_kib = (known->written_kib * (SMOOTHING - 1) + load->written_kib) / SMOOTHING;
}

static bool is_pending(const struct topology *v, const struct topo_partition *p,
                       const struct topo_replica_set *target, unsigned cluster_factor)
{
    for (unsigned i = 0; i < target->count; i++) {
        const struct topo_node *n = topo_node_find(v, target->nodes[i]);

        if (n == NULL || topo_node_unfitness(n) > 1)
            return false;
    }
    return target->count != 0 &&
           target->count ==
               (topo_partition_factor(v, p) != 0 ? topo_effective_factor(v, p->factor) : cluster_factor) &&
           p->leader != 0 && !p->chosen &&
           !topo_reassignment_is_met(&(struct topo_reassignment){.replicas = *target}, p);
}

/* Drops the targets that were reached, cancelled or overruled, or that have an unhealthy node. */
static void review_targets(struct balancer *b, const struct plan_input *in)
{
    bool *held = mem_calloc(b->count, sizeof(bool));
    unsigned factor = plan_effective_factor(in);

    topo_held(in->view, held);
    b->has_targets = false;
    for (uint32_t i = 0; i < b->count; i++) {
        if (held[i] || !is_pending(in->view, topo_partition_at(in->view, i), &b->targets[i], factor))
            b->targets[i].count = 0;
        b->has_targets |= b->targets[i].count != 0;
    }
    mem_free(held);
}

/* Whether the plan adds a replica of a general partition that neither an administrator nor a target asked for. */
static bool follows_resize(const struct balancer *b, const struct topology *v, const struct plan *plan)
{
    for (unsigned i = 0; i < plan->change_count; i++) {
        const struct topo_partition_change *c = &plan->changes[i];

        if (c->adding.count != 0 && c->chosen == 0 && b->targets[c->index].count == 0 &&
            plan_class_of(topo_partition_at(v, c->index)) == PLAN_GENERAL)
            return true;
    }
    return false;
}

static const char *spread_topics(struct balancer *b, struct layout *l)
{
    layout_spread_topics(l);
    b->has_targets = b->resized = layout_targets(l, b->targets);
    return b->has_targets ? "the leaders of a topic are uneven" : NULL;
}

static const char *even_out(struct balancer *b, struct layout *l, uint64_t now_ms)
{
    bool due = b->uneven_ms != 0 && now_ms - b->uneven_ms >= BALANCE_SUSTAIN_MS;

    if (!layout_even_out(l, b->loads, due ? EXCHANGES_MAX : 1) || due)
        b->uneven_ms = 0;
    else if (b->uneven_ms == 0)
        b->uneven_ms = now_ms;
    if (!due)
        return NULL;
    b->has_targets = layout_targets(l, b->targets);
    return b->has_targets ? "load or size is uneven" : NULL;
}

static const char *find_targets(struct balancer *b, const struct topology *v, uint64_t now_ms)
{
    const char *reason = NULL;
    struct layout l;
    bool stable = layout_init(&l, v);

    b->checked_ms = now_ms;
    if (stable && b->resized)
        reason = spread_topics(b, &l);
    else if (stable)
        reason = even_out(b, &l, now_ms);
    else
        b->uneven_ms = 0;
    layout_fini(&l);
    return reason;
}

static void plan_with_targets(const struct balancer *b, struct plan_input in, struct plan *ret)
{
    in.targets = b->has_targets ? b->targets : NULL;
    in.balance_topics = b->resized;
    plan_partitions(&in, ret);
}

const char *balancer_plan(struct balancer *b, const struct plan_input *in, bool by_load, uint64_t now_ms,
                          struct plan *ret)
{
    const char *reason = NULL;

    grow(b, in->view->total_partitions);
    if (b->has_targets)
        review_targets(b, in);
    plan_with_targets(b, *in, ret);
    b->resized |= follows_resize(b, in->view, ret);
    if (b->has_targets || ret->change_count != 0 || ret->has_surplus)
        return NULL;
    if (b->resized || (by_load && now_ms - b->checked_ms >= CHECK_MS))
        reason = find_targets(b, in->view, now_ms);
    if (reason != NULL) {
        plan_free(ret);
        plan_with_targets(b, *in, ret);
    }
    return reason;
}
