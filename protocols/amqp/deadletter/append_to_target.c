/* Appends a batch of relayed messages to its target queue. It waits only for the commit; any other obstacle
 * is an error, and the relay retries. */
#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "metrics/metrics.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/deadletter/letters.h"
#include "protocols/amqp/exchanges/plugins.h"

void amqp_message_batch_begin(struct buf *out, uint64_t target, uint64_t source,
                              enum queue_when_full when_full)
{
    buf_put_be64(out, target);
    buf_put_be64(out, source);
    buf_put_u8(out, (uint8_t)when_full);
}

int amqp_letters_enter(const struct amqp_front *f, uint32_t partition, bool exclusive,
                       struct partition_guard *g)
{
    struct partition *p = partitions_get(f->o.partitions, partition);

    return exclusive && f->o.bus != NULL ? partition_enter_upkeep(p, NULL, g)
                                         : partition_enter(p, PARTITION_NO_KEYS, NULL, g);
}

/* An id that this view has not assigned yet belongs to a future queue. */
static bool is_gone(const void *view, uint64_t id)
{
    const struct topology *v = view;

    return id < v->next_id && topo_queue_by_id(v, id) == NULL;
}

static const struct queue_filter *filter_of(const void *view, uint64_t id, struct slice properties,
                                            struct queue_filter *space)
{
    return amqp_filter_of(view, id, properties, space);
}

int amqp_message_batch_take(const struct amqp_front *f, int64_t now_ms, struct slice request,
                            struct log_commit *commit, int64_t *ret_end)
{
    const struct topology *v = topology_view(f->o.topology);
    struct reader r = reader_of(request);
    const struct topo_queue *target = topo_queue_by_id(v, reader_be64(&r));
    struct queue_receipt receipt = {
        .source = reader_be64(&r), .gone = is_gone, .filter_of = filter_of, .arg = v};
    struct partition_guard g;
    struct queue *q;
    int err, left;

    receipt.when_full = (enum queue_when_full)reader_u8(&r);
    receipt.letters = slice_of(r.p, reader_left(&r));
    if (r.bad || receipt.when_full > QUEUE_FULL_ACCEPTS)
        return ERR_MALFORMED;
    if (target == NULL || target->stream)
        return ERR_NOT_FOUND;
    if (target->exclusive && target->owner_node != topology_node_id(f->o.topology))
        return ERR_NOT_LEADER;
    err = amqp_letters_enter(f, target->partition, target->exclusive, &g);
    if (err != 0)
        return err;
    err = amqp_queue_prepare(v, partition_queues(g.p), target->id, true, now_ms);
    q = queue_find(partition_queues(g.p), target->id);
    if (err == 0 && q == NULL)
        err = amqp_queue_open_in(v, partition_queues(g.p), target->id, now_ms, &q);
    if (err == 0 && topo_queue_is_on_disk(target) && !partition_quorum_ok(g.p))
        err = ERR_NO_REPLICAS;
    if (err == 0)
        err = queue_message_batch_take(q, &receipt, now_ms);
    if (err == 0)
        metrics_add(METRIC_LETTERS_DROPPED, receipt.dropped);
    if (err == 0 && topo_queue_is_on_disk(target)) /* also for a duplicate: the original may be uncommitted */
        log_commit_add_synced(commit, queue_log(q), log_end(queue_log(q)));
    left = partition_leave(&g);
    if (left < 0)
        log_commit_cancel(commit);
    *ret_end = receipt.end;
    return err != 0 ? err : left;
}

/* ---- from other nodes ---- */

struct answer {
    struct log_commit commit;
    struct list node;
    struct bus *bus;
    struct bus_request *request;
    int64_t end;
};

static void answer(struct log_commit *commit, int err)
{
    struct answer *a = CONTAINER_OF(commit, struct answer, commit);
    uint8_t end[8];

    be64_put(end, (uint64_t)a->end);
    bus_reply(a->bus, a->request, err, err == 0 ? slice_of(end, sizeof(end)) : SLICE_NONE);
    list_remove(&a->node);
    mem_free(a);
}

