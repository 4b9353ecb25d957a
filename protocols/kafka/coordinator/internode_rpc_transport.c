/* Coordinator RPCs (internode_rpc_transport.h): encoding, retry policy, and the handler for other nodes' requests.
 *
 * BUS_TXN_ERRAND
 *   request  u8 kind | lslice transactional id | lslice name, be64 topic id, be32 index |
 *            be64 producer id, be16 epoch, u8 commit, be32 coordinator epoch, be64 decided |
 *            from RPC_SHARE_ENROL on: be64 offset
 *   answer   be16 Kafka error code | be64 voucher | be64 offset, be64 lag */
#include "protocols/kafka/coordinator/internode_rpc_transport.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/bus/shards.h"
#include "cluster/rpc/leader_call.h"

#define ATTEMPT_MAX_MS 10000
#define RESPONSE_BYTES 26
#define RETRY_MAX_MS 50u
#define WATCH_MS 50

struct rpc {
    struct rpc_result result; /* its slices are in `bytes` */
    struct kafka_rpcs *all;
    struct buf bytes;
    bool finished;
    unsigned attempts;
    uint32_t partition;
    uint64_t started_us;
    struct log_commit commit;
    struct leader_call call;
};

static void encode(const struct rpc_args *o, struct buf *b)
{
    buf_put_u8(b, (uint8_t)o->kind);
    buf_put_lslice(b, o->id);
    buf_put_lslice(b, o->target.name);
    buf_put_be64(b, o->target.topic_id);
    buf_put_be32(b, o->target.index);
    buf_put_be64(b, (uint64_t)o->marker.producer_id);
    buf_put_be16(b, (uint16_t)o->marker.producer_epoch);
    buf_put_u8(b, o->marker.commit);
    buf_put_be32(b, (uint32_t)o->marker.coordinator_epoch);
    buf_put_be64(b, (uint64_t)o->marker.decided_ms);
    if (o->kind >= RPC_SHARE_ENROL)
        buf_put_be64(b, (uint64_t)o->offset);
}

static bool decode(struct slice bytes, struct rpc_args *o)
{
    struct reader r = reader_of(bytes);

    o->kind = (enum rpc_kind)reader_u8(&r);
    o->id = reader_lslice(&r);
    o->target.name = reader_lslice(&r);
    o->target.topic_id = reader_be64(&r);
    o->target.index = reader_be32(&r);
    o->marker.producer_id = (int64_t)reader_be64(&r);
    o->marker.producer_epoch = (int16_t)reader_be16(&r);
    o->marker.commit = reader_u8(&r) != 0;
    o->marker.coordinator_epoch = (int32_t)reader_be32(&r);
    o->marker.decided_ms = (int64_t)reader_be64(&r);
    if (o->kind >= RPC_SHARE_ENROL)
        o->offset = (int64_t)reader_be64(&r);
    return !r.bad;
}

bool rpc_is_retriable(int16_t code)
{
    return code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER || code == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE ||
           code == KAFKA_ERR_CONCURRENT_TRANSACTIONS;
}

static struct rpc *rpc_at(const struct kafka_rpcs *all, unsigned i)
{
    return CONTAINER_OF(all->results[i], struct rpc, result);
}

static struct kafka_scratch *scratch_of(const struct kafka_rpcs *all)
{
    return &all->front->scratch[worker_index(all->worker)];
}

static uint64_t age_ms(const struct rpc *rpc)
{
    return (worker_now_us(rpc->all->worker) - rpc->started_us) / 1000;
}

bool rpc_follower_is_in_sync(const struct kafka_front *f, const struct rpc_args *order)
{
    const struct topo_partition *p =
        topo_partition_at(topology_view(f->options.topology), rpc_partition(f, order));

    for (unsigned i = 0; p != NULL && i < TOPO_REPLICAS_MAX; i++)
        if ((p->insync >> i & 1) != 0 && p->members[i] == order->follower)
            return true;
    return false;
}

/* Without a known remote target the RPC runs locally, where its handler chooses the error code. */
static struct leader locate(struct leader_call *call)
{
    const struct rpc *rpc = CONTAINER_OF(call, struct rpc, call);
    const struct kafka_front_options *o = &rpc->all->front->options;
    const struct topo_partition *p = topo_partition_at(topology_view(o->topology), rpc->partition);
    const struct rpc_args *order = &rpc->result.order;
    uint32_t node = 0;

    if (o->bus == NULL || p == NULL || rpc->all->only_here)
        return (struct leader){.node = LEADER_LOCAL};
    if (order->kind == RPC_START_SEEN)
        node = rpc_follower_is_in_sync(rpc->all->front, order) ? order->follower : 0;
    else if (partition_role(partitions_get(o->partitions, rpc->partition)) < PARTITION_OPENING)
        node = p->leader;
    return (struct leader){.node = node != 0 ? node : LEADER_LOCAL, .partition = rpc->partition};
}

