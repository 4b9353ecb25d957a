/* AlterPartitionReassignments 0-1 and ListPartitionReassignments 0 (KIP-455). Replicas belong to the GoMsg
 * partition that owns the topic partition, so a reassignment applies to that whole partition
 * (cluster/topology/reassignment.h), and all entries of a request that map to it must agree (rule 23).
 * A dedicated partition has one topic partition, and only its replication factor can change. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin/topic_placement.h"
#include "protocols/kafka/time_slicing.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/reassignment.h"

unsigned kafka_replication_factor(const struct kafka_session *s)
{
    const struct topology *v = kafka_view(s);

    return topo_effective_factor(v, v->replication_factor != 0
                                        ? v->replication_factor
                                        : (unsigned)KAFKA_CONFIG(s, cluster_replication_factor));
}

/* ---- AlterPartitionReassignments: an item for each partition; `partitions` is 1 when it is named ---- */

struct asked {
    struct topo_replica_set replicas; /* empty: cancel */
    struct slice topic;               /* borrowed from the request */
};

static unsigned factor_of(const struct kafka_session *s, const struct topo_partition *p)
{
    return p == NULL || p->factor == 0 ? kafka_replication_factor(s) : p->factor;
}

static void check_factor(const struct kafka_session *s, uint32_t partition, unsigned count, bool may_change,
                         struct kafka_admin_item *item)
{
    const struct topo_partition *p = topo_partition_at(kafka_view(s), partition);
    unsigned factor = factor_of(s, p);

    if (item->code != 0 || count == 0 || count == factor)
        return;
    if (p == NULL || p->use != TOPO_USE_DEDICATED)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                         "This topic partition shares its %u replicas with other data, so their number "
                         "cannot change; see kafka.topic_placement and cluster.replication_factor.",
                         factor);
    else if (!may_change)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR,
                         "The replication factor is changed from %u to %u", factor, count);
}

static struct kafka_admin_item *item_of(struct kafka_admin *a, const struct kafka_iter *w)
{
    if (w->topic == NULL || (uint32_t)w->index >= w->topic->partitions ||
        topo_topic_home(w->topic, (uint32_t)w->index) >= a->count - 1)
        return NULL;
    return &a->items[topo_topic_home(w->topic, (uint32_t)w->index)];
}

