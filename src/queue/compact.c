/* Schedules compaction of durable queues, so that a few live messages do not retain whole segments
 * (log/queue_compaction.h).
 *
 * The durable checkpoint file determines which records are needed, as it does for dropping segments (rule 7,
 * checkpoints). A pass therefore needs neither the queue's in-memory state nor the partition lock, and is the
 * same on leaders and followers.
 *
 *   1. A durable checkpoint with a sparse segment queues a request in the table.
 *   2. The request waits DELAY_MS, during which most such segments are dropped anyway.
 *   3. A background job compacts the part of the log that existed before the wait.
 *   4. The request waits again, and ends after ROUNDS passes without a new checkpoint.
 *
 * The process runs one job at a time, which leaves the other background threads free. */
#include "base/diag.h"
#include "log/ref.h"
#include "log/queue_compaction.h"
#include "queue/erase.h"
#include "queue/feature_state_checkpoint.h"

enum { DELAY_MS = 3000, BUSY_MS = 50, ROUNDS = 3, RECLAIM_BYTES = 32 << 10 };

struct request {
    struct list node; /* table->compactions */
    struct queue_job job;
    struct queue_table *table; /* borrowed */
    struct log *log;           /* refcounted */
    uint64_t queue_id;
    int64_t due_ms; /* 0: the next tick sets it */
    unsigned rounds;
    bool running;
    /* owned by the job while it runs */
    int64_t below;
    struct queue *state; /* owned: the checkpoint */
    bool more;
};

static atomic_bool busy;

/* ---- needed records ---- */

static bool needs(void *arg, int64_t from, int64_t to)
{
    const struct queue *q = ((const struct request *)arg)->state;

    return to > q->acks.end || ackmap_count_live(&q->acks, from, to) != 0 || queue_relay_needs(q, from, to);
}

static int64_t count_within(const struct queue *q, const struct log_segment_info *s)
{
    int64_t known = MIN_OF(s->next, q->acks.end);

    if (known <= s->base)
        return s->next - s->base;
    return (int64_t)(ackmap_count_live(&q->acks, s->base, known) +
                     queue_relay_count_within(q, s->base, known)) +
           s->next - known;
}

/* In the delivered range, a few settled records may hold most of the bytes. Beyond it, settled records are
 * mostly short acks, which do not justify reading a backlog. */
static int64_t count_if_sparse(const struct queue *q, const struct log_segment_info *s)
{
    int64_t records = s->next - s->base, known = MIN_OF(s->next, q->acks.end), needed;

    if (known <= s->base || s->bytes < q->table->options.segment_bytes / (s->active ? LOG_SPARSE_TAIL : 256))
        return -1;
    needed = count_within(q, s);
    if (s->base >= q->reserve_logged)
        return needed <= records / 8 ? needed : -1;
    return needed < records - records / 64 ? needed : -1;
}

static int64_t count_needed(void *arg, const struct log_segment_info *s)
{
    return count_if_sparse(((const struct request *)arg)->state, s);
}

bool queue_is_sparse(const struct queue *q)
{
    size_t n;
    struct log_segment_info *segments;
    uint64_t bytes = 0;

    if (q->acks.live == 0 && !queue_has_dead_letters(q))
        return false;
    segments = queue_segments(q, &n);
    for (size_t i = 0; i < n; i++)
        bytes += count_if_sparse(q, &segments[i]) < 0 ? 0 : segments[i].bytes;
    mem_free(segments);
    return bytes > log_bytes(q->log) / LOG_SPARSE_SHARE;
}

/* ---- the job ---- */

/* A follower may have its leader's checkpoint before it has that much of the log. */
static int load_checkpoint(void *arg)
{
    struct request *r = arg;
    int err = queue_checkpoint_load_durable(r->state);

    return err != 0 || r->state->acks.end > log_hw(r->log) ? ERR_CANCELLED : 0;
}

static void job_run(struct queue_job *job)
{
    struct request *r = CONTAINER_OF(job, struct request, job);
    struct log_sparse_rules rules = {load_checkpoint, count_needed, needs, r, r->below};
    struct queue_spec spec;
    int err;

    queue_spec_init(&spec, r->queue_id);
    r->state = queue_new(r->table, &spec);
    err = log_compact_sparse(r->log, &rules, &r->more);
    queue_free(r->state);
    if (err != 0 && err != ERR_AGAIN && err != ERR_CANCELLED && err != ERR_NOT_FOUND)
        DIAG_EVERY(DIAG_WARN, "a queue's log cannot be compacted", "dir=%s error=\"%s\"", log_dir(r->log),
                   err_text(err));
    atomic_store(&busy, false);
}

static void request_free(struct request *r)
{
    list_remove(&r->node);
    log_unref(r->log);
    mem_free(r);
}

static void job_done(struct queue_job *job)
{
    struct request *r = CONTAINER_OF(job, struct request, job);
    struct queue_table *t = r->table;

    t->jobs--;
    mutex_lock(&t->compact_mutex);
    r->running = false;
    r->due_ms = r->more ? t->now_ms : 0;
    if (!r->more && --r->rounds == 0)
        request_free(r);
    mutex_unlock(&t->compact_mutex);
    queue_tick_by(t, t->now_ms + BUSY_MS);
}

/* ---- requests ---- */

