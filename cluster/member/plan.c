#include "cluster/member/plan.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/member/plan_private.h"
#include "cluster/topology/empty_replicas.h"
#include "cluster/topology/lag_allowance.h"
#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/power_loss.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/topic_move.h"

/* Rule 19: how long a surviving majority waits for the other replicas, which may have more of the unsynced logs. */
enum { POWER_LOSS_WAIT_MS = 5000, ABSENT_WAIT_MS = 30000 };

const struct plan_options plan_defaults = {
    .failure_timeout_ms = 1500,
    .first_fence_ms = 1200,
    .refused_ms = 200,
    .replace_after_ms = 30000,
    .settle_ms = 5000,
    .rebalance_permille = 100,
    .moves_max = 2,
    .adding_max = 8,
    .handovers_max = 4,
    .handover_again_ms = 3000,
};

/* ---- what is known of the nodes -------------------------------------------------------------------------------------------- */

static const struct plan_node *fact(const struct plan_input *in, uint32_t id)
{
    for (unsigned i = 0; i < in->node_count; i++)
        if (in->nodes[i].id == id)
            return &in->nodes[i];
    return NULL;
}

bool plan_add_seat(const struct topo_node *n, void *arg)
{
    struct work *w = arg;

    if (w->count == w->cap) {
        w->cap = w->cap == 0 ? 8 : w->cap * 2;
        w->seats = mem_realloc(w->seats, w->cap * sizeof(w->seats[0]));
    }
    w->seats[w->count++] = (struct seat){.n = n, .f = fact(w->in, n->id)};
    (void)topo_retires(w->v, n->id, &w->seats[w->count - 1].successor);
    return true;
}

/* Worth being given a leadership that another could have. */
static bool leads_well(const struct seat *s)
{
    return s != NULL && topo_node_unfitness(s->n) == 0;
}

static bool settled(const struct work *w, const struct seat *s)
{
    return s->f != NULL && s->f->state_ms >= w->in->options->settle_ms;
}

unsigned plan_effective_factor(const struct plan_input *in)
{
    return topo_effective_factor(in->view, in->options->replication_factor);
}

/* ---- node states ------------------------------------------------------------------------------------------------------------ */

static bool sees_refused(const struct plan_node *f, uint32_t node)
{
    for (unsigned i = 0; f != NULL && i < f->refuse_count; i++)
        if (f->refuses[i] == node)
            return true;
    return false;
}

/* Rule 20: everybody who would lead in the node's place must have seen it too. */
static bool successors_agree(const struct plan_input *in, uint32_t node)
{
    const struct topology *v = in->view;

    for (uint32_t i = 0; v->partitions != NULL && i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);
        struct topo_partition_change c;
        const struct plan_node *f;

        if (p->leader != node)
            continue;
        topo_change_of(&c, p);
        topo_change_drop(v, &c, node, false);
        topo_change_elect(v, &c, node);
        f = fact(in, c.leader);
        if (c.leader != 0 && (f == NULL || (!f->self && !sees_refused(f, node))))
            return false;
    }
    return true;
}

struct states {
    const struct plan_input *in;
    struct plan_state *ret;
    unsigned count, max;
};

static bool decide_state(const struct topo_node *n, void *arg)
{
    struct states *s = arg;
    const struct plan_options *o = s->in->options;
    const struct plan_node *f = fact(s->in, n->id);
    struct plan_state d = {.node = n->id, .epoch = n->epoch, .state = n->state, .flags = topo_node_flags_of(n)};

    if (f == NULL)
        return true;
    if (f->heard && f->silent_ms < o->failure_timeout_ms) {
        d.flags = (d.flags & TOPO_NODE_LEASE_MAY_RUN) | (f->slow ? TOPO_NODE_SLOW : 0u) | (f->clock_off ? TOPO_NODE_CLOCK_OFF : 0u) |
                  (f->building ? TOPO_NODE_BUILDING : 0u) | (f->full ? TOPO_NODE_FULL : 0u);
        d.reason = PLAN_FITNESS;
    }
    if (!topo_node_alive(n)) {
        if (f->heard && f->silent_ms < o->failure_timeout_ms && !f->clock_off) {
            d.state = TOPO_NODE_ACTIVE;
            d.flags &= ~(unsigned)TOPO_NODE_LEASE_MAY_RUN;
            d.reason = PLAN_HEARD;
        }
    } else if (!f->self) {
        if (f->silent_ms >= (f->heard ? o->failure_timeout_ms : o->first_fence_ms)) {
            d.state = TOPO_NODE_FENCED;
            d.reason = PLAN_SILENT;
        } else if (f->refused && f->silent_ms >= o->refused_ms && successors_agree(s->in, n->id)) {
            d.state = TOPO_NODE_FENCED;
            d.reason = PLAN_REFUSED;
            d.flags |= TOPO_NODE_LEASE_MAY_RUN;
        }
    }
    if ((d.state != n->state || d.flags != topo_node_flags_of(n)) && s->count < s->max)
        s->ret[s->count++] = d;
    return true;
}

