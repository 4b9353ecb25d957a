/* DescribeQuorum 0-2: reports the topology's Raft group as KRaft's metadata partition. Only the controller
 * knows the other members' progress. Other nodes ask it; if that fails, they report -1, as Kafka does for
 * unknown values. */
#include "protocols/kafka/access.h"

#include "base/clock.h"
#include "base/mem.h"
#include "cluster/topology/raft_progress.h"

enum { CONTROLLER_TIMEOUT_MS = 2000 };

struct progress_query {
    struct kafka_async async;
    struct bus_call call;
    int32_t controller;
};

static void put_members(const struct kafka_session *s, struct kout *o, const char *field,
                        const struct topology_group *g, int32_t reporter, bool voters)
{
    int64_t now_ms = clock_wall_ms();

    kout_array(o, field);
    for (unsigned i = 0; g != NULL && i < g->count; i++) {
        const struct topology_group_member *m = &g->members[i];
        const struct topo_node *n = topo_node_find(kafka_view(s), m->node_id);
        bool me = (int32_t)m->node_id == reporter;
        int64_t end = m->match != 0                   ? (int64_t)m->match + 1
                      : me || m->node_id == g->leader ? (int64_t)g->commit + 1
                                                      : -1;
        int64_t heard_ms = me ? now_ms : m->heard_ms_ago >= 0 ? now_ms - m->heard_ms_ago : -1;

        if (m->voter != voters)
            continue;
        kout_item(o);
        kout_i32(o, "ReplicaId", (int32_t)m->node_id);
        kout_uuid(o, "ReplicaDirectoryId", n == NULL ? NULL : n->uuid);
        kout_i64(o, "LogEndOffset", end);
        kout_i64(o, "LastFetchTimestamp", heard_ms);
        kout_i64(o, "LastCaughtUpTimestamp", end > (int64_t)g->commit ? heard_ms : -1);
    }
    kout_array_end(o);
}

/* `g` is NULL unless this is the metadata partition. */
static void put_partition(const struct kafka_session *s, struct kout *o, int32_t index,
                          const struct topology_group *g, int32_t reporter)
{
    int16_t code = g == NULL        ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION
                   : g->leader == 0 ? KAFKA_ERR_NOT_LEADER_OR_FOLLOWER
                                    : 0;

    kout_item(o);
    kout_i32(o, "PartitionIndex", index);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", NULL);
    kout_i32(o, "LeaderId", code != 0 ? -1 : (int32_t)g->leader);
    kout_i32(o, "LeaderEpoch", code != 0 ? -1 : (int32_t)g->term);
    kout_i64(o, "HighWatermark", code != 0 ? -1 : (int64_t)g->commit + 1);
    put_members(s, o, "CurrentVoters", g, reporter, true);
    put_members(s, o, "Observers", g, reporter, false);
}

static void put_node(const struct kafka_broker *b, void *o)
{
    kout_item(o);
    kout_i32(o, "NodeId", b->id);
    kout_array(o, "Listeners");
    kout_item(o);
    kout_str(o, "Name", "KAFKA");
    kout_str(o, "Host", b->at.host);
    kout_u16(o, "Port", b->at.port);
    kout_array_end(o);
}

/* `reporter` is the node whose view `group` is. */
static void reply(struct kafka_session *s, const struct kafka_request *rq, int16_t code,
                  const struct topology_group *group, int32_t reporter)
{
    struct slice topic = SLICE_NONE;
    struct kafka_reply r;
    struct kout *o;
    struct kin in;
    int32_t index = 0;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    if (kin_array(&in, "Topics") == 1 && kin_item(&in))
        topic = kin_string(&in, "TopicName");
    if (topic.data != NULL && kin_array(&in, "Partitions") == 1 && kin_item(&in))
        index = kin_i32(&in, "PartitionIndex", 0);
    else if (code == 0)
        code = KAFKA_ERR_INVALID_REQUEST; /* there is only one quorum */
    o = kafka_reply_begin(s, rq, &r);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", code == 0 ? NULL : kafka_error_text(code));
    kout_array(o, "Topics");
    if (code == 0) {
        kout_item(o);
        kout_string(o, "TopicName", topic);
        kout_array(o, "Partitions");
        put_partition(s, o, index,
                      index == 0 && slice_eq(topic, SLICE_LIT("__cluster_metadata")) ? group : NULL,
                      reporter);
        kout_array_end(o);
    }
    kout_array_end(o);
    kout_array(o, "Nodes");
    if (code == 0)
        kafka_each_broker(s, true, put_node, o);
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

static void reply_from_local_view(struct kafka_session *s, const struct kafka_request *rq, int16_t code)
{
    struct topology_group group;

    topology_group_get(s->front->options.topology, &group);
    reply(s, rq, code, &group, kafka_node_id(s));
}

static void end_query(struct kafka_async *a)
{
    struct progress_query *q = CONTAINER_OF(a, struct progress_query, async);

    bus_call_cancel(&q->call);
    kafka_async_end(a);
    mem_free(q);
}

static void controller_answered(struct bus_call *call, int err, struct slice payload)
{
    struct progress_query *q = CONTAINER_OF(call, struct progress_query, call);
    struct topology_group group;

    if (err == 0 && raft_progress_decode(payload, &group) == 0)
        reply(q->async.session, &q->async.rq, 0, &group, q->controller);
    else
        reply_from_local_view(q->async.session, &q->async.rq, 0);
    end_query(&q->async);
}

int kafka_handle_describe_quorum(struct kafka_session *s, struct kafka_request *rq)
{
    int16_t code = kafka_cluster_refusal(s, MAY_DESCRIBE);
    uint32_t controller = topology_controller(s->front->options.topology);
    struct progress_query *q;

    if (code != 0 || controller == 0 || (int32_t)controller == kafka_node_id(s) ||
        s->front->options.bus == NULL) {
        reply_from_local_view(s, rq, code);
        return KAFKA_DONE;
    }
    q = mem_zalloc(sizeof(*q));
    q->controller = (int32_t)controller;
    q->call = (struct bus_call){.worker = s->conn->worker, .done = controller_answered};
    kafka_async_begin(&q->async, s, rq, true);
    q->async.gone = end_query;
    bus_call(s->front->options.bus, controller, BUS_RAFT_PROGRESS, SLICE_NONE, CONTROLLER_TIMEOUT_MS,
             &q->call);
    return KAFKA_WAIT;
}
