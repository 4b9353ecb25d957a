/* Handles producers' requests to the transaction coordinator: InitProducerId with a transactional id,
 * AddPartitionsToTxn 0-3, AddOffsetsToTxn 0-4, EndTxn 0-5. A response is sent only after the state that it
 * reports is committed (rule 14).
 *
 * EndTxn also waits for the markers to commit, unless that takes seconds. The producer's next transaction is
 * then not rejected, and consumers see this one immediately. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/memory_limits.h"
#include "protocols/kafka/coordinator/txn.h"

#include "base/err.h"

int16_t kafka_txn_code(enum txn_error err)
{
    static const int16_t codes[] = {
        [TXN_OK] = KAFKA_ERR_NONE,
        [TXN_ERR_UNKNOWN_PRODUCER] = KAFKA_ERR_INVALID_PRODUCER_ID_MAPPING,
        [TXN_ERR_FENCED] = KAFKA_ERR_INVALID_PRODUCER_EPOCH,
        [TXN_ERR_BUSY] = KAFKA_ERR_CONCURRENT_TRANSACTIONS,
        [TXN_ERR_STATE] = KAFKA_ERR_INVALID_TXN_STATE,
        [TXN_ERR_NO_ID] = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE,
    };

    return codes[err];
}

int16_t kafka_txn_refusal(struct kafka_session *s, uint32_t operation, struct slice id)
{
    int16_t code = kafka_refusal(s, RULE_TRANSACTIONAL_ID, operation, id);

    if (code != 0)
        return code;
    if (id.len == 0 || id.len > INT16_MAX)
        return KAFKA_ERR_INVALID_REQUEST;
    return 0;
}

/* State of one request to the coordinator. */
struct txn_call {
    struct kafka_session *s;
    const struct kafka_request *rq;
    struct kin in;
    struct slice id;
    struct txn_producer by;
    int16_t code;
    struct partition_guard g;
    struct txn t;
    struct txn_ids ids;
};

static void begin(struct txn_call *v, struct kafka_session *s, const struct kafka_request *rq)
{
    *v = (struct txn_call){.s = s, .rq = rq, .ids = {kafka_take_producer_id, s->front}};
    kin_init(&v->in, rq->api->request, rq->version, rq->body);
    v->id = kin_string(&v->in, "TransactionalId");
    v->code = kafka_txn_refusal(s, MAY_WRITE, v->id);
}

static void read_producer(struct txn_call *v)
{
    v->by.id = kin_i64(&v->in, "ProducerId", -1);
    v->by.epoch = kin_i16(&v->in, "ProducerEpoch", -1);
}

/* The caller must pass on KAFKA_RETRY. Otherwise the partition is locked, unless v->code is set. */
static int enter(struct txn_call *v)
{
    int err = v->code != 0 ? 0 : kafka_enter_coordinator(v->s, kafka_group_partition(v->s, v->id), &v->g);

    if (err == KAFKA_RETRY)
        return KAFKA_RETRY;
    if (err != 0)
        v->code = kafka_coordinator_code(err);
    if (v->code == 0)
        (void)kafka_txn_load(v->s->front, &v->g, v->id, &v->t);
    return 0;
}

/* Returns false if nothing was stored or the outcome is unknown. */
static bool leave(struct txn_call *v, enum txn_error err)
{
    int fenced_since = v->rq->api->key == KAFKA_API_INIT_PRODUCER_ID ? 4 : 2; /* KIP-588 */

    if (partition_leave(&v->g) != 0) {
        v->code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
        return false;
    }
    v->code = kafka_txn_code(err);
    if (err == TXN_ERR_FENCED && v->rq->version >= fenced_since)
        v->code = KAFKA_ERR_PRODUCER_FENCED;
    return true;
}

/* Delays the response even if nothing was written: the request may be a retry of an uncommitted one. */
static void await_commit(struct txn_call *v)
{
    kafka_hold_for(v->s, v->g.main, partition_guard_end(&v->g), v->g.mark);
}

/* ---- InitProducerId ----------------------------------------------------------------------- */

static void retry_init(struct txn_ending *e)
{
    kafka_retry(&e->async, ERR_BUSY);
}

/* Tries once to complete the previous producer instance's transaction first; Kafka makes the client retry. */
static int init_producer(struct txn_call *v, int32_t timeout_ms, bool may_end)
{
    struct txn_ending *e = NULL;
    enum txn_error err;

    if (enter(v) != 0)
        return KAFKA_RETRY;
    if (v->code != 0)
        return 0;
    if (v->t.producer.id < 0 && kafka_memory_refuses_new()) {
        (void)partition_leave(&v->g);
        v->code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
        return 0;
    }
    err = txn_init(&v->g.kv, &v->t, v->by, timeout_ms, &v->ids);
    if (err == TXN_ERR_BUSY)
        kafka_txn_watch(v->s->front, &v->g, &v->t);
    if (err == TXN_ERR_BUSY && may_end)
        e = kafka_ending_new(v->s->front, &v->g, &v->t);
    if (!leave(v, err)) {
        kafka_ending_free(e);
        return 0;
    }
    if (err == TXN_ERR_NO_ID)
        return kafka_ask_producer_ids(v->s);
    if (e == NULL) {
        await_commit(v);
        return 0;
    }
    if (kafka_ending_start(e)) {
        kafka_ending_free(e);
        return ERR_AGAIN;
    }
    e->done = retry_init;
    kafka_retry_later(v->s, &e->async);
    return KAFKA_RETRY;
}