unsigned plan_states(const struct plan_input *in, struct plan_state *ret, unsigned max)
{
    struct states s = {.in = in, .ret = ret, .max = max};

    topo_each_node(in->view, decide_state, &s);
    return s.count;
}

/* ---- choosing nodes ------------------------------------------------------------------------------------------------------------ */

unsigned plan_rack_mates(const struct work *w, const struct topo_replica_set *set, const struct seat *s, uint32_t without)
{
    unsigned n = 0;

    if (s->n->rack.len == 0)
        return 0;
    for (unsigned i = 0; i < set->count; i++) {
        const struct seat *other = seat_of(w, set->nodes[i]);

        n += other != NULL && other != s && set->nodes[i] != without && slice_eq(other->n->rack, s->n->rack);
    }
    return n;
}

static struct topo_replica_set all_members(const struct topo_partition_change *c)
{
    struct topo_replica_set all = c->replicas;

    for (unsigned i = 0; i < c->adding.count; i++)
        topo_set_add(&all, c->adding.nodes[i]);
    return all;
}

static bool may_get_replicas(const struct seat *s)
{
    return is_active(s) && !s->n->slow && !s->n->full;
}

/* The node that an administrator named in place of one of the replicas. When it cannot take a copy now, it is waited for only while the former one is in sync. */
static struct seat *successor_for(const struct work *w, const struct topo_partition_change *c)
{
    for (unsigned i = 0; i < c->replicas.count; i++) {
        const struct seat *former = seat_of(w, c->replicas.nodes[i]);
        struct seat *s = former == NULL ? NULL : seat_of(w, former->successor);

        if (is_leaving(w, s) || topo_set_has(&c->replicas, s->n->id) || topo_set_has(&c->adding, s->n->id))
            continue;
        if (may_get_replicas(s) || topo_set_has(&c->insync, former->n->id))
            return s;
    }
    return NULL;
}

/* The best node for one more replica: of the fewest racks met twice, then the least loaded, then the first after the partition's number (so that equals take turns). */
static struct seat *choose(const struct work *w, const struct topo_partition_change *c)
{
    struct topo_replica_set all = all_members(c), staying = {0};
    struct seat *best = successor_for(w, c);
    unsigned best_mates = 0;

    if (best != NULL)
        return may_get_replicas(best) && best->adding < w->in->options->adding_max ? best : NULL;
    for (unsigned i = 0; i < all.count; i++)
        if (!is_leaving(w, seat_of(w, all.nodes[i])))
            topo_set_add(&staying, all.nodes[i]);
    for (unsigned i = 0; i < w->count; i++) {
        struct seat *s = &w->seats[(i + c->index) % w->count];
        unsigned mates;

        if (!may_get_replicas(s) || topo_set_has(&all, s->n->id) || s->adding >= w->in->options->adding_max)
            continue;
        mates = plan_rack_mates(w, &staying, s, 0);
        if (best == NULL || mates < best_mates || (mates == best_mates && s->load < best->load)) {
            best = s;
            best_mates = mates;
        }
    }
    return best;
}

static unsigned staying(const struct work *w, const struct topo_replica_set *set)
{
    unsigned n = 0;

    for (unsigned i = 0; i < set->count; i++)
        n += !is_leaving(w, seat_of(w, set->nodes[i]));
    return n;
}

/* With one copy a partition, the copy that balance moves is the leader's. Returns the node that it hands over to before it goes; NULL: it stays. */
static struct seat *next_owner(const struct work *w, const struct topo_partition_change *c)
{
    const struct seat *now = seat_of(w, c->leader);
    struct seat *other;

    if (factor_of(w, c->index) != 1 || c->replicas.count != 2 || c->insync.count != 2 || c->chosen == c->leader || w->held[c->index] || !may_lead(now))
        return NULL;
    other = seat_of(w, c->replicas.nodes[c->replicas.nodes[0] == c->leader]);
    return may_lead(other) && !other->n->full && other->load < now->load ? other : NULL;
}

/* Which replica goes when there is one too many: one of a leaving node, then one that is not alive, then one whose rack is met twice, then any. Of equals the one chosen to lead goes last, that of the most loaded node first.
 * Never the leader (but see heir), nor one whose going would leave fewer in sync than the bar; and when the one too many is a leaving leader, its handover is waited for. NULL: none may. */
struct seat *plan_victim(const struct work *w, const struct topo_partition_change *c, uint32_t *ret_id)
{
    struct seat *best = NULL;
    unsigned best_rank = 0;

