/* Suspends a session while it waits for a partition lock, a queue to open, the next loop iteration or a
 * reply. Input is paused until amqp_session_continue. */
#include "base/mem.h"
#include "cluster/topology/acl/audit.h"
#include "protocols/amqp/inbound_backlog.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/session.h"
#include "queue/deletion.h"
#include "queue/opening.h"

void amqp_session_park(struct amqp_session *s)
{
    if (s->parked)
        return;
    s->parked = true;
    if (s->conn != NULL)
        conn_pause_input(s->conn);
}

struct warming {
    struct bg_job job;
    struct log_span span;
    struct queue_copy *copy;
    void (*done)(void *arg, struct queue_copy *copy);
    void *arg;
};

static void warm_run(struct bg_job *job)
{
    struct warming *w = CONTAINER_OF(job, struct warming, job);

    /* An error shows when the messages are read. */
    w->copy = queue_copy_new(&w->span);
    if (w->copy == NULL)
        (void)queue_warm(&w->span);
}

static void warm_done(struct bg_job *job)
{
    struct warming *w = CONTAINER_OF(job, struct warming, job);
    void (*done)(void *arg, struct queue_copy *copy) = w->done;
    struct queue_copy *copy = w->copy;
    void *arg = w->arg;

    log_span_release(&w->span);
    mem_free(w);
    done(arg, copy);
}

void amqp_warm(const struct amqp_front *f, struct worker *reply_to, const struct log_span *span,
               void (*done)(void *arg, struct queue_copy *copy), void *arg)
{
    struct warming *w = mem_zalloc(sizeof(*w));

    w->span = *span;
    w->done = done;
    w->arg = arg;
    w->job.reply_to = reply_to;
    w->job.run = warm_run;
    w->job.done = warm_done;
    bg_submit(f->o.workers, BG_DISK, &w->job);
}

static void on_disk_read(void *arg, struct queue_copy *copy)
{
    struct amqp_session *s = arg;

    queue_copy_unref(s->wait->copy);
    s->wait->copy = copy;
    s->wait->warming = false;
    s->wait->read_cold = true;
    amqp_session_continue(s);
}

int amqp_session_await_disk(struct amqp_session *s, const struct log_span *span)
{
    amqp_session_wait(s)->warming = true;
    amqp_warm(s->front, s->aw->worker, span, on_disk_read, s);
    return AMQP_AGAIN;
}

static void on_resume(struct worker *w, struct mail *m)
{
    struct amqp_session *s = CONTAINER_OF(m, struct amqp_session, rest);

    (void)w;
    s->resting = false;
    amqp_session_continue(s);
}

void amqp_session_rest(struct amqp_session *s)
{
    amqp_session_park(s);
    if (s->resting)
        return;
    s->resting = true;
    s->rest.deliver = on_resume;
    worker_post(s->aw->worker, &s->rest);
}

struct amqp_wait *amqp_session_wait(struct amqp_session *s)
{
    if (s->wait == NULL) {
        s->wait = mem_zalloc(sizeof(*s->wait));
        s->wait->session = s;
    }
    return s->wait;
}

void amqp_session_wait_drop(struct amqp_session *s)
{
    struct amqp_wait *w = s->wait;

    if (w == NULL)
        return;
    CHECK(!(w->proposed && !w->answered) && !w->warming);
    if (w->committing)
        log_commit_cancel(&w->commit);
    CHECK(!w->asking);
    if (w->look != NULL)
        w->look_free(w->look);
    amqp_inbound_free(w->inbound);
    queue_copy_unref(w->copy);
    buf_fini(&w->ask_answer);
    buf_fini(&w->proposal.command);
    mem_free(w);
    s->wait = NULL;
}

const struct topology *amqp_session_view(const struct amqp_session *s)
{
    return topology_view(s->front->o.topology);
}

static void on_proposal_done(struct topology_proposal *p)
{
    struct amqp_wait *w = CONTAINER_OF(p, struct amqp_wait, proposal);

    w->answered = true;
    amqp_session_continue(w->session);
}

