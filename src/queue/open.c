/* Opening a queue.
 *
 * Reading a queue back from its log takes as long as what follows the last checkpoint, and for queues with priorities or a limit of bytes as long as all that is live. Under the partition's lock
 * that would stop everything else there, in three protocols. So a log of some size is opened on a background thread without the lock:
 *
 *     waits  -> runs -> ran     the thread's part: checkpoint and replay into a queue that is not in the table. Nobody else appends to this log or cuts it, since whoever would has to enter the queue, or
 *                               to take the leadership away, and both wait for this
 *     done                      under the lock again: the queue enters the table, or its error is told to who asks within a second; who waited is woken
 *     cancelled                 the queue was deleted, or leadership lost: the thread is told to stop and waited for, at most one read and the replay of it; what it read is thrown away
 *
 * Workers and data threads open short logs in the background too (opening.h), because a broadcast opens thousands.
 * One job of a table at a time opens a batch of them, and passes each long log on to a job of its own. For other
 * callers a short log is opened at once.
 *
 * Nobody asks again for a queue that acts alone, so its failed opening is repeated by the table's tick. */
#include "queue/opening.h"

#include "log/creation.h"
#include "queue/auto_delete_grace_period.h"
#include "queue/internal.h"

#define FAILED_MS 1000
#define BATCH_QUEUES 32
#define INDEX_BUCKETS 512

struct queue_opening {
    struct queue_job job;
    struct list node; /* table->openings; under the partition's lock */
    struct queue_table *table;
    uint64_t id;
    struct queue *q; /* owned; NULL: cancelled, or failed */
    bool stop;       /* this and `state` under table->opening_mutex */
    enum { OPENING_WAITS, OPENING_RUNS, OPENING_RAN } state;
    int err;           /* 0 when it failed: it was tried at once, and is for whoever asks */
    int64_t failed_ms; /* when it failed; 0: under way */
    struct queue_spec spec;
    bool again;
    bool to_publish;
    struct list waiting;              /* table->openings_waiting */
    struct queue_opening *index_next; /* table->opening_index, by spec.id */
};

struct opening_batch {
    struct queue_job job;
    struct queue_table *table;
    unsigned count;
    struct queue_opening *openings[BATCH_QUEUES];
};

static struct queue_opening **bucket_of(const struct queue_table *t, uint64_t id)
{
    return &t->opening_index[(id * 0x9e3779b97f4a7c15ull >> 32) % INDEX_BUCKETS];
}

static struct queue_opening *find(const struct queue_table *t, uint64_t id)
{
    struct queue_opening *o = t->opening_index == NULL ? NULL : *bucket_of(t, id);

    while (o != NULL && o->id != id)
        o = o->index_next;
    return o;
}

static struct queue_opening *add(struct queue_table *t, const struct queue_spec *spec)
{
    struct queue_opening *o = mem_zalloc(sizeof(*o));

    if (t->opening_index == NULL)
        t->opening_index = mem_calloc(INDEX_BUCKETS, sizeof(*t->opening_index));
    o->table = t;
    o->id = spec->id;
    o->spec = *spec;
    o->index_next = *bucket_of(t, o->id);
    *bucket_of(t, o->id) = o;
    list_push_back(&t->openings, &o->node);
    return o;
}

static void drop(struct queue_opening *o)
{
    struct queue_table *t = o->table;
    struct queue_opening **at = bucket_of(t, o->spec.id);

    while (*at != o)
        at = &(*at)->index_next;
    *at = o->index_next;
    list_remove(&o->node);
    mem_free(o);
    if (list_empty(&t->openings)) {
        mem_free(t->opening_index);
        t->opening_index = NULL;
    }
}

bool queue_is_opening(const struct queue_table *t, uint64_t id)
{
    const struct queue_opening *o = find(t, id);

    return o != NULL && o->failed_ms == 0;
}

static void discard(struct queue *q)
{
    if (q->log != NULL)
        log_close(q->log);
    queue_free(q);
}

/* What was read is the queue, or no queue. Under the lock. */
static int settle(struct queue *q, int err)
{
    if (err == ERR_CORRUPT && q->on_disk)
        log_damaged(q->log, "its queue cannot be read back"); /* the checkpoint, say: where there are replicas, a whole copy is fetched */
    if (err != 0) {
        discard(q);
        return err;
    }
    log_set_ack_level(q->log, q->spec.ack_level);
    q->apart = false;
    buf_fini(&q->own_window);
    queue_enter(q->table, q);
    return 0;
}

static bool is_tried_again(const struct queue_spec *spec, int err)
{
    return err != 0 && err != ERR_CORRUPT && err != ERR_LEVEL && !spec->exclusive && queue_spec_acts_alone(spec);
}

static void note_failure(struct queue_opening *o, int err)
{
    o->failed_ms = MAX_OF(o->table->now_ms, 1);
    o->again = is_tried_again(&o->spec, err);
    if (o->again)
        queue_tick_by(o->table, o->failed_ms + FAILED_MS);
}