    *ret_id = 0;
    if (next_owner(w, c) != NULL) {
        *ret_id = c->leader;
        return seat_of(w, c->leader);
    }
    for (unsigned i = 0; i < c->replicas.count; i++) {
        uint32_t id = c->replicas.nodes[i];
        struct seat *s = seat_of(w, id);
        unsigned rank;

        if (id == c->leader)
            continue;
        if (topo_set_has(&c->insync, id) && c->insync.count - 1u < topo_min_insync_of(w->v, c->replicas.count - 1u))
            continue;
        if (topo_set_has(&c->insync, id) && 2 * (c->insync.count - 1u) < factor_of(w, c->index))
            continue; /* rule 19: every majority must contain a replica with the synced writes */
        if (!is_leaving(w, s) && staying(w, &c->replicas) <= factor_of(w, c->index))
            continue;
        rank = is_leaving(w, s) ? 4 : !topo_node_alive(s->n) ? 3 : plan_rack_mates(w, &c->replicas, s, 0) > 0 ? 2 : 1;
        rank = 2 * rank + (id != c->chosen);
        if (*ret_id == 0 || rank > best_rank || (rank == best_rank && s != NULL && best != NULL && s->load > best->load)) {
            best = s;
            best_rank = rank;
            *ret_id = id;
        }
    }
    return best;
}

/* ---- one partition --------------------------------------------------------------------------------------------------------------- */

/* Those under way keep their places. Then comes the one that has waited longest, so that those which fail again and again take turns with the rest. */
static uint64_t urgency(const struct work *w, uint32_t partition)
{
    uint32_t ago_ms = w->in->asked.ago_ms == NULL ? UINT32_MAX : w->in->asked.ago_ms(w->in->asked.arg, partition);

    return ago_ms < w->in->options->handover_again_ms ? UINT64_MAX : ago_ms;
}

static void ask_handover(struct work *w, uint32_t partition, uint32_t from, uint32_t to)
{
    struct plan *o = w->out;

    if (o->handover_count >= w->in->options->handovers_max) {
        struct plan_handover *least = NULL;

        for (unsigned i = 0; i < o->handover_count; i++)
            if (least == NULL || urgency(w, o->handovers[i].partition) < urgency(w, least->partition))
                least = &o->handovers[i];
        if (least != NULL && urgency(w, partition) > urgency(w, least->partition))
            *least = (struct plan_handover){partition, from, to};
        return;
    }
    if (o->handover_count == o->handover_cap) {
        o->handover_cap = o->handover_cap == 0 ? 8 : o->handover_cap * 2;
        o->handovers = mem_realloc(o->handovers, o->handover_cap * sizeof(o->handovers[0]));
    }
    o->handovers[o->handover_count++] = (struct plan_handover){partition, from, to};
}

static void want_ends(struct work *w, uint32_t partition)
{
    struct plan *o = w->out;

    if (o->end_count == o->end_cap) {
        o->end_cap = o->end_cap == 0 ? 8 : o->end_cap * 2;
        o->ends = mem_realloc(o->ends, o->end_cap * sizeof(o->ends[0]));
    }
    o->ends[o->end_count++] = partition;
}

static bool has_manifest(const struct plan_input *in, uint32_t node)
{
    const struct plan_node *f = fact(in, node);

    return f != NULL && f->heard && !f->lost_manifest;
}

static bool any_has_manifest(const struct work *w, const struct topo_replica_set *set)
{
    for (unsigned i = 0; i < set->count; i++)
        if (has_manifest(w->in, set->nodes[i]))
            return true;
    return false;
}

/* The member with the greatest main log, by (epoch, end); of equals the first in order of preference that has its manifest. 0: somebody's is not known.
 * A snapshot without a batch behind it has no epoch. All of it was committed, so it comes before a log that ends below it. */
static uint32_t greatest(const struct plan_input *in, const struct topo_partition_change *c, const struct topo_replica_set *of)
{
    uint32_t best = 0, snapshot = 0;
    int32_t best_epoch = 0;
    int64_t best_end = 0, snapshot_end = 0;

    for (unsigned i = 0; i < c->replicas.count; i++) {
        uint32_t id = c->replicas.nodes[i];
        int32_t epoch;
        int64_t end;

        if (!topo_set_has(of, id))
            continue;
        if (in->ends.get == NULL || !in->ends.get(in->ends.arg, c->index, id, &epoch, &end))
            return 0;
        if (best == 0 || epoch > best_epoch || (epoch == best_epoch && end > best_end) ||
            (epoch == best_epoch && end == best_end && has_manifest(in, id) && !has_manifest(in, best))) {
            best = id;
            best_epoch = epoch;
            best_end = end;
        }
        if (epoch < 0 && end > snapshot_end && topo_set_has(&c->last_known, id)) {
            snapshot = id;
            snapshot_end = end;
        }
    }
    return snapshot_end > best_end ? snapshot : best;
}