int amqp_propose(struct amqp_session *s)
{
    struct amqp_wait *w = amqp_session_wait(s);

    w->proposed = true;
    w->answered = false;
    w->proposal.worker = s->aw->worker;
    w->proposal.done = on_proposal_done;
    amqp_session_park(s);
    audit_proposal(&w->proposal, amqp_session_view(s), s->conn, s->user);
    topology_propose(s->front->o.topology, &w->proposal);
    return AMQP_AGAIN;
}

void amqp_session_unpark(struct worker *w, struct partition_park *park)
{
    (void)w;
    amqp_session_continue(CONTAINER_OF(park, struct amqp_session, park));
}

static inline int enter(struct amqp_session *s, uint32_t partition, bool upkeep, struct partition_guard *g)
{
    struct partition *p = partitions_get(s->front->o.partitions, partition);
    int err;

    if (partition_is_parked(&s->park))
        return ERR_PARKED;
    err = GM_UNLIKELY(upkeep) ? partition_enter_upkeep(p, &s->park, g)
                              : partition_enter(p, PARTITION_NO_KEYS, &s->park, g);
    if (err == ERR_PARKED)
        amqp_session_park(s);
    return err;
}

int amqp_session_enter(struct amqp_session *s, uint32_t partition, struct partition_guard *g)
{
    return enter(s, partition, false, g);
}

/* On a standalone node this is an ordinary partition entry; effects of a failed partition's neighbour need no
 * special rule. */
int amqp_session_enter_upkeep(struct amqp_session *s, uint32_t partition, struct partition_guard *g)
{
    int err = enter(s, partition, s->front->o.bus != NULL, g);

    /* The partition is rebuilding its keys (for example after a full disk) and rejects commands. Cleanup must
     * still release its queues, so it blocks on the lock. */
    if (GM_UNLIKELY(err == ERR_AGAIN)) {
        partition_enter_background(partitions_get(s->front->o.partitions, partition), PARTITION_NO_KEYS, g);
        err = 0;
    }
    return err;
}

int amqp_session_await_queue(struct amqp_session *s, struct partition_guard *g)
{
    partition_park_opening(g, &s->park);
    amqp_session_park(s);
    (void)partition_leave(g);
    return ERR_PARKED;
}

static int open_declared(const struct topology *v, struct queue_table *t, uint64_t id, bool later,
                         bool to_publish, int64_t now_ms, struct queue **ret)
{
    const struct topo_queue *declared = topo_queue_by_id(v, id);
    struct topo_queue effective;
    struct queue_spec spec;
    struct buf space = {0};
    int err;

    if (declared == NULL)
        return ERR_NOT_FOUND;
    effective = amqp_queue_effective(v, declared, &space);
    amqp_queue_spec(&effective, &spec);
    err = later ? queue_open_later(t, &spec, to_publish, now_ms, ret) : queue_open(t, &spec, now_ms, ret);
    buf_fini(&space);
    return err;
}

int amqp_queue_open_in(const struct topology *v, struct queue_table *t, uint64_t id, int64_t now_ms,
                       struct queue **ret)
{
    return open_declared(v, t, id, false, false, now_ms, ret);
}

/* *ret is NULL unless the queue is open. */
static inline int prepare(const struct topology *v, struct queue_table *t, uint64_t id, bool to_publish,
                          int64_t now_ms, struct queue **ret)
{
    int err = 0;

    *ret = queue_find(t, id);
    if (GM_UNLIKELY(*ret == NULL))
        err = queue_is_opening(t, id) ? ERR_AGAIN : open_declared(v, t, id, true, to_publish, now_ms, ret);
    if (GM_LIKELY(err == 0))
        return to_publish ? queue_prepare_log(*ret) : 0;
    *ret = NULL;
    return err == ERR_AGAIN ? err : 0; /* other errors surface when the queue is entered */
}

int amqp_queue_prepare(const struct topology *v, struct queue_table *t, uint64_t queue_id, bool to_publish,
                       int64_t now_ms)
{
    return prepare(v, t, queue_id, to_publish, now_ms, &(struct queue *){NULL});
}

