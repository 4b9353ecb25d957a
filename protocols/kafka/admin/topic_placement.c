#include "protocols/kafka/admin/topic_placement.h"

#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"

enum mode { MODE_AUTO, MODE_SHARED, MODE_REQUESTED, MODE_DEDICATED }; /* as in options.def */

#define REFUSE(item, ...) kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT, __VA_ARGS__)

struct topo_replica_set kafka_read_replicas(const struct topology *v, struct kin *in, int64_t count,
                                            struct kafka_admin_item *item)
{
    struct topo_replica_set list = {0};

    if (item->code == 0 && count == 0)
        REFUSE(item, "The manual partition assignment includes an empty replica list.");
    for (int64_t i = 0; i < count; i++) {
        int32_t node = kin_elem_i32(in);
        const struct topo_node *n = topo_node_find(v, (uint32_t)node);

        if (item->code != 0)
            continue;
        if (n == NULL)
            REFUSE(item,
                   "The manual partition assignment includes broker %d, but no such broker is registered.",
                   node);
        else if (n->drain == TOPO_DRAIN_REPLICAS)
            REFUSE(item, "Broker %d is being drained.", node);
        else if (topo_set_has(&list, n->id))
            REFUSE(item, "The manual partition assignment includes the broker %d more than once.", node);
        else if (list.count == TOPO_FACTOR_MAX)
            REFUSE(item, "A partition can have at most %d replicas.", TOPO_FACTOR_MAX);
        else
            topo_set_add(&list, n->id);
    }
    return list;
}

static bool all_fenced(const struct topology *v, const struct topo_replica_set *list)
{
    for (unsigned i = 0; i < list->count; i++)
        if (topo_node_find(v, list->nodes[i])->state != TOPO_NODE_FENCED)
            return false;
    return true;
}

static void store_list(struct kafka_assignment *a, uint32_t index, const struct topo_replica_set *list)
{
    size_t at = (size_t)4 * index * list->count;

    if (a->factor == 0)
        a->factor = list->count;
    if (list->count != a->factor) {
        REFUSE(&a->refusal,
               "The manual partition assignment includes a partition with %u replica(s), but this is not "
               "consistent with previous partitions, which have %u replica(s).",
               list->count, a->factor);
        return;
    }
    while (a->lists.len < (size_t)4 * a->count * a->factor)
        buf_put_be32(&a->lists, 0);
    if (index >= a->count || be32_get(a->lists.data + at) != 0) {
        REFUSE(&a->refusal, "partitions should be a consecutive 0-based integer sequence");
        return;
    }
    for (size_t i = 0; i < list->count; i++)
        be32_put(a->lists.data + at + 4 * i, list->nodes[i]);
}

void kafka_read_assignment(const struct topology *v, struct kin *in, bool indexed,
                           struct kafka_assignment *ret)
{
    int64_t count = kin_array(in, "Assignments");

    *ret = (struct kafka_assignment){.count = count < 0 ? 0 : (uint32_t)count};
    if (count > KAFKA_TOPIC_PARTITIONS_MAX)
        REFUSE(&ret->refusal, "A topic can have at most %d partitions.", KAFKA_TOPIC_PARTITIONS_MAX);
    for (uint32_t nth = 0; kin_item(in); nth++) {
        uint32_t index = indexed ? (uint32_t)kin_i32(in, "PartitionIndex", 0) : nth;
        struct topo_replica_set list = kafka_read_replicas(v, in, kin_list(in, "BrokerIds"), &ret->refusal);

        if (ret->refusal.code == 0 && all_fenced(v, &list))
            REFUSE(&ret->refusal,
                   "All brokers specified in the manual partition assignment for partition %u are fenced.",
                   index);
        if (ret->refusal.code == 0)
            store_list(ret, index, &list);
    }
}

/* On one node every topic must ask for one replica, which says nothing about a larger cluster. */
static enum mode mode_of(const struct kafka_session *s)
{
    const struct topology *v = kafka_view(s);
    enum mode mode = (enum mode)KAFKA_CONFIG(s, kafka_topic_placement);

    if (v->nodes.count < 2)
        return MODE_SHARED;
    return mode == MODE_AUTO ? MODE_REQUESTED : mode;
}

static struct topo_placement own_lists(const struct kafka_session *s, unsigned factor, struct slice lists)
{
    return (struct topo_placement){(uint8_t)factor, (uint32_t)KAFKA_CONFIG(s, kafka_max_dedicated_partitions),
                                   lists};
}

struct topo_placement kafka_default_placement(const struct kafka_session *s)
{
    return mode_of(s) == MODE_DEDICATED ? own_lists(s, 0, SLICE_NONE) : (struct topo_placement){0};
}

/* Whether the lists name the replicas that the topic partitions get by their hash. */
static bool matches_hashed(const struct kafka_session *s, struct topo_topic t, uint32_t first,
                           const struct kafka_assignment *manual)
{
    struct reader r = reader_of(buf_slice(&manual->lists));

    t.hash_modulus = s->front->partition_count;
    for (uint32_t i = 0; i < manual->count; i++) {
        const struct topo_partition *p = topo_partition_at(kafka_view(s), topo_topic_home(&t, first + i));

        for (unsigned k = 0; p != NULL && k < manual->factor; k++)
            if (p->replica_count != manual->factor || !topo_is_replica(p, reader_be32(&r)))
                return false;
    }
    return true;
}

static struct topo_placement place_manually(const struct kafka_session *s, const struct topo_topic *t,
                                            uint32_t first, const struct kafka_assignment *manual,
                                            struct kafka_admin_item *item)
{
    const struct topology *v = kafka_view(s);
    unsigned own = topo_topic_own_factor(v, t),
             factor = own != 0 ? topo_effective_factor(v, own) : kafka_replication_factor(s);

    if (first != 0 && manual->factor != factor)
        REFUSE(item, "The manual partition assignment has %u replica(s) per partition, but the topic has %u.",
               manual->factor, factor);
    else if (v->nodes.count > 1 && !topo_is_redis_stream(t))
        return own_lists(s, manual->factor, buf_slice(&manual->lists));
    else if (!matches_hashed(s, *t, first, manual))
        REFUSE(item, "%s",
               topo_is_redis_stream(t) ? "a topic with " TOPO_REDIS_STREAM " has the replicas of its key"
                                       : "a manual assignment must name this cluster's only node");
    return (struct topo_placement){0};
}

struct topo_placement kafka_placement_of(const struct kafka_session *s, const struct topo_topic *t,
                                         uint32_t first, const struct kafka_assignment *manual,
                                         struct kafka_admin_item *item)
{
    const struct topology *v = kafka_view(s);
    unsigned own = topo_topic_own_factor(v, t);

    if (manual->count != 0)
        return place_manually(s, t, first, manual, item);
    if (own != 0)
        return own_lists(s, own, SLICE_NONE);
    if (first != 0 || t->replication_factor < 0)
        return kafka_default_placement(s);
    if (t->replication_factor > TOPO_FACTOR_MAX)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR,
                         "the replication factor must be at most %d", TOPO_FACTOR_MAX);
    else if (mode_of(s) != MODE_SHARED && !topo_is_redis_stream(t))
        return own_lists(s, (unsigned)t->replication_factor, SLICE_NONE);
    else if (topo_factor_is_below(v, t->replication_factor))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REPLICATION_FACTOR,
                         "the replication factor " TOPO_FACTOR_TOO_LOW);
    return (struct topo_placement){0};
}