static void elect_by_word(struct topo_partition_change *c, uint32_t leader)
{
    c->unclean = true;
    c->leader = leader;
    c->eligible.count = 0;
    c->insync.count = 0;
    topo_set_add(&c->insync, leader);
}

/* Rule 19: nobody may lead by what the sets say; when all who were last known are back, the greatest log does. They stay in last_known, which tells the leader to pull what they have more of. */
static void recover(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index), *change;
    uint32_t leader;

    if (c.leader != 0 || c.insync.count != 0 || c.eligible.count != 0 || c.last_known.count == 0 || !topo_has_recovery_quorum(w->v, &c))
        return;
    for (unsigned i = 0; i < c.last_known.count; i++) {
        const struct seat *s = seat_of(w, c.last_known.nodes[i]);

        if (s == NULL || !topo_node_alive(s->n))
            return;
    }
    if (c.last_known.count < c.replicas.count && !any_has_manifest(w, &c.last_known))
        return; /* they may have less than a stale replica, whose data the election would erase */
    leader = greatest(w->in, &c, &c.last_known);
    if (leader == 0) {
        want_ends(w, index);
        return;
    }
    change = touch(w, index);
    topo_set_add(&change->last_known, leader);
    elect_by_word(change, leader);
}

/* Whether an absent replica may still return with its cached keys. A node that refuses connections has no process, and so no keys. */
static bool awaits_keys(const struct work *w, const struct topo_partition_change *c)
{
    struct topo_replica_set with_keys = topo_eligible_with_keys(w->v, c);

    for (unsigned i = 0; i < with_keys.count; i++) {
        const struct seat *s = seat_of(w, with_keys.nodes[i]);

        if (s != NULL && !is_gone(w, s) && (s->f == NULL || !s->f->refused))
            return true;
    }
    return false;
}

static void elect_empty_replica(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index);

    if (c.leader == 0 && !awaits_keys(w, &c) && topo_change_elect_eligible(w->v, &c))
        *touch(w, index) = c;
}

static bool has_synced_log(struct work *w, uint32_t index)
{
    if (w->in->mark_synced == NULL)
        return false;
    if (w->synced == NULL) {
        w->synced = mem_zalloc(w->v->total_partitions * sizeof(w->synced[0]));
        w->in->mark_synced(w->v, w->synced);
    }
    return w->synced[index];
}

/* Unless a majority lost power, an absent replica is likely to return with quorum writes that only it has. The majority then
 * waits for it, except with `log.fsync: always`, where all such writes are synced. */
static bool majority_has_waited(const struct work *w, const struct topo_partition_change *c)
{
    unsigned half = MIN_OF((unsigned)c->replicas.count, factor_of(w, c->index)) / 2, alive = 0, lost_power = 0;
    uint32_t waited_ms = UINT32_MAX;

    for (unsigned i = 0; i < c->replicas.count; i++) {
        const struct seat *s = seat_of(w, c->replicas.nodes[i]);

        if (s == NULL || s->f == NULL)
            continue;
        waited_ms = MIN_OF(waited_ms, s->f->state_ms);
        alive += topo_node_alive(s->n);
        lost_power += topo_node_alive(s->n) && topo_replica_lost_power(w->v, s->n, c->index);
    }
    if (lost_power > half)
        return waited_ms >= POWER_LOSS_WAIT_MS;
    return alive > half && waited_ms >= ABSENT_WAIT_MS && slice_eq(topo_config(w->v, "log.fsync"), SLICE_LIT("always"));
}

/* Rule 19: a recovery quorum has all synced writes (rule 12e), so a majority need not wait for the rest. A stale replica
 * counts toward the majority, but is no candidate. The absent stay last known: they may be in the majority that survives next time. */
static void recover_from_majority(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index), *change;
    struct topo_replica_set candidates = {0};
    uint32_t leader;

    if (c.leader != 0 || c.insync.count != 0 || awaits_keys(w, &c) || !topo_has_recovery_quorum(w->v, &c))
        return;
    for (unsigned i = 0; i < c.last_known.count; i++)
        if (topo_node_alive(topo_node_find(w->v, c.last_known.nodes[i])))
            topo_set_add(&candidates, c.last_known.nodes[i]);
    if (!any_has_manifest(w, &candidates) || !majority_has_waited(w, &c) || !has_synced_log(w, index))
        return;
    leader = greatest(w->in, &c, &candidates);
    if (leader == 0) {
        want_ends(w, index);
        return;
    }
    change = touch(w, index);
    for (unsigned i = 0; i < c.eligible.count; i++)
        topo_set_add(&change->last_known, c.eligible.nodes[i]);
    elect_by_word(change, leader);
}

