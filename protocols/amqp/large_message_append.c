/* Appends large messages to queue logs on a background thread. Copying 60 MB into a log takes up to a second,
 * which would stall the worker's other connections. The session is parked as if it waited for a partition
 * lock. */
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/deleted_target.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "queue/deletion.h"

#define RETRY_US 200 /* while the partition is locked */

struct pending_write {
    uint32_t op; /* of the batch */
    uint64_t queue_id;
    struct queue_message message;
    struct queue_filter filter;
    struct slice body;
    bool needs_replicas; /* confirmed only when enough replicas have it */
    int64_t offset;
    int err;
};

struct amqp_offload {
    struct bg_job job;
    struct amqp_session *session;
    struct partition *partition;
    struct log_commit *commit; /* of the batch's round; NULL: nobody waits */
    int64_t now_ms;
    bool ended;
    bool nothing_done; /* the partition or a queue has changed; the worker handles it */
    int err;           /* applies to all writes */
    uint32_t count;
    struct pending_write all[];
};

static bool has_queues(const struct amqp_offload *a, const struct queue_table *t)
{
    for (uint32_t i = 0; i < a->count; i++) {
        const struct queue *q = queue_find(t, a->all[i].queue_id);

        if (q == NULL || queue_awaits_deletion(q))
            return false;
    }
    return true;
}

static void publish_all(struct amqp_offload *a, const struct partition_guard *g)
{
    struct queue_table *t = partition_queues(g->p);
    bool enough = partition_quorum_ok(g->p);
    int shortage = 0, err;

    for (uint32_t i = 0; i < a->count; i++) {
        struct pending_write *w = &a->all[i];

        w->err = w->needs_replicas && !enough ? ERR_NO_REPLICAS : shortage;
        if (w->err == 0)
            w->err = queue_publish(queue_find(t, w->queue_id), &w->message, a->now_ms, &w->offset);
        if (amqp_is_shortage(w->err))
            shortage = w->err;
    }
    if (a->commit != NULL)
        log_commit_begin(a->commit); /* leadership may have been regained since the request */
    err = queue_table_flush(t, a->commit);
    for (uint32_t i = 0; i < a->count && err != 0; i++) {
        struct pending_write *w = &a->all[i];

        if (w->err == 0 && (err != ERR_NOSPACE || queue_flush_lost(queue_find(t, w->queue_id), w->offset)))
            w->err = err;
    }
}

int amqp_enter_in_background(struct partition *p, bool upkeep, struct partition_guard *g)
{
    for (;; thread_sleep_us(RETRY_US)) {
        int err =
            upkeep ? partition_enter_upkeep(p, NULL, g) : partition_enter(p, PARTITION_NO_KEYS, NULL, g);

        if (err != ERR_BUSY || partition_role(p) == PARTITION_PARKED)
            return err;
    }
}

static void run(struct bg_job *job)
{
    struct amqp_offload *a = CONTAINER_OF(job, struct amqp_offload, job);
    struct partition_guard g;
    int err = amqp_enter_in_background(a->partition, false, &g);

    a->nothing_done = err != 0;
    if (err != 0)
        return;
    if (has_queues(a, partition_queues(g.p)))
        publish_all(a, &g);
    else
        a->nothing_done = true;
    err = partition_leave(&g);
    if (err < 0)
        a->err = err;
}

static void done(struct bg_job *job)
{
    struct amqp_offload *a = CONTAINER_OF(job, struct amqp_offload, job);

    a->ended = true;
    amqp_session_continue(a->session);
}

static bool takes(struct amqp_session *s, struct queue_table *t, struct amqp_op *op)
{
    int err;

    if (op->kind != AMQP_OP_PUBLISH)
        return false;
    if (amqp_queue_enter(s, t, op->queue_id, &err) != NULL)
        return true;
    if (err == ERR_NOT_FOUND)
        amqp_op_missed(s->batch, op);
    else
        amqp_publish_failed(s->batch, op, err);
    op->kind = AMQP_OP_DONE;
    return false;
}

static void add(struct amqp_offload *a, const struct amqp_batch *b, uint32_t op)
{
    const struct amqp_publish *p = &b->publishes[b->ops[op].item];
    struct pending_write *w = &a->all[a->count++];

    *w = (struct pending_write){
        .op = op,
        .queue_id = b->ops[op].queue_id,
        .body = p->body,
        .offset = INT64_MAX,
        .needs_replicas = p->persistent && (p->confirm != 0 || b->transaction != NULL),
        .message = {.exchange = p->exchange,
                    .routing_key = p->routing_key,
                    .properties = p->properties,
                    .blind_keys = p->blind_keys,
                    .body = &w->body,
                    .body_count = 1,
                    .keeps_head = (p->channel->session->capabilities & AMQP_CAP_KEEP_HEAD) != 0,
                    .cannot_wait = amqp_batch_cannot_wait(p->channel->session),
                    .persistent = p->persistent,
                    .priority = p->priority,
                    .expiration_ms = p->expiration_ms}};
    if (b->ops[op].filter != 0)
        w->message.filter = amqp_filter_of(amqp_session_view(p->channel->session), b->ops[op].filter,
                                           p->properties, &w->filter);
}

int amqp_offload_start(struct amqp_session *s, const struct amqp_batch_part *part, struct partition_guard *g)
{
    struct amqp_batch *b = s->batch;
    struct amqp_offload *a;
    uint32_t n = 0;

    for (uint32_t i = part->first; i != 0; i = b->ops[i].next)
        n += takes(s, partition_queues(g->p), &b->ops[i]);
    (void)partition_leave(g);
    if (n == 0)
        return 0;
    a = mem_zalloc(sizeof(*a) + n * sizeof(a->all[0]));
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        if (b->ops[i].kind == AMQP_OP_PUBLISH)
            add(a, b, i);
    }
    if (part->commit) {
        if (b->round == NULL)
            b->round = amqp_round_new(s);
        a->commit = &b->round->hold.commit;
    }
    a->session = s;
    a->partition = partitions_get(s->front->o.partitions, part->partition);
    a->now_ms = worker_wall_ms(s->aw->worker);
    a->job.run = run;
    a->job.done = done;
    a->job.reply_to = s->aw->worker;
    b->aside = a;
    amqp_session_park(s);
    bg_submit(s->front->o.workers, BG_MESSAGE, &a->job);
    return ERR_PARKED;
}

bool amqp_offload_end(struct amqp_batch *b)
{
    struct amqp_offload *a = b->aside;

    if (!a->ended)
        return false;
    b->aside = NULL;
    for (uint32_t i = 0; i < a->count && !a->nothing_done; i++) {
        struct amqp_op *op = &b->ops[a->all[i].op];

        op->kind = AMQP_OP_DONE;
        if (a->all[i].err != 0)
            amqp_publish_refused(a->session, op, a->all[i].err);
        else if (a->err != 0)
            amqp_publish_failed(b, op, a->err);
    }
    mem_free(a);
    return true;
}