static int open_log(struct queue *q)
{
    const struct queue_table *t = q->table;
    char dir[64];
    struct log_options lo = {.kind = LOG_QUEUE,
                             .dir = dir,
                             .log_id = q->spec.id,
                             .memory = !q->on_disk,
                             .segment_bytes = q->on_disk ? t->options.segment_bytes : 0};

    queue_dir(t, q->spec.id, dir, sizeof(dir));
    return log_open(t->options.store, &lo, &q->log);
}

/* Known without reading a file. */
static bool is_short(const struct queue *q)
{
    return log_is_ready(q->log) && log_bytes(q->log) <= q->table->options.open_at_once_bytes;
}

/* Without the lock. With `only_short`, the opening of a long log goes back to OPENING_WAITS. */
static void read_queue(struct queue_opening *o, bool only_short)
{
    struct queue_table *t = o->table;
    bool runs, waits = false;
    int err = ERR_CANCELLED;

    mutex_lock(&t->opening_mutex);
    runs = !o->stop;
    if (runs)
        o->state = OPENING_RUNS;
    mutex_unlock(&t->opening_mutex);
    if (runs) {
        err = o->q->log == NULL ? open_log(o->q) : 0;
        waits = err == 0 && only_short && !is_short(o->q);
        if (err == 0 && !waits)
            err = queue_recover(o->q);
    }
    mutex_lock(&t->opening_mutex);
    o->err = err;
    o->state = waits ? OPENING_WAITS : OPENING_RAN;
    pthread_cond_broadcast(&t->opening_ran);
    mutex_unlock(&t->opening_mutex);
}

/* False: it was cancelled, and its waiters were woken then. */
static bool finish(struct queue_opening *o)
{
    struct queue *q = o->q;

    o->q = NULL;
    if (q != NULL)
        o->err = settle(q, o->err);
    if (q != NULL && o->err == 0 && o->to_publish)
        (void)queue_prepare_log(q);
    if (q == NULL || o->err == 0)
        drop(o);
    else
        note_failure(o, o->err);
    return q != NULL;
}

static void run(struct queue_job *job)
{
    read_queue(CONTAINER_OF(job, struct queue_opening, job), false);
}

static void done(struct queue_job *job)
{
    struct queue_opening *o = CONTAINER_OF(job, struct queue_opening, job);
    struct queue_table *t = o->table;

    t->jobs--;
    if (finish(o) && t->options.opened != NULL)
        t->options.opened(t->options.arg);
}

static struct queue_opening *begin(struct queue_table *t, struct queue *q)
{
    struct queue_opening *o = add(t, &q->spec);

    q->apart = true;
    o->job.run = run;
    o->job.done = done;
    o->q = q;
    return o;
}

static void run_batch(struct queue_job *job)
{
    struct opening_batch *b = CONTAINER_OF(job, struct opening_batch, job);

    for (unsigned i = 0; i < b->count; i++)
        read_queue(b->openings[i], true);
}

static void start_batch(struct queue_table *t);

static void batch_done(struct queue_job *job)
{
    struct opening_batch *b = CONTAINER_OF(job, struct opening_batch, job);
    struct queue_table *t = b->table;
    bool any = false;

    t->jobs--;
    for (unsigned i = 0; i < b->count; i++) {
        struct queue_opening *o = b->openings[i];

        if (o->q != NULL && o->state == OPENING_WAITS)
            queue_submit(t, &o->job);
        else
            any |= finish(o);
    }
    mem_free(b);
    t->opens_batch = false;
    start_batch(t);
    if (any && t->options.opened != NULL)
        t->options.opened(t->options.arg);
}

static void start_batch(struct queue_table *t)
{
    struct opening_batch *b;
    struct list *n;

    if (t->opens_batch || list_empty(&t->openings_waiting))
        return;
    b = mem_zalloc(sizeof(*b));
    b->job.run = run_batch;
    b->job.done = batch_done;
    b->table = t;
    while (b->count < BATCH_QUEUES && (n = list_pop_front(&t->openings_waiting)) != NULL)
        b->openings[b->count++] = LIST_ENTRY(n, struct queue_opening, waiting);
    t->opens_batch = true;
    queue_submit(t, &b->job);
}

/* Clients may still hold deliveries of a queue in memory that a crash has emptied, and name them by their offsets.
 * So each epoch numbers from another place, or their acknowledgements would settle new messages. A checkpoint takes
 * offsets below 2^46, half of which stay free to count in. */
static int begin_in_memory(struct queue *q)
{
    const struct queue_table_options *o = &q->table->options;

    if (o->epoch != NULL && !q->spec.exclusive)
        q->began_at = (int64_t)(o->epoch(o->arg) & 0xfff) << 33;
    q->head = q->began_at;
    ackmap_init(&q->acks, q->began_at);
    return q->began_at == 0 ? 0 : log_restart_at(q->log, q->began_at);
}

enum open_mode { SHORT_AT_ONCE, LATER, LATER_TO_PUBLISH };