/* Rule 25. It stays while the others alone would be below the bar. */
static void drop_slow(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index), *change;

    for (unsigned i = 0; i < c.replicas.count; i++) {
        const struct seat *s = seat_of(w, c.replicas.nodes[i]);

        if (s == NULL || !s->n->slow || s->n->id == c.leader || !topo_set_has(&c.insync, s->n->id))
            continue;
        if (c.insync.count < 2 || c.insync.count - 1u < topo_min_insync_of(w->v, c.replicas.count))
            continue;
        change = touch(w, index);
        topo_change_drop(w->v, change, s->n->id, false);
        topo_change_settle(w->v, change);
        c = *change;
    }
}

static void drop_adding(struct work *w, uint32_t index, uint32_t node)
{
    struct seat *s = seat_of(w, node);

    topo_set_remove(&touch(w, index)->adding, node);
    if (s != NULL) {
        s->load--;
        s->adding--;
    }
}

/* Replicas that stay and whose nodes run. */
static unsigned present(const struct work *w, const struct topo_replica_set *set)
{
    unsigned n = 0;

    for (unsigned i = 0; i < set->count; i++) {
        const struct seat *s = seat_of(w, set->nodes[i]);

        n += !is_leaving(w, s) && topo_node_alive(s->n);
    }
    return n;
}

/* Those being added that are gone, have no room, or were wanted in place of a node that came back. One that is added for balance is a replica too many on purpose, and stays unless its move was cancelled. */
static void review_adding(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index);

    if (c.leader == 0)
        return;
    for (unsigned i = 0; i < c.adding.count; i++) {
        const struct seat *s = seat_of(w, c.adding.nodes[i]);

        if (s == NULL || is_leaving(w, s) || s->n->full)
            drop_adding(w, index, c.adding.nodes[i]);
    }
    c = current(w, index);
    while ((c.adding.count > 1 && staying(w, &c.replicas) + c.adding.count > factor_of(w, index) + 1) ||
           (c.adding.count > 0 && w->held[index] && present(w, &c.replicas) + c.adding.count > factor_of(w, index))) {
        drop_adding(w, index, c.adding.nodes[c.adding.count - 1]);
        c = current(w, index);
    }
}

/* A reassignment that lowers the factor keeps the former replicas while it waits for a lost node, as in Kafka. */
static unsigned replicas_to_keep(const struct work *w, const struct topo_partition_change *c)
{
    struct topo_reassignment wish;

    if (w->class != PLAN_TOPICS || !topo_reassignment_get(w->v, c->index, w->desired, &wish))
        return factor_of(w, c->index);
    for (unsigned i = 0; i < wish.replicas.count; i++)
        if (!topo_set_has(&c->replicas, wish.replicas.nodes[i]))
            return MAX_OF(factor_of(w, c->index), staying(w, &wish.origin));
    return factor_of(w, c->index);
}

static void trim(struct work *w, uint32_t index)
{
    for (;;) {
        struct topo_partition_change c = current(w, index), *change;
        struct seat *s;
        uint32_t id;

        if (c.replicas.count <= replicas_to_keep(w, &c) || c.leader == 0)
            return;
        s = next_owner(w, &c);
        if (s != NULL) {
            put_first(&touch(w, index)->replicas, s->n->id); /* place_leader does the rest */
            return;
        }
        s = plan_victim(w, &c, &id);
        /* Who left the set since its leader vouched for all that was committed may have the only copy of it: the leader lost power, too, perhaps, and has not said so yet (rule 19). */
        if (id == 0 || topo_set_has(&c.eligible, id) || topo_set_has(&c.last_known, id))
            return;
        if (!topo_may_remove_replica(&c, id, factor_of(w, index)))
            return; /* until the leader has lowered the lag allowance */
        if (s != NULL)
            s->load--;
        change = touch(w, index);
        topo_set_remove(&change->replicas, id);
        topo_set_remove(&change->insync, id);
        topo_set_remove(&change->eligible, id);
        topo_set_remove(&change->last_known, id);
        topo_change_settle(w->v, change);
    }
}

void plan_add_replica(struct work *w, uint32_t index, struct seat *s)
{
    topo_set_add(&touch(w, index)->adding, s->n->id);
    s->load++;
    s->adding++;
    w->moving++;
}

static void add_missing(struct work *w, uint32_t index)
{
    for (;;) {
        struct topo_partition_change c = current(w, index);
        struct seat *s;

        if (c.leader == 0)
            return;
        if (staying(w, &c.replicas) + c.adding.count >= factor_of(w, index) || c.replicas.count + c.adding.count >= TOPO_REPLICAS_MAX)
            return;
        s = choose(w, &c);
        if (s == NULL)
            return;
        plan_add_replica(w, index, s);
    }
}

