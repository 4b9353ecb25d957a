/* ListPartitionReassignments 0 (KIP-455). */
#include "base/mem.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_move.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin/topic_placement.h"
#include "protocols/kafka/time_slicing.h"

struct move { /* all.count 0: none */
    struct topo_replica_set all, adding, removing;
};

static struct move move_to(const struct topo_partition *p, const struct topo_replica_set *replicas)
{
    struct move m = {.all = *replicas, .adding = *replicas};

    for (unsigned i = 0; i < p->replica_count; i++) {
        topo_set_remove(&m.adding, p->members[i]);
        if (!topo_set_has(replicas, p->members[i]))
            (void)topo_set_add(&m.removing, p->members[i]);
        (void)topo_set_add(&m.all, p->members[i]);
    }
    return m;
}

/* Includes the controller's own moves. It picks the replica to remove only once the new one is in sync. */
static bool find_move(const struct topology *v, uint32_t partition, unsigned factor, struct move *ret)
{
    const struct topo_partition *p = topo_partition_at(v, partition);
    struct topo_reassignment target;

    if (p == NULL)
        return false;
    if (topo_reassignment_get(v, partition, factor, &target) && !topo_reassignment_is_met(&target, p)) {
        *ret = move_to(p, &target.replicas);
    } else if (p->adding_count != 0) {
        ret->adding = topo_adding(p);
        for (unsigned i = 0; i < (unsigned)p->replica_count + p->adding_count; i++)
            (void)topo_set_add(&ret->all, p->members[i]);
    }
    return ret->all.count != 0;
}

struct listing {
    struct kafka_turns turns;
    bool all, has_requests;
    struct buf name; /* owned: the last topic written, when listing all */
    unsigned factor; /* of the cluster */
};

/* A request that still waits for its own partition overrides the reassignment of the shared one. That one can
 * still change the replicas, so the move is not over before it is replaced. */
static struct move move_of(const struct listing *l, const struct topology *v, const struct topo_topic *t,
                           uint32_t index)
{
    const struct topo_partition *home = topo_partition_at(v, topo_topic_home(t, index));
    struct topo_reassignment requested = {0};
    struct move m = {0};

    if (home == NULL || index >= t->partitions)
        return m;
    if (!l->has_requests || topo_transit_source(v, home->index) != TRANSIT_EVACUATING ||
        !topo_topic_is_movable(v, t))
        (void)find_move(v, home->index, l->factor, &m);
    if (l->has_requests)
        requested.replicas = topo_move_request(v, t->id, index);
    if (requested.replicas.count != 0 && (m.all.count != 0 || !topo_reassignment_is_met(&requested, home)))
        return move_to(home, &requested.replicas);
    return m;
}

/* Writes all partitions if `in` is NULL, otherwise those listed at its position. */
static void put_moves(struct listing *l, const struct topology *v, const struct topo_topic *t, struct kin *in)
{
    struct kout *o = &l->turns.reply.out;
    int64_t count = in == NULL ? t->partitions : kin_list(in, "PartitionIndexes");
    bool begun = false;

    for (int64_t i = 0; i < count; i++) {
        uint32_t index = in == NULL ? (uint32_t)i : (uint32_t)kin_elem_i32(in);
        struct move m = move_of(l, v, t, index);

        if (m.all.count == 0)
            continue;
        if (!begun) {
            kout_item(o);
            kout_string(o, "Name", t->name);
            kout_array(o, "Partitions");
            begun = true;
        }
        kout_item(o);
        kout_i32(o, "PartitionIndex", (int32_t)index);
        kafka_put_nodes(o, "Replicas", &m.all);
        kafka_put_nodes(o, "AddingReplicas", &m.adding);
        kafka_put_nodes(o, "RemovingReplicas", &m.removing);
    }
    if (begun)
        kout_array_end(o);
}

static bool next_topic(struct kafka_session *s, struct listing *l)
{
    const struct topology *v = kafka_view(s);
    const struct topo_topic *t;

    if (!l->all && !kin_item(&l->turns.in))
        return false;
    t = l->all ? topo_topic_after(v, buf_slice(&l->name))
               : topo_topic_find(v, kin_string(&l->turns.in, "Name"));
    if (t == NULL)
        return !l->all;
    put_moves(l, v, t, l->all ? NULL : &l->turns.in);
    buf_clear(&l->name);
    buf_put_slice(&l->name, t->name);
    return true;
}

static void listing_free(struct kafka_turns *t)
{
    struct listing *l = CONTAINER_OF(t, struct listing, turns);

    buf_fini(&l->name);
    mem_free(l);
}

/* Returns whether there are reassignments to report. */
static bool begin_listing(struct kafka_session *s, const struct kafka_request *rq)
{
    const struct topology *v = kafka_view(s);
    struct listing *l = mem_zalloc(sizeof(*l));
    int16_t refusal = kafka_cluster_refusal(s, MAY_DESCRIBE);
    bool moving = topo_has_topic_moves(v);

    kafka_turns_begin(s, rq, &l->turns, listing_free);
    l->factor = kafka_replication_factor(s);
    l->has_requests = moving;
    l->all = kin_array(&l->turns.in, "Topics") < 0;
    for (uint32_t i = 0; !moving && i < v->total_partitions; i++)
        moving = find_move(v, i, l->factor, &(struct move){0});
    kout_i32(&l->turns.reply.out, "ThrottleTimeMs", 0);
    kout_i16(&l->turns.reply.out, "ErrorCode", refusal);
    kout_str(&l->turns.reply.out, "ErrorMessage", NULL);
    kout_array(&l->turns.reply.out, "Topics");
    return moving && refusal == 0;
}

int kafka_handle_list_partition_reassignments(struct kafka_session *s, struct kafka_request *rq)
{
    bool moving = s->turns != NULL || begin_listing(s, rq);
    struct listing *l = CONTAINER_OF(kafka_turns_resume(s, rq), struct listing, turns);

    while (moving && next_topic(s, l))
        if (kafka_turn_is_over(&l->turns))
            return kafka_turns_yield(&l->turns);
    kout_array_end(&l->turns.reply.out);
    return kafka_turns_end(&l->turns);
}