static void encode_response(const struct rpc_result *r, uint8_t out[RESPONSE_BYTES])
{
    be16_put(out, (uint16_t)r->code);
    be64_put(out + 2, (uint64_t)r->voucher);
    be64_put(out + 10, (uint64_t)r->offset);
    be64_put(out + 18, (uint64_t)r->lag);
}

static bool decode_response(struct slice bytes, struct rpc_result *r)
{
    if (bytes.len < 10)
        return false;
    r->code = (int16_t)be16_get(bytes.data);
    r->voucher = (int64_t)be64_get(bytes.data + 2);
    if (bytes.len >= RESPONSE_BYTES) {
        r->offset = (int64_t)be64_get(bytes.data + 10);
        r->lag = (int64_t)be64_get(bytes.data + 18);
    }
    return true;
}

static void committed(struct log_commit *c, int err)
{
    struct rpc *rpc = CONTAINER_OF(c, struct rpc, commit);
    uint8_t response[RESPONSE_BYTES];

    log_commit_cancel(c);
    encode_response(&rpc->result, response);
    leader_call_complete(&rpc->call, err, slice_of(response, sizeof(response)));
}

static void run_local(struct leader_call *call)
{
    struct rpc *rpc = CONTAINER_OF(call, struct rpc, call);

    call->deadline_us = worker_now_us(call->worker) + ATTEMPT_MAX_MS * 1000ull;
    log_commit_begin(&rpc->commit);
    rpc_perform(rpc->all->front, &rpc->result, rpc->attempts % 16 == 0, &rpc->commit);
    if (log_commit_arm(&rpc->commit))
        committed(&rpc->commit, 0);
}

static void cancel_local(struct leader_call *call)
{
    log_commit_cancel(&CONTAINER_OF(call, struct rpc, call)->commit);
}

static void attempt_done(struct leader_call *call, int err, struct slice response)
{
    struct rpc *rpc = CONTAINER_OF(call, struct rpc, call);
    struct kafka_rpcs *all = rpc->all;
    bool misrouted;

    call->deadline_us = 0;
    rpc->attempts++;
    if (err != 0 || !decode_response(response, &rpc->result))
        rpc->result.code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    misrouted = all->only_here && rpc->result.code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    if (rpc_is_retriable(rpc->result.code) && !misrouted && age_ms(rpc) < RPC_RETRY_FOR_MS) {
        rpc->partition =
            rpc_partition(all->front, &rpc->result.order); /* its topic partition may have moved */
        leader_call_retry(call, MIN_OF(rpc->attempts, RETRY_MAX_MS));
        return;
    }
    rpc->finished = true;
    if (--all->left != 0)
        return;
    list_remove(&all->node);
    all->done(all);
}

static const struct leader_call_ops call_ops = {.locate = locate,
                                                .run_local = run_local,
                                                .cancel_local = cancel_local,
                                                .done = attempt_done,
                                                .timeout_ms = ATTEMPT_MAX_MS,
                                                .watch_ms = WATCH_MS};

void kafka_rpcs_init(struct kafka_rpcs *all, struct kafka_front *f, struct worker *w,
                     void (*done)(struct kafka_rpcs *all))
{
    *all = (struct kafka_rpcs){.front = f, .worker = w, .done = done};
}

void kafka_rpcs_add(struct kafka_rpcs *all, const struct rpc_args *order)
{
    struct rpc *rpc = mem_zalloc(sizeof(*rpc));

    encode(order, &rpc->bytes);
    rpc->result = (struct rpc_result){*order, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE, STREAM_NO_VOUCHER, -1, -1};
    (void)decode(buf_slice(&rpc->bytes), &rpc->result.order);
    rpc->all = all;
    rpc->partition = rpc_partition(all->front, order);
    leader_call_init(&rpc->call, &call_ops, all->worker, all->front->options.bus, BUS_TXN_ERRAND,
                     &rpc->bytes);
    log_commit_init(&rpc->commit, all->worker, committed);
    if ((all->count & (all->count - 1)) == 0)
        all->results = mem_realloc(all->results, MAX_OF(2 * all->count, 1u) * sizeof(struct rpc_result *));
    all->results[all->count++] = &rpc->result;
}

bool kafka_rpcs_start(struct kafka_rpcs *all)
{
    if (scratch_of(all)->rpcs_ended)
        return true;
    all->left = all->count + 1; /* `done` is not called from here */
    for (unsigned i = 0; i < all->count; i++) {
        rpc_at(all, i)->started_us = worker_now_us(all->worker);
        rpc_at(all, i)->finished = false;
        leader_call_start(&rpc_at(all, i)->call);
    }
    if (--all->left == 0)
        return true;
    list_push_back(&scratch_of(all)->rpcs, &all->node);
    return false;
}

void kafka_rpcs_fini(struct kafka_rpcs *all)
{
    for (unsigned i = 0; i < all->count; i++) {
        struct rpc *rpc = rpc_at(all, i);

        leader_call_cancel(&rpc->call);
        buf_fini(&rpc->bytes);
        mem_free(rpc);
    }
    list_remove(&all->node);
    mem_free(all->results);
    all->results = NULL;
    all->count = all->left = 0;
}

