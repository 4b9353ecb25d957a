/* See rpc.h. An RPC is at one of three places: in a commit of this node, in a call to
 * another, or between two attempts; its timer runs in each.
 *
 * BUS_TXN_ERRAND
 *   request  u8 kind | lslice transactional id | lslice name, be64 topic id, be32 index |
 *            be64 producer id, be16 epoch, u8 commit, be32 coordinator epoch, be64 decided |
 *            from RPC_SHARE_ENROL on: be64 offset
 *   answer   be16 error code of Kafka's | be64 voucher | be64 offset, be64 lag */
#include "protocols/kafka/coordinator/rpc.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/bus/bus.h"

#define ATTEMPT_MAX_MS 10000
#define ANSWER_BYTES 26
#define LOOK_MS 50 /* whether the node that was called still leads; the longest pause, too */

enum place { BETWEEN, COMMITTING, CALLING, OVER };

struct errand {
    struct rpc_result result; /* its slices are in `bytes` */
    struct kafka_rpcs *all;
    struct buf bytes;
    enum place place;
    unsigned attempts;
    uint32_t partition, called;
    uint64_t began_us;
    struct io_timer timer;
    struct log_commit commit;
    struct bus_call call;
};

static void encode(const struct rpc_order *o, struct buf *b)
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

static bool decode(struct slice bytes, struct rpc_order *o)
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

bool rpc_may_pass(int16_t code)
{
    return code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER || code == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE ||
           code == KAFKA_ERR_CONCURRENT_TRANSACTIONS;
}

static struct errand *rpc_at(const struct kafka_rpcs *all, unsigned i)
{
    return CONTAINER_OF(all->results[i], struct errand, result);
}

static struct kafka_scratch *scratch_of(const struct kafka_rpcs *all)
{
    return &all->front->scratch[worker_index(all->worker)];
}

static uint64_t age_ms(const struct errand *e)
{
    return (worker_now_us(e->all->worker) - e->began_us) / 1000;
}

bool rpc_follower_is_in_sync(const struct kafka_front *f, const struct rpc_order *order)
{
    const struct topo_partition *p =
        topo_partition_at(topology_view(f->options.topology), rpc_partition(f, order));

    for (unsigned i = 0; p != NULL && i < TOPO_REPLICAS_MAX; i++)
        if ((p->insync >> i & 1) != 0 && p->members[i] == order->follower)
            return true;
    return false;
}

/* 0: nobody else, as far as this node knows. */
static uint32_t other_node(const struct errand *e)
{
    const struct kafka_front_options *o = &e->all->front->options;
    const struct topo_partition *p = topo_partition_at(topology_view(o->topology), e->partition);
    const struct rpc_order *order = &e->result.order;

    if (o->bus == NULL || p == NULL || e->all->only_here)
        return 0;
    if (order->kind == RPC_START_SEEN)
        return rpc_follower_is_in_sync(e->all->front, order) ? order->follower : 0;
    return partition_role(partitions_get(o->partitions, e->partition)) >= PARTITION_OPENING ? 0 : p->leader;
}

static void withdraw(struct errand *e)
{
    io_timer_stop(e->all->worker, &e->timer);
    log_commit_cancel(&e->commit);
    bus_call_cancel(&e->call);
    e->call = (struct bus_call){0}; /* it may outlive the bus */
}

/* `e` may be gone behind it. */
static void attempt_ended(struct errand *e, int16_t code)
{
    struct kafka_rpcs *all = e->all;
    bool elsewhere = all->only_here && code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;

    withdraw(e);
    e->result.code = code;
    if (rpc_may_pass(code) && !elsewhere && age_ms(e) < RPC_PATIENCE_MS) {
        e->place = BETWEEN;
        io_timer_start(all->worker, &e->timer, MIN_OF(e->attempts, (unsigned)LOOK_MS), 0);
        return;
    }
    e->place = OVER;
    if (--all->left != 0)
        return;
    list_remove(&all->node);
    all->done(all);
}