void queue_compact_later(const struct queue *q)
{
    struct queue_table *t = q->table;
    struct request *r = NULL;

    mutex_lock(&t->compact_mutex);
    LIST_FOREACH (n, &t->compactions) {
        if (LIST_ENTRY(n, struct request, node)->log == q->log)
            r = LIST_ENTRY(n, struct request, node);
    }
    if (r == NULL) {
        r = mem_alloc(sizeof(*r));
        *r = (struct request){
            .job = {.run = job_run, .done = job_done}, .table = t, .log = q->log, .queue_id = q->spec.id};
        log_ref(r->log);
        list_push_back(&t->compactions, &r->node);
        atomic_store(&t->compaction_filed, true);
    }
    r->rounds = ROUNDS + r->running;
    mutex_unlock(&t->compact_mutex);
}

void queue_compactions_tick(struct queue_table *t, int64_t now_ms)
{
    struct request *first = NULL;
    int64_t due_ms;
    bool starts;

    mutex_lock(&t->compact_mutex);
    atomic_store(&t->compaction_filed, false);
    LIST_FOREACH (n, &t->compactions) {
        struct request *r = LIST_ENTRY(n, struct request, node);

        if (r->running)
            continue;
        if (r->due_ms == 0 || r->due_ms > now_ms + DELAY_MS) { /* or the clock was set back */
            r->due_ms = now_ms + DELAY_MS;
            r->below = log_end(r->log);
        }
        if (first == NULL || r->due_ms < first->due_ms)
            first = r;
    }
    due_ms = first == NULL ? INT64_MAX : MAX_OF(first->due_ms, now_ms + BUSY_MS);
    starts = first != NULL && first->due_ms <= now_ms && !atomic_exchange(&busy, true);
    if (starts)
        first->running = true;
    mutex_unlock(&t->compact_mutex);
    queue_tick_by(t, due_ms);
    if (starts)
        queue_submit(t, &first->job);
}

void queue_compactions_free(struct queue_table *t)
{
    LIST_FOREACH_SAFE (n, &t->compactions)
        request_free(LIST_ENTRY(n, struct request, node));
}

/* ---- erase.h ---- */

struct log *queue_open_existing_log(const struct queue_table *t, uint64_t id)
{
    struct log *l;
    char dir[64];

    queue_dir(t, id, dir, sizeof(dir));
    l = log_open_existing(t->options.store, dir, id);
    if (l == NULL || (log_recover(l) == 0 && log_failed(l) == 0 && log_bytes(l) != 0))
        return l;
    log_close(l);
    return NULL;
}

void queue_request_checkpoint(struct queue *q)
{
    if (q->failed == 0 && q->checkpoint == NULL)
        queue_checkpoint_renew(q);
}

static int64_t count_always(void *arg, const struct log_segment_info *s)
{
    return count_within(((const struct request *)arg)->state, s);
}

int queue_erase_settled(struct queue_table *t, uint64_t id, struct log *log, int64_t below, int64_t *from)
{
    struct request r = {.log = log};
    struct log_sparse_rules rules = {load_checkpoint, count_always, needs, &r, below};
    struct queue_spec spec;
    int err;

    if (atomic_exchange(&busy, true))
        return ERR_BUSY;
    queue_spec_init(&spec, id);
    r.state = queue_new(t, &spec);
    err = log_erase_settled(log, &rules, from);
    queue_free(r.state);
    atomic_store(&busy, false);
    return err;
}

/* ---- idle queues ---- */

bool queue_may_shrink(const struct queue *q)
{
    uint64_t least = q->table->options.segment_bytes / LOG_SPARSE_TAIL;

    return q->on_disk && q->settled_since > q->acks.live / 4 &&
           (q->acks.live != 0 || queue_has_dead_letters(q)) && queue_has_settled(q, least);
}

static bool disk_is_short(const struct queue_table *t)
{
    const struct log_store *s = t->options.store;

    return !log_store_engine_may_grow(s, ENGINE_QUEUES) && log_store_may_copy(s, 0);
}

int64_t queue_reclaim_due(const struct queue_table *t)
{
    return t->reclaim_wanted || disk_is_short(t) ? t->reclaim_ms : INT64_MAX;
}

static bool is_empty_with_log(const struct queue *q)
{
    return q->acks.live == 0 && !queue_has_dead_letters(q) && log_bytes(q->log) >= RECLAIM_BYTES &&
           log_start(q->log) < log_end(q->log);
}

static void reclaim_queue(struct queue *q, bool alarm)
{
    if (q->failed != 0)
        return;
    if (!queue_may_shrink(q)) {
        if (alarm && q->checkpoint == NULL && is_empty_with_log(q))
            queue_checkpoint_renew(q);
    } else if (q->written_lately || q->checkpoint != NULL) {
        q->table->reclaim_wanted = true;
    } else if (queue_is_sparse(q)) {
        queue_checkpoint_renew(q);
    }
    q->written_lately = false;
}

/* A queue retains the records settled since its checkpoint until more is published. Many such queues could
 * sustain a disk alarm that no consumer can clear. */
void queue_reclaim(struct queue_table *t, int64_t now_ms)
{
    bool alarm;

    if (queue_reclaim_due(t) > now_ms)
        return;
    alarm = disk_is_short(t);
    t->reclaim_ms = now_ms + DELAY_MS;
    t->reclaim_wanted = false;
    for (uint32_t i = 0; i < t->bucket_count; i++) {
        for (struct queue *q = t->buckets[i]; q != NULL; q = q->hash_next)
            reclaim_queue(q, alarm);
    }
}
