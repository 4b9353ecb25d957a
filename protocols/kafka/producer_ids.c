/* InitProducerId 0-5 (KIP-98): ids come from the topology in blocks of a thousand a node and are never given
 * twice (rule 14). A transactional id is its coordinator's matter (txn_requests.c). */
#include "cluster/topology/cluster_link.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/coordinator/txn.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"

#define BLOCK 1000

struct id_block {
    struct kafka_async async;
    struct topology_proposal proposal;
    struct kafka_front *front;
};

static void block_arrived(struct topology_proposal *p)
{
    struct id_block *b = CONTAINER_OF(p, struct id_block, proposal);

    if (p->err == 0) { /* two may ask at once: the earlier block's rest is left unused */
        mutex_lock(&b->front->ids_mu);
        if (b->front->ids_next == b->front->ids_end) {
            b->front->ids_next = p->producer_id;
            b->front->ids_end = p->producer_id + BLOCK;
        }
        mutex_unlock(&b->front->ids_mu);
    }
    buf_fini(&p->command);
    kafka_retry(&b->async, p->err);
    mem_free(b);
}

int64_t kafka_take_producer_id(void *front)
{
    struct kafka_front *f = front;
    uint32_t generation = topology_pin(f->options.topology)->link_generation;
    int64_t id = -1;

    topology_unpin(f->options.topology);
    mutex_lock(&f->ids_mu);
    if (generation > f->ids_generation) { /* the former source may have issued these ids */
        f->ids_generation = generation;
        f->ids_next = f->ids_end;
    }
    if (f->ids_next != f->ids_end)
        id = f->ids_next++;
    mutex_unlock(&f->ids_mu);
    return id;
}

int kafka_ask_producer_ids(struct kafka_session *s)
{
    struct id_block *b;

    if (s->retried && s->retry_err != 0)
        return 0;
    b = mem_zalloc(sizeof(*b));
    kafka_retry_later(s, &b->async);
    b->front = s->front;
    b->proposal.worker = s->conn->worker;
    b->proposal.done = block_arrived;
    topo_cmd_allocate_producer_ids(&b->proposal.command, BLOCK);
    topology_propose(s->front->options.topology, &b->proposal);
    return KAFKA_RETRY;
}

int kafka_put_producer_id(struct kafka_session *s, const struct kafka_request *rq, int16_t code, struct txn_producer p)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", code);
    kout_i64(o, "ProducerId", code == 0 ? p.id : -1);
    kout_i16(o, "ProducerEpoch", code == 0 ? p.epoch : -1);
    kout_i64(o, "OngoingTxnProducerId", -1);
    kout_i16(o, "OngoingTxnProducerEpoch", -1);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

int kafka_handle_init_producer_id(struct kafka_session *s, struct kafka_request *rq)
{
    struct kin in;
    int16_t code;
    int64_t id = -1;

    if (topo_is_standby(kafka_view(s))) /* librdkafka would retry POLICY_VIOLATION indefinitely */
        return kafka_put_producer_id(s, rq, KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED, (struct txn_producer){-1, -1});
    kin_init(&in, rq->api->request, rq->version, rq->body);
    if (kin_string(&in, "TransactionalId").data != NULL)
        return kafka_txn_init(s, rq);
    code = kafka_idempotence_refusal(s);
    if (code == 0 && engine_budget_exhausted(ENGINE_TOPICS, ENGINE_MEMORY))
        code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    if (code == 0) {
        id = kafka_take_producer_id(s->front);
        if (id < 0 && kafka_ask_producer_ids(s) != 0)
            return KAFKA_RETRY;
        if (id < 0)
            code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    }
    return kafka_put_producer_id(s, rq, code, (struct txn_producer){id, 0});
}