static void answer_when_committed(struct amqp_arrivals_shard *shard, struct answer *a, int err)
{
    list_push_back(&shard->waiting, &a->node);
    if (err != 0 || log_commit_arm(&a->commit))
        answer(&a->commit, err);
}

/* A background thread appends a large message, so that replication continues. */
struct large_batch {
    struct bg_job job;
    const struct amqp_front *front;
    struct amqp_arrivals_shard *shard;
    struct answer *answer; /* owned */
    struct buf request;
    int64_t now_ms;
    int err;
};

static void append_large(struct bg_job *job)
{
    struct large_batch *b = CONTAINER_OF(job, struct large_batch, job);

    (void)topology_pin(b->front->o.topology);
    b->err = amqp_message_batch_take(b->front, b->now_ms, buf_slice(&b->request), &b->answer->commit,
                                     &b->answer->end);
    topology_unpin(b->front->o.topology);
    buf_fini(&b->request);
}

static void large_appended(struct bg_job *job)
{
    struct large_batch *b = CONTAINER_OF(job, struct large_batch, job);

    if (b->shard->stopped) {
        log_commit_cancel(&b->answer->commit);
        mem_free(b->answer);
    } else {
        answer_when_committed(b->shard, b->answer, b->err);
    }
    mem_free(b);
}

static void on_message_batch(void *arg, const struct bus_peer *from, struct bus_request *r,
                             struct slice payload)
{
    struct amqp_arrivals *all = arg;
    const struct amqp_front *f = all->front;
    struct amqp_arrivals_shard *shard = &all->shards[bus_current_shard(f->o.bus)];
    int64_t now_ms = worker_wall_ms(shard->worker);
    struct large_batch *large;
    struct answer *a;

    (void)from;
    if (r == NULL || shard->stopped)
        return;
    a = mem_zalloc(sizeof(*a));
    a->bus = f->o.bus;
    a->request = r;
    log_commit_init(&a->commit, shard->worker, answer);
    if (payload.len < AMQP_LONG_BODY) {
        answer_when_committed(shard, a, amqp_message_batch_take(f, now_ms, payload, &a->commit, &a->end));
        return;
    }
    large = mem_alloc(sizeof(*large));
    *large =
        (struct large_batch){.job = {.run = append_large, .done = large_appended, .reply_to = shard->worker},
                             .front = f,
                             .shard = shard,
                             .answer = a,
                             .now_ms = now_ms};
    buf_put_slice(&large->request, payload);
    metrics_add(METRIC_LARGE_FORWARDS, 1);
    bg_submit(f->o.workers, BG_MESSAGE, &large->job);
}

void amqp_arrivals_init(struct amqp_arrivals *a, struct amqp_front *f)
{
    a->front = f;
    if (f->o.bus == NULL)
        return;
    for (unsigned i = 0; i < bus_shard_count(f->o.bus); i++) {
        a->shards[i].worker = bus_shard_worker(f->o.bus, i);
        list_init(&a->shards[i].waiting);
    }
    bus_handle_sharded(f->o.bus, BUS_QUEUE_LETTERS, NULL, on_message_batch, a);
}

static void stop_shard(struct amqp_arrivals_shard *shard)
{
    struct list *n;

    shard->stopped = true;
    while ((n = list_pop_front(&shard->waiting)) != NULL) {
        struct answer *a = LIST_ENTRY(n, struct answer, node);

        log_commit_cancel(&a->commit);
        mem_free(a);
    }
}

void amqp_arrivals_stop(struct amqp_arrivals *all, struct worker *w)
{
    for (unsigned i = 0; i < BUS_SHARDS_MAX; i++)
        if (all->shards[i].worker == w)
            stop_shard(&all->shards[i]);
}