static void committed(struct log_commit *c, int err)
{
    struct errand *e = CONTAINER_OF(c, struct errand, commit);

    attempt_ended(e, err == 0 ? e->result.code : KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
}

static void answered(struct bus_call *c, int err, struct slice payload)
{
    struct errand *e = CONTAINER_OF(c, struct errand, call);

    if (err != 0 || payload.len < 10) {
        attempt_ended(e, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
        return;
    }
    e->result.voucher = (int64_t)be64_get(payload.data + 2);
    if (payload.len >= ANSWER_BYTES) {
        e->result.offset = (int64_t)be64_get(payload.data + 10);
        e->result.lag = (int64_t)be64_get(payload.data + 18);
    }
    attempt_ended(e, (int16_t)be16_get(payload.data));
}

static void attempt(struct errand *e)
{
    struct kafka_rpcs *all = e->all;

    e->called = other_node(e);
    if (e->called != 0) {
        e->place = CALLING;
        e->call = (struct bus_call){.worker = all->worker, .done = answered};
        bus_call(all->front->options.bus, e->called, BUS_TXN_ERRAND, buf_slice(&e->bytes), ATTEMPT_MAX_MS,
                 &e->call);
        io_timer_start(all->worker, &e->timer, LOOK_MS, LOOK_MS);
        e->attempts++;
        return;
    }
    log_commit_begin(&e->commit);
    rpc_perform(all->front, &e->result, e->attempts++ % 16 == 0, &e->commit);
    if (log_commit_arm(&e->commit)) {
        attempt_ended(e, e->result.code);
        return;
    }
    e->place = COMMITTING;
    io_timer_start(all->worker, &e->timer, ATTEMPT_MAX_MS, 0);
}

static void time_is_up(struct worker *w, struct io_timer *t)
{
    struct errand *e = CONTAINER_OF(t, struct errand, timer);

    (void)w;
    if (e->place == BETWEEN)
        attempt(e);
    else if (e->place == COMMITTING || other_node(e) != e->called)
        attempt_ended(e, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
}

void kafka_rpcs_init(struct kafka_rpcs *all, struct kafka_front *f, struct worker *w,
                     void (*done)(struct kafka_rpcs *all))
{
    *all = (struct kafka_rpcs){.front = f, .worker = w, .done = done};
}

void kafka_rpcs_add(struct kafka_rpcs *all, const struct rpc_order *order)
{
    struct errand *e = mem_zalloc(sizeof(*e));

    encode(order, &e->bytes);
    e->result = (struct rpc_result){*order, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE, STREAM_NO_VOUCHER, -1, -1};
    (void)decode(buf_slice(&e->bytes), &e->result.order);
    e->all = all;
    e->partition = rpc_partition(all->front, order);
    io_timer_init(&e->timer, time_is_up);
    log_commit_init(&e->commit, all->worker, committed);
    if ((all->count & (all->count - 1)) == 0)
        all->results = mem_realloc(all->results, MAX_OF(2 * all->count, 1u) * sizeof(struct rpc_result *));
    all->results[all->count++] = &e->result;
}

bool kafka_rpcs_start(struct kafka_rpcs *all)
{
    if (scratch_of(all)->rpcs_ended)
        return true;
    all->left = all->count + 1; /* `done` is not called from here */
    for (unsigned i = 0; i < all->count; i++) {
        rpc_at(all, i)->began_us = worker_now_us(all->worker);
        attempt(rpc_at(all, i));
    }
    if (--all->left == 0)
        return true;
    list_push_back(&scratch_of(all)->rpcs, &all->node);
    return false;
}

void kafka_rpcs_fini(struct kafka_rpcs *all)
{
    for (unsigned i = 0; i < all->count; i++) {
        struct errand *e = rpc_at(all, i);

        withdraw(e);
        buf_fini(&e->bytes);
        mem_free(e);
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
            struct errand *e = rpc_at(all, i);

            withdraw(e);
            if (e->place != OVER)
                e->result.code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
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
    uint8_t answer[ANSWER_BYTES];

    be16_put(answer, (uint16_t)all->results[0]->code);
    be64_put(answer + 2, (uint64_t)all->results[0]->voucher);
    be64_put(answer + 10, (uint64_t)all->results[0]->offset);
    be64_put(answer + 18, (uint64_t)all->results[0]->lag);
    bus_reply(all->front->options.bus, v->request, 0, slice_of(answer, sizeof(answer)));
    kafka_rpcs_fini(all);
    mem_free(v);
}

static bool is_for_other_nodes(const struct rpc_order *o)
{
    if (o->kind <= RPC_MARK)
        return o->marker.producer_id >= 0;
    return o->kind >= RPC_SHARE_ENROL && o->kind <= RPC_GROUP_DELETE && o->offset >= 0;
}

static void serve(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct kafka_front *f = arg;
    struct rpc_order order = {0};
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
        bus_handle(f->options.bus, BUS_TXN_ERRAND, serve, f);
}

/* ---- for a request ------------------------------------------------------------------------ */

static void asked_done(struct kafka_rpcs *all)
{
    kafka_retry(&CONTAINER_OF(all, struct kafka_asked, rpcs)->async, 0);
}

/* True: they are over already. */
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

void kafka_ask_add(struct kafka_session *s, const struct rpc_order *order)
{
    kafka_rpcs_add(&kafka_asked(s)->rpcs, order);
}

void kafka_ask_behind_commit(struct kafka_session *s, const struct partition_guard *g, struct slice id)
{
    struct kafka_rpcs *before = &kafka_asked(s)->before;
    struct rpc_order order = {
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