static int open_queue(struct queue_table *t, const struct queue_spec *spec, enum open_mode mode, int64_t now_ms,
                      struct queue **ret)
{
    struct queue *q = queue_find(t, spec->id);
    struct queue_opening *o;
    int err;

    queue_see_time(t, now_ms);
    if (q != NULL) {
        *ret = q;
        return 0;
    }
    o = find(t, spec->id);
    if (o != NULL && o->failed_ms == 0)
        return ERR_AGAIN;
    if (o != NULL && o->err != 0 && t->now_ms < o->failed_ms + FAILED_MS) {
        o->spec = *spec; /* a policy may have changed it */
        o->again = is_tried_again(spec, o->err);
        queue_tick_by(t, o->failed_ms + FAILED_MS);
        return o->err;
    }
    if (o != NULL)
        drop(o);
    q = queue_new(t, spec);
    err = queue_unshelve(q);
    if (err == 0) {
        *ret = q;
        return settle(q, 0);
    }
    if (q->log != NULL) { /* of no use: it begins empty */
        discard(q);
        q = queue_new(t, spec);
    }
    if (mode != SHORT_AT_ONCE && q->on_disk && t->options.background != NULL) {
        o = begin(t, q);
        o->to_publish = mode == LATER_TO_PUBLISH;
        list_push_back(&t->openings_waiting, &o->waiting);
        start_batch(t);
        return ERR_AGAIN;
    }
    err = open_log(q);
    if (err == 0 && q->on_disk && t->options.background != NULL && !is_short(q)) {
        queue_submit(t, &begin(t, q)->job);
        return ERR_AGAIN;
    }
    if (err == 0 && q->on_disk)
        err = queue_recover(q);
    else if (err == 0)
        err = begin_in_memory(q);
    err = settle(q, err);
    if (err == 0)
        *ret = q;
    if (is_tried_again(spec, err))
        note_failure(add(t, spec), err);
    return err;
}

int queue_open(struct queue_table *t, const struct queue_spec *spec, int64_t now_ms, struct queue **ret)
{
    return open_queue(t, spec, SHORT_AT_ONCE, now_ms, ret);
}

int queue_open_later(struct queue_table *t, const struct queue_spec *spec, bool to_publish, int64_t now_ms,
                     struct queue **ret)
{
    return open_queue(t, spec, to_publish ? LATER_TO_PUBLISH : LATER, now_ms, ret);
}

void queue_table_set_log_creator(struct queue_table *t, void (*create)(void *arg, struct log *l))
{
    t->create_log = create;
}

int queue_prepare_log(struct queue *q)
{
    struct queue_table *t = q->table;

    if (GM_LIKELY(!log_needs_files(q->log)) || t->create_log == NULL)
        return 0;
    if (!q->log_requested)
        t->create_log(t->options.arg, q->log);
    q->log_requested = true;
    return ERR_AGAIN;
}

void queue_openings_tick(struct queue_table *t)
{
    LIST_FOREACH_SAFE (n, &t->openings) {
        const struct queue_opening *o = LIST_ENTRY(n, struct queue_opening, node);
        struct queue_spec spec = o->spec; /* `o` goes */
        struct queue *q;

        if (o->again && t->now_ms < o->failed_ms + FAILED_MS)
            queue_tick_by(t, o->failed_ms + FAILED_MS);
        else if (o->again && queue_open(t, &spec, t->now_ms, &q) == 0)
            queue_inherit(q);
    }
}

static void cancel(struct queue_opening *o)
{
    struct queue_table *t = o->table;

    atomic_store(&o->q->stop, true);
    mutex_lock(&t->opening_mutex);
    o->stop = true;
    while (o->state == OPENING_RUNS)
        pthread_cond_wait(&t->opening_ran, &t->opening_mutex.m);
    mutex_unlock(&t->opening_mutex);
    discard(o->q);
    o->q = NULL;
    o->id = 0; /* its job has yet to end */
}

static bool forget(struct queue_opening *o)
{
    if (o->failed_ms != 0) {
        drop(o);
        return false;
    }
    if (o->q == NULL)
        return false;
    cancel(o);
    return true;
}

bool queue_opening_cancel(struct queue_table *t, uint64_t id)
{
    struct queue_opening *o = find(t, id);
    bool was = o != NULL && forget(o);

    if (was && t->options.opened != NULL)
        t->options.opened(t->options.arg);
    return was;
}

void queue_openings_cancel(struct queue_table *t)
{
    bool any = false;

    LIST_FOREACH_SAFE (n, &t->openings) {
        any |= forget(LIST_ENTRY(n, struct queue_opening, node));
    }
    if (any && t->options.opened != NULL)
        t->options.opened(t->options.arg);
}

void queue_openings_free(struct queue_table *t)
{
    LIST_FOREACH_SAFE (n, &t->openings) {
        struct queue_opening *o = LIST_ENTRY(n, struct queue_opening, node);

        CHECK(o->failed_ms != 0);
        drop(o);
    }
}

int64_t queue_began_at(const struct queue *q)
{
    return q->began_at;
}

bool queue_was_handed_over(const struct queue *q)
{
    return q->handed_over;
}
