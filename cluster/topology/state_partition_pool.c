/* Allocates and frees the partitions of topics that have their own replica lists.
 *
 * A free partition keeps its main log, so reuse follows the rules of every other change: the leader stays
 * (rule 21, handover), and only the controller adds replicas. */
#include "base/check.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_topic_move.h"

enum { FREE_MAX = 64 }; /* with this many free, one is reused even if its replicas must move first */

static void apply_and_free(struct topo_state *s, struct buf *command)
{
    struct reader r = reader_of(buf_slice(command));

    (void)topo_apply_command(s, &r, &(struct topo_result){0});
    buf_fini(command);
}

static void unpin(struct topo_state *s, uint32_t index)
{
    struct buf command = {0};

    topo_cmd_reassignment_end(&command, index);
    apply_and_free(s, &command);
}

void topo_pin(struct topo_state *s, uint32_t index, const struct topo_reassignment *wanted)
{
    struct buf command = {0};

    topo_cmd_reassignment(&command, index, wanted);
    apply_and_free(s, &command);
}

/* The members of `wanted` that are in sync; none unless the partition can shrink to that many at once. */
static struct topo_replica_set ready_replicas(const struct topo_partition *p,
                                              const struct topo_replica_set *wanted)
{
    struct topo_replica_set ready = {0};

    if (p->leader != wanted->nodes[0] || p->eligible != 0 || p->last_known != 0 ||
        topo_insync(p).count < wanted->count)
        return ready;
    for (unsigned i = 0; i < wanted->count; i++)
        if (topo_is_insync(p, wanted->nodes[i]))
            topo_set_add(&ready, wanted->nodes[i]);
    return ready;
}

static const struct topo_partition *find_free(const struct topology *v, const struct topo_replica_set *wanted,
                                              unsigned ready_min)
{
    const struct topo_partition *p, *best = NULL;
    unsigned free_count = 0, best_ready = 0;

    for (uint32_t i = v->formed_partitions; (p = topo_partition_at(v, i)) != NULL; i++) {
        unsigned ready;

        if (p->use != TOPO_USE_FREE || p->leader == 0)
            continue;
        free_count++;
        ready = ready_replicas(p, wanted).count;
        if (ready == wanted->count)
            return p;
        if (best == NULL || ready > best_ready) {
            best = p;
            best_ready = ready;
        }
    }
    return best_ready >= ready_min || free_count >= FREE_MAX ? best : NULL;
}

static void shrink(struct topo_partition_change *c, struct topo_replica_set keep, unsigned count)
{
    for (unsigned i = 0; keep.count < count; i++)
        topo_set_add(&keep, c->insync.nodes[i]);
    c->replicas = c->insync = keep;
    c->adding.count = 0;
    c->lag_allowance = 0; /* a free partition has no records to lose */
}

/* Adds a partition unless one is `reused`. */
static uint32_t acquire(struct topo_state *s, const struct topo_partition *reused,
                        enum topo_partition_use use, uint8_t factor, const struct topo_replica_set *replicas,
                        bool manual)
{
    uint32_t index = reused == NULL ? 0 : reused->index;
    struct topo_partition_change c;
    struct topo_replica_set ready;
    struct topo_partition p;

    if (reused == NULL)
        CHECK(topo_add_partition(s, replicas, &index) == 0);
    p = *topo_partition_at(&s->v, index);
    topo_change_of(&c, &p);
    ready = ready_replicas(&p, replicas);
    if (ready.count != 0)
        shrink(&c, ready, replicas->count);
    c.chosen = manual ? replicas->nodes[0] : 0;
    p.use = (uint8_t)use;
    p.factor = factor;
    topo_put_partition(s, &p, &c);
    if (manual)
        topo_pin(s, index, &(struct topo_reassignment){*replicas, *replicas});
    else
        unpin(s, index);
    return index;
}

uint32_t topo_acquire_partition(struct topo_state *s, enum topo_partition_use use, uint8_t factor,
                                const struct topo_replica_set *replicas, bool manual)
{
    return acquire(s, find_free(&s->v, replicas, manual ? replicas->count : 1), use, factor, replicas,
                   manual);
}

static const struct topo_partition *find_free_like(const struct topology *v,
                                                   const struct topo_partition *source)
{
    struct topo_replica_set wanted = topo_replicas(source);
    const struct topo_partition *p;

    for (uint32_t i = v->formed_partitions; (p = topo_partition_at(v, i)) != NULL; i++) {
        struct topo_replica_set replicas = topo_replicas(p);

        if (p->use == TOPO_USE_FREE && topo_may_switch(source, p) && topo_set_equal(&replicas, &wanted))
            return p;
    }
    return NULL;
}

/* find_free passes over partitions with an absent replica, which suit a source that lacks the same one. */
uint32_t topo_acquire_like(struct topo_state *s, const struct topo_partition *source)
{
    const struct topo_partition *reused = find_free_like(&s->v, source);
    struct topo_replica_set replicas = {1, {source->leader}};

    for (unsigned i = 0; i < source->replica_count; i++)
        topo_set_add(&replicas, source->members[i]);
    if (reused == NULL)
        reused = find_free(&s->v, &replicas, replicas.count);
    return acquire(s, reused, TOPO_USE_DEDICATED, replicas.count, &replicas, true);
}

/* It gets at least the cluster's factor, so that it stays available when a node fails. */
void topo_free_partition(struct topo_state *s, uint32_t index)
{
    struct topo_partition p = *topo_partition_at(&s->v, index);
    struct topo_partition_change c;

    topo_change_of(&c, &p);
    c.chosen = 0;
    p.use = TOPO_USE_FREE;
    if (p.factor <= topo_effective_factor(&s->v, s->v.replication_factor))
        p.factor = 0;
    topo_put_partition(s, &p, &c);
    unpin(s, index);
    topo_set_transit(s, index, TRANSIT_NONE);
}

void topo_pin_pool(struct topo_state *s, uint32_t index, const struct topo_reassignment *wanted)
{
    struct topo_partition p = *topo_partition_at(&s->v, index);
    struct topo_partition_change c;

    topo_change_of(&c, &p);
    c.chosen = c.replicas.nodes[0];
    p.use = TOPO_USE_POOLED;
    p.factor = wanted->replicas.count;
    topo_put_partition(s, &p, &c);
    topo_pin(s, index, wanted);
}

void topo_follow_reassignment(struct topo_state *s, const struct topo_config_item *setting)
{
    const struct topo_partition *old = topo_partition_at(&s->v, topo_reassignment_partition(setting->name));
    uint8_t factor = setting->value.len == 0 ? 0 : setting->value.data[0];
    struct topo_partition_change c;
    struct topo_partition p;

    if (old == NULL || factor == old->factor || factor > TOPO_FACTOR_MAX)
        return;
    if (old->use != TOPO_USE_DEDICATED && topo_transit_source(&s->v, old->index) != TRANSIT_LOADED)
        return;
    p = *old;
    p.factor = factor;
    topo_change_of(&c, old);
    topo_put_partition(s, &p, &c);
}