static void end_all(struct worker *w, void *arg)
{
    struct kafka_scratch *scratch = &((struct kafka_front *)arg)->scratch[worker_index(w)];

    scratch->rpcs_ended = true;
    for (struct list *n; (n = list_pop_front(&scratch->rpcs)) != NULL;) {
        struct kafka_rpcs *all = LIST_ENTRY(n, struct kafka_rpcs, node);

        for (unsigned i = 0; i < all->count; i++) {
            struct rpc *rpc = rpc_at(all, i);

            leader_call_cancel(&rpc->call);
            if (!rpc->finished)
                rpc->result.code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
        }
        all->done(all);
    }
}

void kafka_front_end_rpcs(struct kafka_front *f)
{
    if (f != NULL)
        workers_run_each(f->options.workers, end_all, f);
}

/* ---- for other nodes ---------------------------------------------------------------------- */

struct served {
    struct kafka_rpcs rpcs;
    struct bus_request *request;
};

static void served_done(struct kafka_rpcs *all)
{
    struct served *v = CONTAINER_OF(all, struct served, rpcs);
    uint8_t answer[RESPONSE_BYTES];

    encode_response(all->results[0], answer);
    bus_reply(all->front->options.bus, v->request, 0, slice_of(answer, sizeof(answer)));
    kafka_rpcs_fini(all);
    mem_free(v);
}

static bool is_for_other_nodes(const struct rpc_args *o)
{
    if (o->kind <= RPC_MARK)
        return o->marker.producer_id >= 0;
    return o->kind >= RPC_SHARE_ENROL && o->kind <= RPC_GROUP_DELETE && o->offset >= 0;
}

static void serve(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct kafka_front *f = arg;
    struct rpc_args order = {0};
    struct served *v;

    (void)from;
    if (r == NULL)
        return;
    if (!decode(payload, &order) || !is_for_other_nodes(&order)) {
        bus_reply(f->options.bus, r, ERR_MALFORMED, SLICE_LIT("no errand of a transaction"));
        return;
    }
    v = mem_zalloc(sizeof(*v));
    v->request = r;
    kafka_rpcs_init(&v->rpcs, f, worker_current(), served_done);
    v->rpcs.only_here = true;
    kafka_rpcs_add(&v->rpcs, &order);
    if (kafka_rpcs_start(&v->rpcs))
        served_done(&v->rpcs);
}

void kafka_rpcs_serve(struct kafka_front *f)
{
    if (f->options.bus != NULL)
        bus_handle_sharded(f->options.bus, BUS_TXN_ERRAND, NULL, serve, f);
}

/* ---- for a request ------------------------------------------------------------------------ */

static void asked_done(struct kafka_rpcs *all)
{
    kafka_retry(&CONTAINER_OF(all, struct kafka_asked, rpcs)->async, 0);
}

/* Returns true if the RPCs have already finished. */
static bool start_asked(struct kafka_asked *a)
{
    for (unsigned i = 0; i < a->before.count; i++)
        if (a->before.results[i]->code != 0)
            return true;
    return kafka_rpcs_start(&a->rpcs);
}

static void before_done(struct kafka_rpcs *all)
{
    struct kafka_asked *a = CONTAINER_OF(all, struct kafka_asked, before);

    if (start_asked(a))
        asked_done(&a->rpcs);
}

struct kafka_asked *kafka_asked(struct kafka_session *s)
{
    if (s->asked == NULL) {
        s->asked = mem_zalloc(sizeof(*s->asked));
        kafka_rpcs_init(&s->asked->before, s->front, s->conn->worker, before_done);
        s->asked->before.only_here = true;
        kafka_rpcs_init(&s->asked->rpcs, s->front, s->conn->worker, asked_done);
    }
    return s->asked;
}

void kafka_ask_add(struct kafka_session *s, const struct rpc_args *order)
{
    kafka_rpcs_add(&kafka_asked(s)->rpcs, order);
}

void kafka_ask_after_commit(struct kafka_session *s, const struct partition_guard *g, struct slice id)
{
    struct kafka_rpcs *before = &kafka_asked(s)->before;
    struct rpc_args order = {
        .kind = RPC_DECIDED, .id = id, .marker.coordinator_epoch = partition_epoch(g->p)};

    for (unsigned i = 0; i < before->count; i++)
        if (rpc_at(before, i)->partition == partition_index(g->p))
            return;
    kafka_rpcs_add(before, &order);
}

int kafka_ask_start(struct kafka_session *s)
{
    if (s->asked == NULL || (kafka_rpcs_start(&s->asked->before) && start_asked(s->asked)))
        return 0;
    kafka_retry_later(s, &s->asked->async);
    return KAFKA_RETRY;
}

void kafka_ask_drop(struct kafka_session *s)
{
    if (s->asked == NULL)
        return;
    kafka_rpcs_fini(&s->asked->before);
    kafka_rpcs_fini(&s->asked->rpcs);
    buf_fini(&s->asked->notes);
    mem_free(s->asked);
    s->asked = NULL;
}