/* One that is not wished for goes when the others have the factor in sync without it; a leader after its handover. Those that rule 19 may need stay, as in trim. */
static void trim_to_wish(struct work *w, struct topo_partition_change *c, const struct topo_replica_set *wish)
{
    /* A topic's factor may have been lowered. As in Kafka, the old replicas stay until all new ones are in sync. */
    for (unsigned i = 0; w->class == PLAN_TOPICS && i < wish->count; i++)
        if (!topo_set_has(&c->insync, wish->nodes[i]) && c->replicas.count + c->adding.count < TOPO_REPLICAS_MAX)
            return;
    for (unsigned i = c->replicas.count; i-- > 0 && c->replicas.count > factor_of(w, c->index);) {
        uint32_t id = c->replicas.nodes[i];

        if (topo_set_has(wish, id) || id == c->leader || topo_set_has(&c->eligible, id) || topo_set_has(&c->last_known, id))
            continue;
        if (topo_set_has(&c->insync, id) && c->insync.count <= factor_of(w, c->index))
            continue;
        if (!topo_may_remove_replica(c, id, factor_of(w, c->index)))
            continue;
        if (seat_of(w, id) != NULL)
            seat_of(w, id)->load--;
        topo_set_remove(&c->replicas, id);
        topo_set_remove(&c->insync, id);
        topo_change_settle(w->v, c);
    }
}

/* Rule 23, reassignments: the wished replicas are added and put first, so that place_leader hands over to them; then the others go. */
static void follow_wish(struct work *w, uint32_t index)
{
    struct topo_partition_change *c;
    struct topo_replica_set order = {0};
    struct topo_reassignment wish;
    bool manual = topo_reassignment_get(w->v, index, w->desired, &wish);

    if (manual && topo_transit_source(w->v, index) == TRANSIT_EVACUATING) {
        wish.replicas = current(w, index).replicas; /* until its topics have left */
        if (wish.replicas.count != w->desired)
            return;
    }
    if (!manual)
        wish.replicas = w->in->targets != NULL ? w->in->targets[index] : (struct topo_replica_set){0};
    if (wish.replicas.count == 0 || current(w, index).leader == 0)
        return;
    for (unsigned i = 0; i < wish.replicas.count; i++)
        if (is_leaving(w, seat_of(w, wish.replicas.nodes[i])))
            return;
    w->wished[index] = true;
    c = touch(w, index);
    for (unsigned i = c->adding.count; i-- > 0;)
        if (!topo_set_has(&wish.replicas, c->adding.nodes[i]))
            drop_adding(w, index, c->adding.nodes[i]);
    trim_to_wish(w, c, &wish.replicas);
    for (unsigned i = 0; i < wish.replicas.count; i++) {
        struct seat *s = seat_of(w, wish.replicas.nodes[i]);

        if (topo_set_has(&c->replicas, s->n->id))
            topo_set_add(&order, s->n->id);
        else if (!topo_set_has(&c->adding, s->n->id) && c->replicas.count + c->adding.count < TOPO_REPLICAS_MAX && is_active(s) && s->adding < w->in->options->adding_max)
            plan_add_replica(w, index, s);
    }
    for (unsigned i = 0; i < c->replicas.count; i++)
        topo_set_add(&order, c->replicas.nodes[i]);
    c->replicas = order;
    c->chosen = manual ? order.nodes[0] : 0;
}

/* The fittest of the others, at most so unfit (topo_node_unfitness), the first of equals in order of preference. */
static uint32_t handover_target(const struct work *w, const struct topo_partition_change *c, unsigned at_most)
{
    unsigned least = at_most + 1;
    uint32_t best = 0;

    for (unsigned i = 0; i < c->replicas.count; i++) {
        const struct seat *s = seat_of(w, c->replicas.nodes[i]);

        if (s == NULL || s->n->id == c->leader || !topo_set_has(&c->insync, s->n->id) || topo_node_unfitness(s->n) >= least)
            continue;
        least = topo_node_unfitness(s->n);
        best = s->n->id;
    }
    return best;
}

/* A reassignment that removes the leader needs one of its replicas to lead, even if the first cannot. 0: none. */
static uint32_t other_wished_leader(const struct work *w, struct topo_partition_change c)
{
    struct topo_reassignment wish;

    if (!w->wished[c.index] || c.replicas.count <= factor_of(w, c.index) ||
        !topo_reassignment_get(w->v, c.index, w->desired, &wish) || topo_set_has(&wish.replicas, c.leader))
        return 0;
    c.replicas = wish.replicas;
    return handover_target(w, &c, 0);
}