int kafka_txn_init(struct kafka_session *s, struct kafka_request *rq)
{
    struct txn_call v;
    int32_t timeout_ms;
    int outcome;

    begin(&v, s, rq);
    timeout_ms = kin_i32(&v.in, "TransactionTimeoutMs", 0);
    read_producer(&v);
    if (v.code == 0 && (v.by.id < 0) != (v.by.epoch < 0))
        v.code = KAFKA_ERR_INVALID_REQUEST;
    if (v.code == 0 && (timeout_ms <= 0 || timeout_ms > KAFKA_CONFIG(s, kafka_transaction_max_timeout_ms)))
        v.code = KAFKA_ERR_INVALID_TRANSACTION_TIMEOUT;
    outcome = init_producer(&v, timeout_ms, s->retry_err != ERR_BUSY);
    if (outcome == ERR_AGAIN) {
        v.code = 0;
        outcome = init_producer(&v, timeout_ms, false);
    }
    return outcome == KAFKA_RETRY ? KAFKA_RETRY : kafka_put_producer_id(s, rq, v.code, v.t.producer);
}

/* ---- AddPartitionsToTxn, AddOffsetsToTxn -------------------------------------------------- */

/* If `group` is NULL, adds the request's topic partitions. */
static int add(struct txn_call *v, const struct txn_target *group)
{
    struct kafka_iter w;
    enum txn_error err;

    if (enter(v) != 0)
        return KAFKA_RETRY;
    if (v->code != 0)
        return 0;
    err = txn_begin(&v->g.kv, &v->t, v->by, false);
    if (err == TXN_OK)
        kafka_txn_watch(v->s->front, &v->g, &v->t);
    if (err == TXN_OK && group != NULL) {
        txn_add(&v->g.kv, &v->t, group);
    } else if (err == TXN_OK) {
        kafka_iter_request(&w, v->rq, kafka_view(v->s), NULL);
        while (kafka_iter_next(&w))
            if (kafka_partition_refusal(v->s, MAY_WRITE, &w) == 0)
                txn_add(&v->g.kv, &v->t, &(struct txn_target){w.topic->name, w.topic->id, (uint32_t)w.index});
    }
    if (leave(v, err))
        await_commit(v);
    return 0;
}

int kafka_handle_add_partitions_to_txn(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kafka_iter w;
    struct txn_call v;
    struct kout *o;

    begin(&v, s, rq);
    read_producer(&v);
    kafka_iter_request(&w, rq, kafka_view(s), NULL);
    while (v.code == 0 && kafka_iter_next(&w))
        if (kafka_partition_refusal(s, MAY_WRITE, &w) != 0)
            v.code = KAFKA_ERR_OPERATION_NOT_ATTEMPTED;
    if (add(&v, NULL) != 0)
        return KAFKA_RETRY;
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_iter_request(&w, rq, kafka_view(s), o);
    while (kafka_iter_next(&w)) {
        int16_t own = v.code == 0 || v.code == KAFKA_ERR_OPERATION_NOT_ATTEMPTED
                          ? kafka_partition_refusal(s, MAY_WRITE, &w)
                          : 0;

        kout_i32(o, "PartitionIndex", w.index);
        kout_i16(o, "ErrorCode", own != 0 ? own : v.code);
    }
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

int kafka_handle_add_offsets_to_txn(struct kafka_session *s, struct kafka_request *rq)
{
    struct txn_target group = {0};
    struct kafka_reply r;
    struct txn_call v;
    struct kout *o;

    begin(&v, s, rq);
    read_producer(&v);
    group.name = kin_string(&v.in, "GroupId");
    if (v.code == 0)
        v.code = kafka_refusal(s, RULE_GROUP, MAY_READ, group.name);
    if (v.code == 0 && group.name.len > INT16_MAX)
        v.code = KAFKA_ERR_INVALID_GROUP_ID;
    if (add(&v, &group) != 0)
        return KAFKA_RETRY;
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", v.code);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- EndTxn ------------------------------------------------------------------------------- */

static int put_ended(struct kafka_session *s, const struct kafka_request *rq, int16_t code,
                     struct txn_producer p)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", code);
    kout_i64(o, "ProducerId", code == 0 ? p.id : -1);
    kout_i16(o, "ProducerEpoch", code == 0 ? p.epoch : -1);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

static int16_t ending_code(const struct txn_ending *e)
{
    return e->decided ? 0 : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
}

static void ended(struct txn_ending *e)
{
    if (e->async.session != NULL)
        (void)put_ended(e->async.session, &e->async.rq, ending_code(e), e->producer);
    kafka_async_end(&e->async);
}

int kafka_handle_end_txn(struct kafka_session *s, struct kafka_request *rq)
{
    struct txn_ending *e = NULL;
    enum txn_error err;
    struct txn_call v;

    begin(&v, s, rq);
    read_producer(&v);
    if (enter(&v) != 0)
        return KAFKA_RETRY;
    if (v.code != 0)
        return put_ended(s, rq, v.code, v.by);
    err = txn_end(&v.g.kv, &v.t, v.by, kin_bool(&v.in, "Committed", false), rq->version >= 5, &v.ids);
    if (err == TXN_OK && txn_is_decided(&v.t))
        e = kafka_ending_new(s->front, &v.g, &v.t);
    if (leave(&v, err)) {
        if (err == TXN_ERR_NO_ID && kafka_ask_producer_ids(s) != 0)
            return KAFKA_RETRY;
        if (e != NULL && !kafka_ending_start(e)) {
            e->done = ended;
            kafka_async_begin(&e->async, s, rq, false);
            return KAFKA_WAIT;
        }
        if (e != NULL)
            v.code = ending_code(e);
        else
            await_commit(&v);
    }
    kafka_ending_free(e);
    return put_ended(s, rq, v.code, v.t.producer);
}