struct queue *amqp_queue_open(const struct amqp_front *f, struct worker *w, struct queue_table *t,
                              uint64_t queue_id, int *ret_err)
{
    struct queue *q = queue_find(t, queue_id);

    *ret_err = 0;
    if (GM_LIKELY(q != NULL))
        return q;
    *ret_err = amqp_queue_open_in(topology_view(f->o.topology), t, queue_id, worker_wall_ms(w), &q);
    return *ret_err == 0 ? q : NULL;
}

bool amqp_session_must_await(struct amqp_session *s, struct queue_table *t, uint64_t queue_id,
                             bool to_publish)
{
    struct queue *q;

    if (GM_UNLIKELY(
            prepare(amqp_session_view(s), t, queue_id, to_publish, worker_wall_ms(s->aw->worker), &q) != 0))
        return true;
    /* The length of a queue is not known until the claims have arrived. */
    return q != NULL && (queue_awaits_deletion(q) || (queue_awaits_claims(q) && queue_refuses_when_full(q)));
}

int amqp_session_enter_queue(struct amqp_session *s, const struct topo_queue *q, struct partition_guard *g)
{
    int err = enter(s, q->partition, q->exclusive && s->front->o.bus != NULL, g);
    const struct queue *open;

    if (err != 0)
        return err;
    /* tx.commit checks all its queues again after each wait, so waiting for thousands would take quadratic time. */
    if (s->method == AMQP_ID_tx_commit)
        (void)amqp_queue_enter(s, partition_queues(g->p), q->id, &err);
    if (amqp_session_must_await(s, partition_queues(g->p), q->id, false))
        return amqp_session_await_queue(s, g);
    open = queue_find(partition_queues(g->p), q->id);
    return GM_UNLIKELY(open != NULL && queue_awaits_claims(open)) ? amqp_session_await_queue(s, g) : 0;
}

/* ---- parking without a session ---- */

static size_t index_slot(const struct amqp_parks *k, uint32_t partition, uint64_t queue_id)
{
    return ((queue_id + partition) * 0x9e3779b97f4a7c15ull >> 32) % ARRAY_LEN(k->index);
}

struct amqp_parked *amqp_parks_find(const struct amqp_parks *k, uint32_t partition, uint64_t queue_id)
{
    struct amqp_parked *p = k->index[index_slot(k, partition, queue_id)];

    while (p != NULL && (p->partition != partition || p->queue_id != queue_id))
        p = p->index_next;
    return p;
}

struct amqp_parked *amqp_parks_add(struct amqp_parks *k, uint32_t partition, uint64_t queue_id)
{
    struct amqp_parked *p = mem_zalloc(sizeof(*p));

    p->park.worker = k->worker;
    p->park.retry = k->retry;
    p->parks = k;
    p->partition = partition;
    p->queue_id = queue_id;
    list_init(&p->consumers);
    list_init(&p->jobs);
    list_push_back(&k->all, &p->node);
    p->index_next = k->index[index_slot(k, partition, queue_id)];
    k->index[index_slot(k, partition, queue_id)] = p;
    return p;
}

void amqp_parked_unlist(struct amqp_parked *p)
{
    struct amqp_parked **at = &p->parks->index[index_slot(p->parks, p->partition, p->queue_id)];

    while (*at != p)
        at = &(*at)->index_next;
    *at = p->index_next;
    list_remove(&p->node);
}

void amqp_parked_free(struct amqp_parked *p)
{
    amqp_parked_unlist(p);
    mem_free(p);
}

int amqp_parks_enter(struct amqp_parks *k, uint32_t partition, bool upkeep, struct partition_guard *g,
                     struct amqp_parked **ret)
{
    struct partition *p = partitions_get(k->partitions, partition);
    int err;

    *ret = amqp_parks_find(k, partition, 0);
    if (*ret != NULL)
        return ERR_PARKED;
    *ret = amqp_parks_add(k, partition, 0);
    err = upkeep ? partition_enter_upkeep(p, &(*ret)->park, g)
                 : partition_enter(p, PARTITION_NO_KEYS, &(*ret)->park, g);
    if (err != ERR_PARKED)
        amqp_parked_free(*ret);
    return err;
}