/* A leader that may not lead hands over to who may, one without room to who has some; one that is not the first choice to that one, once it has settled. Who builds its memory is waited for. */
static void place_leader(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index);
    const struct seat *now = seat_of(w, c.leader), *first = seat_of(w, c.replicas.nodes[0]);
    uint32_t to;

    if (c.leader == 0)
        return;
    if (!may_lead(now) || now->n->full) {
        to = handover_target(w, &c, may_lead(now) ? 0 : 2);
        if (to != 0 && !seat_of(w, to)->n->building)
            ask_handover(w, index, c.leader, to);
    } else if (first != now && leads_well(first) && settled(w, first) && topo_set_has(&c.insync, first->n->id)) {
        ask_handover(w, index, c.leader, first->n->id);
    } else if (!leads_well(first) && (to = other_wished_leader(w, c)) != 0) {
        ask_handover(w, index, c.leader, to);
    }
}

/* ---- the whole ---------------------------------------------------------------------------------------------------------------------- */

static void count_moves(struct work *w, uint32_t index)
{
    struct topo_replica_set adding = topo_adding(topo_partition_at(w->v, index));

    for (unsigned k = 0; k < adding.count; k++)
        if (seat_of(w, adding.nodes[k]) != NULL)
            seat_of(w, adding.nodes[k])->adding++;
    w->moving += adding.count != 0;
    w->out->has_surplus |= topo_partition_at(w->v, index)->replica_count > factor_of(w, index);
}

static void count_load(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index);
    struct topo_replica_set all = all_members(&c);

    for (unsigned k = 0; k < all.count; k++) {
        struct seat *s = seat_of(w, all.nodes[k]);

        if (s != NULL) {
            s->load++;
            s->preferred += k == 0;
        }
    }
}

/* A free partition has no data to wait for. Without a leader it would prevent the removal of its lost nodes. */
static void revive_free(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index), fresh = {.index = index, .version = c.version};
    const struct seat *s;

    if (c.leader != 0 || staying(w, &c.replicas) != 0 || (s = choose(w, &fresh)) == NULL)
        return;
    topo_set_add(&fresh.replicas, s->n->id);
    elect_by_word(&fresh, s->n->id);
    *touch(w, index) = fresh;
}

/* What will be one too many when those being added have caught up counts as gone already from whom it will be taken. */
static void discount_surplus(struct work *w, uint32_t index)
{
    struct topo_partition_change c = current(w, index);

    if (c.leader == 0)
        return;
    for (unsigned i = 0; i < c.adding.count; i++) {
        topo_set_add(&c.replicas, c.adding.nodes[i]);
        topo_set_add(&c.insync, c.adding.nodes[i]);
    }
    while (c.replicas.count > factor_of(w, index)) {
        uint32_t id;
        struct seat *s = plan_victim(w, &c, &id);

        if (id == 0)
            return;
        if (s != NULL)
            s->load--;
        topo_set_remove(&c.replicas, id);
        topo_set_remove(&c.insync, id);
    }
}

/* The walks come one after another, since each goes by the loads that the former left. */
static void walk(struct work *w, void (*fn)(struct work *w, uint32_t index))
{
    for (uint32_t i = 0; i < w->v->total_partitions; i++)
        fn(w, i);
}

static void walk_unwished(struct work *w, void (*fn)(struct work *w, uint32_t index))
{
    for (uint32_t i = 0; i < w->v->total_partitions; i++)
        if (!w->wished[i] && in_class(w, i))
            fn(w, i);
}

/* Each class is balanced by itself, so that topics cannot displace the partitions with keys from a node. */
static void plan_replicas(struct work *w, enum plan_class class, bool balance)
{
    w->class = class;
    for (unsigned i = 0; i < w->count; i++)
        w->seats[i].load = w->seats[i].preferred = 0;
    if (class == PLAN_FREE)
        walk_unwished(w, revive_free);
    walk_unwished(w, count_load);
    walk_unwished(w, follow_wish);
    walk_unwished(w, review_adding);
    walk_unwished(w, trim);
    walk_unwished(w, discount_surplus);
    walk_unwished(w, add_missing);
    if (balance)
        plan_balance_replicas(w);
    walk_unwished(w, plan_prefer_primary);
    if (balance)
        plan_balance_leaders(w);
}

/* Takes out what was touched without being changed in the end. */
static void drop_unchanged(struct work *w)
{
    struct plan *o = w->out;
    unsigned kept = 0;

    for (unsigned i = 0; i < o->change_count; i++) {
        struct topo_partition_change old, *c = &o->changes[i];

        topo_change_of(&old, topo_partition_at(w->v, c->index));
        if (old.leader == c->leader && old.chosen == c->chosen && old.replicas.count == c->replicas.count && memcmp(old.replicas.nodes, c->replicas.nodes, c->replicas.count * sizeof(uint32_t)) == 0 &&
            topo_set_equal(&old.adding, &c->adding) && topo_set_equal(&old.insync, &c->insync) && topo_set_equal(&old.eligible, &c->eligible) && topo_set_equal(&old.last_known, &c->last_known))
            continue;
        o->changes[kept++] = *c;
    }
    o->change_count = kept;
}

