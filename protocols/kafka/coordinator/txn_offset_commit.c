/* Handles TxnOffsetCommit 0-5 at the group coordinator. It first verifies the transaction with the
 * transaction coordinator, as for the first batch in a topic partition: offsets that never get a marker would
 * block the group's consumers forever. From version 5, that call adds the group to the transaction
 * (KIP-890). */
#include "protocols/kafka/access.h"
#include "protocols/kafka/memory_limits.h"
#include "protocols/kafka/coordinator/txn.h"

#include "stream/group_consumer_heartbeat.h"
#include "stream/txn_offsets.h"

struct commit {
    struct rpc_args order;
    int32_t generation;
    struct slice member, instance;
};

static void parse(const struct kafka_request *rq, struct commit *c)
{
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    c->order.kind = rq->version >= 5 ? RPC_ADD : RPC_VERIFY;
    c->order.id = kin_string(&in, "TransactionalId");
    c->order.target.name = kin_string(&in, "GroupId");
    c->order.marker.producer_id = kin_i64(&in, "ProducerId", -1);
    c->order.marker.producer_epoch = kin_i16(&in, "ProducerEpoch", -1);
    c->generation = kin_i32(&in, "GenerationId", -1);
    c->member = kin_string(&in, "MemberId");
    c->instance = kin_string(&in, "GroupInstanceId");
}

/* A producer that sends its consumer's identity is fenced with it (KIP-447). A rebalance is no error. */
static enum group_error check_member(struct kafka_session *s, struct groups *gs, struct group *group,
                                     const struct commit *c)
{
    enum group_error err;

    if (c->generation < 0 && c->member.len == 0 && c->instance.data == NULL && !group_is_share(group))
        return GROUP_OK;
    err = group_may_commit(gs, group, c->member, c->instance, c->generation, kafka_now_ms(s));
    if (err == GROUP_ERR_STALE_EPOCH) /* producers know only the classic protocol's code */
        return GROUP_ERR_ILLEGAL_GENERATION;
    return err == GROUP_ERR_REBALANCING ? GROUP_OK : err;
}

static void store(struct kafka_session *s, const struct kafka_request *rq, struct partition_guard *g,
                  const struct commit *c)
{
    struct kafka_iter w;
    struct group_offset o;

    kafka_iter_request(&w, rq, kafka_view(s), NULL);
    while (kafka_iter_next(&w))
        if (kafka_offset_read(s, &w, g->fx.now_ms, &o))
            txn_offsets_put(&g->kv, c->order.target.name, c->order.marker.producer_id, w.topic->name,
                            (uint32_t)w.index, &o);
}

/* Called with the partition locked; unlocks it. */
static int16_t commit(struct kafka_session *s, const struct kafka_request *rq, struct partition_guard *g,
                      const struct commit *c, int64_t voucher)
{
    struct slice id = c->order.target.name;
    uint32_t partition = partition_index(g->p);
    struct groups *gs = &s->front->parts[partition].groups;
    struct group *group = kafka_group_get(s, g, partition, id);
    int16_t code = KAFKA_ERR_ILLEGAL_GENERATION;

    if (group == NULL && c->generation < 0 && kafka_memory_refuses_new()) {
        code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    } else if (group == NULL && c->generation < 0) {
        group = group_add(gs, id);
        group->changed = true;
    }
    if (group != NULL)
        code = kafka_group_code(check_member(s, gs, group, c));
    if (code == 0 && !txn_offsets_vouched(&g->kv, id, c->order.marker.producer_id, voucher))
        code = KAFKA_ERR_INVALID_TXN_STATE;
    if (code == 0 && !kafka_offsets_fit(s, rq, &g->kv, id))
        code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    if (code == 0)
        store(s, rq, g, c);
    if (kafka_group_leave(s->front, g, partition, group) != 0)
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    kafka_hold_for(s, g->main, partition_guard_end(g), g->mark);
    return code;
}

static int16_t validate(struct kafka_session *s, const struct commit *c)
{
    int16_t code = kafka_txn_refusal(s, MAY_WRITE, c->order.id);

    if (code == 0)
        code = kafka_refusal(s, RULE_GROUP, MAY_READ, c->order.target.name);
    if (code == 0 && c->order.target.name.len > INT16_MAX)
        code = KAFKA_ERR_INVALID_GROUP_ID;
    if (code == 0 && c->order.marker.producer_id < 0)
        code = KAFKA_ERR_INVALID_PRODUCER_ID_MAPPING;
    if (code == 0 &&
        partition_role(partitions_get(s->front->options.partitions,
                                      kafka_group_partition(s, c->order.target.name))) < PARTITION_OPENING)
        code = KAFKA_ERR_NOT_COORDINATOR;
    return code;
}

int kafka_handle_txn_offset_commit(struct kafka_session *s, struct kafka_request *rq)
{
    const struct rpc_result *verified = NULL;
    struct partition_guard g;
    struct commit c = {0};
    int16_t code;

    parse(rq, &c);
    code = validate(s, &c);
    if (code == 0 && s->asked == NULL) {
        kafka_ask_add(s, &c.order);
        if (kafka_ask_start(s) != 0)
            return KAFKA_RETRY;
    }
    if (code == 0) {
        verified = s->asked->rpcs.results[0];
        code = rpc_is_retriable(verified->code) ? KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS : verified->code;
    }
    if (code == 0) {
        int err = kafka_enter_coordinator(s, kafka_group_partition(s, c.order.target.name), &g);

        if (err == KAFKA_RETRY)
            return KAFKA_RETRY;
        code = err != 0 ? kafka_coordinator_code(err) : commit(s, rq, &g, &c, verified->voucher);
    }
    if (code == KAFKA_ERR_INVALID_TXN_STATE && rq->version >= 4)
        code = KAFKA_ERR_TRANSACTION_ABORTABLE;
    kafka_put_committed(s, rq, code);
    return KAFKA_DONE;
}