static void answer_alter(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    const struct kafka_admin_item *whole = &a->items[a->count - 1];
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);
    struct kafka_iter w;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_bool(o, "AllowReplicationFactorChange", kin_bool(&in, "AllowReplicationFactorChange", true));
    kafka_admin_tell(o, whole);
    kout_array(o, "Responses");
    kafka_iter_begin(&w, &in, kafka_view(s), NULL);
    while (whole->code == 0 && kafka_iter_next(&w)) {
        const struct kafka_admin_item *item = item_of(a, &w);

        if (w.first && w.nth != 0)
            kout_array_end(o);
        if (w.first) {
            kout_item(o);
            kout_string(o, "Name", w.ref.name);
            kout_array(o, "Partitions");
        }
        kout_item(o);
        kout_i32(o, "PartitionIndex", w.index);
        if (item != NULL && item->partitions == 1) {
            kafka_admin_tell(o, item);
        } else {
            kout_i16(o, "ErrorCode", KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
            kout_str(o, "ErrorMessage", kafka_error_text(KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION));
        }
    }
    if (o->depth == 2)
        kout_array_end(o);
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

static void reassign(struct kafka_session *s, struct kafka_admin *a, uint32_t partition,
                     const struct topo_replica_set *asked, struct slice topic)
{
    const struct topology *v = kafka_view(s);
    struct kafka_leadership l = kafka_leadership_of(s, partition);
    struct kafka_admin_item *item = &a->items[partition];
    struct topo_reassignment target = {*asked, kafka_replicas_of(s, &l).all}, was;
    bool requested =
        l.record != NULL && topo_reassignment_get(v, partition, kafka_replication_factor(s), &was);
    bool moving = requested && !topo_reassignment_is_met(&was, l.record);

    if (moving)
        target.origin = was.origin;
    if (asked->count == 0)
        target.replicas = target.origin;
    if (asked->count == 0 && !moving)
        (void)kafka_admin_refused(item, KAFKA_ERR_NO_REASSIGNMENT_IN_PROGRESS);
    else if (!moving && topo_set_same_order(asked, &target.origin) &&
             (requested || l.record == NULL || v->level < TOPO_REASSIGNMENT_LEVEL))
        return; /* otherwise even the current replicas are stored, so that balancing leaves them */
    else if (l.record == NULL)
        (void)kafka_admin_refused(item, KAFKA_ERR_LEADER_NOT_AVAILABLE);
    else if (v->level < TOPO_REASSIGNMENT_LEVEL)
        kafka_admin_fail(item, KAFKA_ERR_UNSUPPORTED_VERSION,
                         "this needs a newer version on all nodes of the cluster");
    if (item->code != 0 || l.record == NULL)
        return;
    if (l.record->use != TOPO_USE_GENERAL) /* after a deletion, another topic may have the partition */
        topo_cmd_guard(&item->proposal.command, v, TOPO_OF_TOPIC, topic);
    topo_cmd_reassignment(&item->proposal.command, partition, &target);
    kafka_admin_propose(a, item);
}

int kafka_handle_alter_partition_reassignments(struct kafka_session *s, struct kafka_request *rq)
{
    uint32_t count = kafka_view(s)->total_partitions;
    struct asked *asked;
    struct kafka_admin_item *whole;
    struct kin in;
    bool may_change;
    struct kafka_admin *a;
    struct kafka_iter w;

    for (kafka_iter_request(&w, rq, NULL, NULL); kafka_iter_next(&w);)
        if (w.nth >= KAFKA_ADMIN_PARTITIONS_MAX)
            return ERR_TOO_LARGE;
    a = kafka_admin_begin(s, rq, count + 1, answer_alter);
    whole = &a->items[count];
    if (kafka_admin_refused(whole, kafka_cluster_refusal(s, MAY_ALTER)))
        return kafka_admin_run(a);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    may_change = kin_bool(&in, "AllowReplicationFactorChange", true);
    asked = mem_calloc(count, sizeof(*asked));
    for (kafka_iter_request(&w, rq, kafka_view(s), NULL); kafka_iter_next(&w);) {
        struct kafka_admin_item *item = item_of(a, &w), line = {0};
        struct topo_replica_set replicas =
            kafka_read_replicas(kafka_view(s), w.in, kin_list(w.in, "Replicas"), &line);

        if (item == NULL || item->code != 0)
            continue;
        check_factor(s, (uint32_t)(item - a->items), replicas.count, may_change, &line);
        if (line.code != 0)
            kafka_admin_fail(item, line.code, "%s", line.why);
        else if (item->partitions == 1 && !topo_set_same_order(&replicas, &asked[item - a->items].replicas))
            kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT,
                             "Partition %td of the cluster owns %.*s-%d and others of this request, whose "
                             "replicas differ; it moves as a whole.",
                             item - a->items, (int)MIN_OF(w.ref.name.len, (size_t)70),
                             (const char *)w.ref.name.data, w.index);
        item->partitions = 1;
        asked[item - a->items] = (struct asked){replicas, w.ref.name};
    }
    for (uint32_t i = 0; i < count; i++)
        if (a->items[i].partitions == 1 && a->items[i].code == 0)
            reassign(s, a, i, &asked[i].replicas, asked[i].topic);
    mem_free(asked);
    return kafka_admin_run(a);
}

/* ---- ListPartitionReassignments ---- */

struct move { /* all.count 0: none */
    struct topo_replica_set all, adding, removing;
};

