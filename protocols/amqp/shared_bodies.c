/* Stores the bodies of a batch's large fan-outs once (log/shared_body.h), before any queue gets them. A
 * background thread writes them while the session is parked. A body that cannot be stored is copied to each
 * queue like a small one, so the usual errors and alarms apply. */
#include "base/features.h"
#include "base/mem.h"
#include "metrics/metrics.h"
#include "protocols/amqp/batch.h"

/* A body's file costs an fsync and about as much CPU time as appending SAVING_MIN. */
enum { BODY_MIN = 4 << 10, SAVING_MIN = 256 << 10 };

struct amqp_sharing {
    struct bg_job job;
    struct amqp_session *session;
    struct log_store *store;
    bool ended;
    uint32_t count;
    struct {
        uint32_t publish;
        struct slice bytes;
        struct shared_body *body; /* held; NULL: not stored */
    } all[];
};

bool amqp_is_large_fanout(const struct amqp_publish *p, uint32_t targets)
{
    return targets > 1 && (uint64_t)(targets - 1) * (p->properties.len + p->body.len) >= SAVING_MIN;
}

uint32_t amqp_sharers(const struct amqp_session *s, const struct amqp_publish *p,
                      const struct amqp_route *route)
{
    uint32_t queues = 0;

    if (p->body.len < BODY_MIN || log_store_level(s->front->o.store) < SHARED_BODIES_LEVEL)
        return 0;
    for (uint32_t i = 0; i < route->count; i++)
        queues += !route->targets[i].stream; /* a stream queue is a topic, which Kafka clients read */
    return queues > 1 && (uint64_t)(queues - 1) * p->body.len >= SAVING_MIN ? queues : 0;
}

static void run(struct bg_job *job)
{
    struct amqp_sharing *sharing = CONTAINER_OF(job, struct amqp_sharing, job);

    for (uint32_t i = 0; i < sharing->count; i++)
        (void)shared_body_create(sharing->store, sharing->all[i].bytes, &sharing->all[i].body);
}

static void done(struct bg_job *job)
{
    struct amqp_sharing *sharing = CONTAINER_OF(job, struct amqp_sharing, job);

    sharing->ended = true;
    amqp_session_continue(sharing->session);
}

static void start(struct amqp_session *s, struct amqp_batch *b)
{
    struct amqp_sharing *sharing = mem_zalloc(sizeof(*sharing) + b->unshared * sizeof(sharing->all[0]));

    for (uint32_t i = 0; i < b->publish_count; i++) {
        if (b->publishes[i].sharers == 0 || b->publishes[i].shared != NULL)
            continue;
        sharing->all[sharing->count].publish = i;
        sharing->all[sharing->count++].bytes = b->publishes[i].body;
    }
    CHECK(sharing->count == b->unshared);
    sharing->job = (struct bg_job){.run = run, .done = done, .reply_to = s->aw->worker};
    sharing->session = s;
    sharing->store = s->front->o.store;
    b->sharing = sharing;
    amqp_session_park(s);
    bg_submit(s->front->o.workers, BG_MESSAGE, &sharing->job);
}

static void finish(struct amqp_batch *b)
{
    struct amqp_sharing *sharing = b->sharing;
    bool all_stored = true;

    for (uint32_t i = 0; i < sharing->count; i++) {
        struct amqp_publish *p = &b->publishes[sharing->all[i].publish];

        p->shared = sharing->all[i].body;
        p->sharers = p->shared != NULL ? p->sharers : 0;
        all_stored &= p->shared != NULL;
        metrics_add(METRIC_SHARED_BODIES, p->shared != NULL);
    }
    b->unshared -= sharing->count;
    b->sharing = NULL;
    mem_free(sharing);
    for (uint32_t i = 1; !all_stored && i < b->op_count; i++) {
        struct amqp_op *op = &b->ops[i];

        op->is_long = op->kind == AMQP_OP_PUBLISH && amqp_publish_is_long(&b->publishes[op->item]);
        b->has_long |= op->is_long;
    }
}

int amqp_batch_share(struct amqp_session *s)
{
    struct amqp_batch *b = s->batch;

    if (b->sharing != NULL && b->sharing->ended)
        finish(b);
    if (b->sharing == NULL && b->unshared != 0)
        start(s, b);
    return b->sharing == NULL ? 0 : ERR_PARKED;
}

void amqp_batch_unshare(struct amqp_batch *b)
{
    if (b->sharing != NULL) /* the workers have stopped before its result arrived */
        finish(b);
    for (uint32_t i = 0; i < b->publish_count; i++)
        shared_body_release(b->publishes[i].shared);
    b->shares = false;
}
