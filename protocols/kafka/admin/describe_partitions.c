/* DescribeTopicPartitions 0 (KIP-966): topics in order of name, a page of partitions at a time. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"

#define PAGE_MAX 2000 /* max.request.partition.size.limit */

struct page {
    struct kafka_session *s;
    struct kout *o;
    int32_t room;
    struct slice topic; /* cursor: the start of this page, or of the next once it is full */
    int32_t index;
    bool full;
};

static void put_partition(struct page *p, const struct topo_topic *t, uint32_t index)
{
    struct kafka_leadership l = kafka_leadership_of(p->s, topo_topic_home(t, index));
    struct kafka_replicas sets = kafka_replicas_of(p->s, &l);
    struct topo_replica_set eligible = {0}, last_known = {0};

    if (l.record != NULL) {
        eligible = topo_eligible(l.record);
        last_known = topo_last_known(l.record);
    }
    kout_item(p->o);
    kout_i16(p->o, "ErrorCode", 0);
    kout_i32(p->o, "PartitionIndex", (int32_t)index);
    kout_i32(p->o, "LeaderId", l.leader);
    kout_i32(p->o, "LeaderEpoch", l.epoch);
    kafka_put_nodes(p->o, "ReplicaNodes", &sets.all);
    kafka_put_nodes(p->o, "IsrNodes", &sets.insync);
    kafka_put_nodes(p->o, "EligibleLeaderReplicas", &eligible);
    kafka_put_nodes(p->o, "LastKnownElr", &last_known);
    kafka_put_nodes(p->o, "OfflineReplicas", &sets.offline);
}

/* If `t` is NULL, `code` has the error. */
static void put_topic(struct page *p, struct slice name, const struct topo_topic *t, int16_t code)
{
    uint32_t index = slice_eq(name, p->topic) ? (uint32_t)p->index : 0;

    if (p->room != 0) {
        kout_item(p->o);
        kout_i16(p->o, "ErrorCode", code);
        kout_string(p->o, "Name", name);
        kout_uuid(p->o, "TopicId", t == NULL ? NULL : t->uuid);
        kout_bool(p->o, "IsInternal", t != NULL && kafka_topic_is_internal(name));
        kout_array(p->o, "Partitions");
        for (; t != NULL && index < t->partitions && p->room != 0; p->room--)
            put_partition(p, t, index++);
        kout_array_end(p->o);
        kout_i32(p->o, "TopicAuthorizedOperations",
                 t == NULL ? KAFKA_NOT_ASKED : kafka_authorized_operations(p->s, RULE_TOPIC, name));
        if (t == NULL || index >= t->partitions)
            return;
    }
    p->full = true;
    p->topic = name;
    p->index = (int32_t)index;
}

static void put_all(struct page *p)
{
    const struct topology *v = kafka_view(p->s);
    const struct topo_topic *t = topo_topic_find(v, p->topic);

    for (t = t != NULL ? t : topo_topic_after(v, p->topic); t != NULL && !p->full;
         t = topo_topic_after(v, t->name))
        if (kafka_allows(p->s, RULE_TOPIC, MAY_DESCRIBE, t->name))
            put_topic(p, t->name, t, 0);
}

static void put_named(struct page *p, struct slice *names, size_t count)
{
    qsort(names, count, sizeof(*names), slice_order);
    for (size_t i = 0; i < count && !p->full; i++) {
        const struct topo_topic *t = topo_topic_find(kafka_view(p->s), names[i]);
        int16_t code;

        if (slice_cmp(names[i], p->topic) < 0 || (i != 0 && slice_eq(names[i], names[i - 1])))
            continue;
        code =
            p->index < 0 ? KAFKA_ERR_INVALID_REQUEST : kafka_topic_refusal(p->s, MAY_DESCRIBE, t, names[i]);
        if (code == 0 && t == NULL)
            code = kafka_topic_name_ok(names[i]) ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION
                                                 : KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
        put_topic(p, names[i], code == 0 ? t : NULL, code);
    }
}

int kafka_handle_describe_topic_partitions(struct kafka_session *s, struct kafka_request *rq)
{
    struct page p = {.s = s, .topic = SLICE_LIT("")};
    struct kafka_reply r;
    struct slice *names;
    struct kin in;
    int64_t count;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    count = kin_array(&in, "Topics");
    if (count > KAFKA_ADMIN_ITEMS_MAX)
        return ERR_TOO_LARGE;
    names = mem_calloc((size_t)count + 1, sizeof(*names));
    for (unsigned i = 0; kin_item(&in); i++)
        names[i] = kin_string(&in, "Name");
    p.room = kin_i32(&in, "ResponsePartitionLimit", PAGE_MAX);
    p.room = p.room < 1 ? 1 : MIN_OF(p.room, PAGE_MAX);
    kin_struct(&in, "Cursor");
    while (kin_item(&in)) {
        p.topic = kin_string(&in, "TopicName");
        p.index = kin_i32(&in, "PartitionIndex", 0);
    }
    p.o = kafka_reply_begin(s, rq, &r);
    kout_i32(p.o, "ThrottleTimeMs", 0);
    kout_array(p.o, "Topics");
    if (count != 0)
        put_named(&p, names, (size_t)count);
    else if (p.index >= 0)
        put_all(&p);
    kout_array_end(p.o);
    if (p.full) {
        kout_struct(p.o, "NextCursor");
        kout_string(p.o, "TopicName", p.topic);
        kout_i32(p.o, "PartitionIndex", p.index);
        kout_struct_end(p.o);
    } else {
        kout_struct_null(p.o, "NextCursor");
    }
    kafka_reply_end(s, &r);
    mem_free(names);
    return KAFKA_DONE;
}