/* Includes the controller's own moves. It picks the replica to remove only once the new one is in sync. */
static bool find_move(const struct kafka_session *s, uint32_t partition, unsigned factor, struct move *ret)
{
    const struct topo_partition *p = topo_partition_at(kafka_view(s), partition);
    struct topo_reassignment target;

    if (p == NULL)
        return false;
    if (topo_reassignment_get(kafka_view(s), partition, factor, &target) &&
        !topo_reassignment_is_met(&target, p)) {
        ret->all = ret->adding = target.replicas;
        for (unsigned i = 0; i < p->replica_count; i++) {
            topo_set_remove(&ret->adding, p->members[i]);
            if (!topo_set_has(&target.replicas, p->members[i]))
                (void)topo_set_add(&ret->removing, p->members[i]);
            (void)topo_set_add(&ret->all, p->members[i]);
        }
    } else if (p->adding_count != 0) {
        ret->adding = topo_adding(p);
        for (unsigned i = 0; i < (unsigned)p->replica_count + p->adding_count; i++)
            (void)topo_set_add(&ret->all, p->members[i]);
    }
    return ret->all.count != 0;
}

struct listing {
    struct kafka_turns turns;
    bool all;
    struct buf name; /* owned: the last topic written, when listing all */
    uint32_t count;  /* of partitions when the request arrived */
    struct move moves[];
};

/* Writes all partitions if `in` is NULL, otherwise those listed at its position. */
static void put_moves(struct listing *l, const struct topo_topic *t, struct kin *in)
{
    struct kout *o = &l->turns.reply.out;
    int64_t count = in == NULL ? t->partitions : kin_list(in, "PartitionIndexes");
    bool begun = false;

    for (int64_t i = 0; i < count; i++) {
        uint32_t index = in == NULL ? (uint32_t)i : (uint32_t)kin_elem_i32(in);
        uint32_t home = topo_topic_home(t, index);
        const struct move *m = home < l->count ? &l->moves[home] : NULL;

        if (index >= t->partitions || m == NULL || m->all.count == 0)
            continue;
        if (!begun) {
            kout_item(o);
            kout_string(o, "Name", t->name);
            kout_array(o, "Partitions");
            begun = true;
        }
        kout_item(o);
        kout_i32(o, "PartitionIndex", (int32_t)index);
        kafka_put_nodes(o, "Replicas", &m->all);
        kafka_put_nodes(o, "AddingReplicas", &m->adding);
        kafka_put_nodes(o, "RemovingReplicas", &m->removing);
    }
    if (begun)
        kout_array_end(o);
}

static bool next_topic(struct kafka_session *s, struct listing *l)
{
    const struct topo_topic *t;

    if (!l->all && !kin_item(&l->turns.in))
        return false;
    t = l->all ? topo_topic_after(kafka_view(s), buf_slice(&l->name))
               : topo_topic_find(kafka_view(s), kin_string(&l->turns.in, "Name"));
    if (t == NULL)
        return !l->all;
    put_moves(l, t, l->all ? NULL : &l->turns.in);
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
    uint32_t count = kafka_view(s)->total_partitions;
    struct listing *l = mem_zalloc(sizeof(*l) + count * sizeof(l->moves[0]));
    int16_t refusal = kafka_cluster_refusal(s, MAY_DESCRIBE);
    unsigned factor = kafka_replication_factor(s), moving = 0;

    kafka_turns_begin(s, rq, &l->turns, listing_free);
    l->count = count;
    l->all = kin_array(&l->turns.in, "Topics") < 0;
    for (uint32_t i = 0; refusal == 0 && i < count; i++)
        moving += find_move(s, i, factor, &l->moves[i]);
    kout_i32(&l->turns.reply.out, "ThrottleTimeMs", 0);
    kout_i16(&l->turns.reply.out, "ErrorCode", refusal);
    kout_str(&l->turns.reply.out, "ErrorMessage", NULL);
    kout_array(&l->turns.reply.out, "Topics");
    return moving != 0;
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