void plan_partitions(const struct plan_input *in, struct plan *ret)
{
    struct work w = {.in = in, .v = in->view, .out = ret};

    *ret = (struct plan){0};
    if (w.v->partitions == NULL)
        return;
    topo_each_node(w.v, plan_add_seat, &w);
    w.desired = plan_effective_factor(in);
    w.hosts = topo_effective_factor(w.v, UINT32_MAX);
    w.slots = mem_zalloc(w.v->total_partitions * sizeof(w.slots[0]));
    w.wished = mem_zalloc(w.v->total_partitions * sizeof(w.wished[0]));
    w.held = mem_zalloc(w.v->total_partitions * sizeof(w.held[0]));
    if (!in->options->ignore_hold)
        topo_held(w.v, w.held);
    walk(&w, count_moves);
    walk(&w, elect_empty_replica);
    walk(&w, recover);
    walk(&w, recover_from_majority);
    walk(&w, drop_slow);
    plan_replicas(&w, PLAN_GENERAL, in->targets == NULL);
    plan_replicas(&w, PLAN_TOPICS, in->targets == NULL && in->balance_topics);
    plan_replicas(&w, PLAN_FREE, false);
    walk(&w, place_leader);
    drop_unchanged(&w);
    mem_free(w.synced);
    mem_free(w.held);
    mem_free(w.wished);
    mem_free(w.slots);
    mem_free(w.seats);
}

void plan_free(struct plan *p)
{
    mem_free(p->changes);
    mem_free(p->handovers);
    mem_free(p->ends);
    *p = (struct plan){0};
}

/* ---- by an administrator's word -------------------------------------------------------------------------------------------------------- */

int plan_recover(const struct plan_input *in, uint32_t partition, struct topo_partition_change *ret)
{
    const struct topo_partition *p = topo_partition_at(in->view, partition);
    struct topo_replica_set alive = {0};
    bool any_known = false;
    uint32_t leader;

    if (p == NULL)
        return ERR_NOT_FOUND;
    if (p->leader != 0)
        return ERR_EXISTS;
    topo_change_of(ret, p);
    if (topo_change_elect_eligible(in->view, ret))
        return 0; /* only cached keys are lost */
    for (unsigned i = 0; i < ret->replicas.count; i++)
        if (topo_node_alive(topo_node_find(in->view, ret->replicas.nodes[i])))
            topo_set_add(&alive, ret->replicas.nodes[i]);
    if (alive.count == 0)
        return ERR_NOT_FOUND;
    for (unsigned i = 0; i < alive.count; i++)
        any_known |= topo_set_has(&ret->last_known, alive.nodes[i]);
    if (!any_known)
        ret->last_known = alive; /* all were left behind alike, so the snapshot of each counts */
    leader = alive.count == 1 ? alive.nodes[0] : greatest(in, ret, &alive);
    if (leader == 0)
        return ERR_AGAIN;
    elect_by_word(ret, leader);
    ret->accepts_loss = true;
    ret->last_known.count = 0;
    if (alive.count > 1)
        ret->last_known = alive; /* it pulls what they have more of */
    return 0;
}

/* What it would give back at once, or could not serve for a while, it is not given. */
static bool may_take(const struct seat *s, const struct seat *from)
{
    return may_lead(s) && !s->n->building && (!s->n->full || (from != NULL && from->n->full));
}

uint32_t plan_handover_target(const struct plan_input *in, uint32_t partition, uint32_t to)
{
    const struct topo_partition *p = topo_partition_at(in->view, partition);
    struct work w = {.in = in, .v = in->view};
    struct topo_partition_change c;

    if (p == NULL || p->leader == 0)
        return 0;
    topo_change_of(&c, p);
    topo_each_node(w.v, plan_add_seat, &w);
    if (to == 0)
        to = handover_target(&w, &c, 2);
    if (to == p->leader || !topo_set_has(&c.insync, to) || !may_take(seat_of(&w, to), seat_of(&w, p->leader)))
        to = 0;
    mem_free(w.seats);
    return to;
}

bool plan_choose(const struct topology *v, uint32_t partition, uint32_t node, struct topo_partition_change *ret)
{
    topo_change_of(ret, topo_partition_at(v, partition));
    if (!topo_set_has(&ret->replicas, node) || (ret->replicas.nodes[0] == node && ret->chosen == node))
        return false;
    put_first(&ret->replicas, node);
    ret->chosen = node;
    return true;
}
