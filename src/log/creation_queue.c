/* The queue of logs that wait for their files (creation.h), and the background job that works through it. */
#include "base/clock.h"
#include "base/mem.h"
#include "io/blocking.h"
#include "log/creation.h"
#include "log/private.h"
#include "log/sync_backlog.h"

enum {
    BATCH_MIN = BULK_STEP_MIN,
    BATCH_MAX = BULK_STEP_MAX,
    BATCH_US = 250000, /* a slower batch halves the next one */
    BURST_LOGS = 8,    /* more creations than this without a pause are a burst */
    BURST_PAUSE_US = 1000000,
    STALLED_DISK_MS = 1000,
};

struct creation_job {
    struct bg_job bg;
    struct log_store *store;
};

static void submit(struct log_store *s);

/* Under the store's mutex. Every other log is the newest one, so a single log does not wait for a whole burst. */
static size_t take_batch(struct creation_queue *q, unsigned step, struct log_creation **ret)
{
    size_t count = 0, max = MIN_OF(step, (unsigned)MAX_OF(BATCH_MAX >> q->halvings, BATCH_MIN));

    for (unsigned klass = 0; klass < LOG_CREATION_CLASSES; klass++) {
        struct list *waiting = &q->waiting[klass];
        /* The last class always gets a place. */
        size_t limit =
            klass == LOG_CREATE_REPLICA && !list_empty(&q->waiting[LOG_CREATE_LEADER]) ? max - 2 : max;

        while (count < limit && !list_empty(waiting)) {
            struct list *n = klass == LOG_CREATE_LEADER && count % 2 == 1 ? waiting->prev : waiting->next;

            list_remove(n);
            ret[count++] = LIST_ENTRY(n, struct log_creation, node);
        }
    }
    return count;
}

/* A few logs are left to the next round, and so are all while fsyncs are off or stalled: an append at ack
 * level quorum must not wait for the disk (rule 25, slow but alive). */
static bool needs_own_fsync(struct log_store *s, size_t count, uint64_t now_us)
{
    struct creation_queue *q = &s->creations;

    q->burst = (now_us - q->ended_us > BURST_PAUSE_US ? 0 : q->burst) + count;
    return q->burst > BURST_LOGS && store_fsync(s) != LOG_FSYNC_NEVER &&
           log_store_sync_age_ms(s) < STALLED_DISK_MS;
}

static void note_duration(struct creation_queue *q, uint64_t began_us)
{
    q->ended_us = clock_mono_us();
    if (q->ended_us - began_us > BATCH_US && BATCH_MAX >> q->halvings > BATCH_MIN)
        q->halvings++;
    else if (q->ended_us - began_us < BATCH_US / 2 && q->halvings > 0)
        q->halvings--;
}

static void run(struct bg_job *bg)
{
    struct creation_job *job = CONTAINER_OF(bg, struct creation_job, bg);
    struct log_store *s = job->store;
    struct creation_queue *q = &s->creations;
    struct log_creation *batch[BATCH_MAX];
    struct log *logs[BATCH_MAX];
    uint64_t began_us = clock_mono_us();
    size_t count;
    bool more;

    mem_free(job);
    mutex_lock(&s->mutex);
    count = take_batch(q, log_store_bulk_step(s), batch);
    mutex_unlock(&s->mutex);
    CHECK(count > 0);
    for (size_t i = 0; i < count; i++)
        logs[i] = batch[i]->log;
    bg_set_blocked(true);
    creation_run(s, logs, count, needs_own_fsync(s, count, began_us));
    bg_set_blocked(false);
    note_duration(q, began_us);
    for (size_t i = 0; i < count; i++) {
        CHECK(!log_needs_files(logs[i]));
        batch[i]->done(batch[i]);
        log_unref(logs[i]);
    }
    mutex_lock(&s->mutex);
    more = q->running =
        !list_empty(&q->waiting[LOG_CREATE_REPLICA]) || !list_empty(&q->waiting[LOG_CREATE_LEADER]);
    if (!more)
        pthread_cond_broadcast(&s->done_cond);
    mutex_unlock(&s->mutex);
    if (more)
        submit(s);
}

static void submit(struct log_store *s)
{
    struct creation_job *job = mem_zalloc(sizeof(*job));

    job->bg.run = run;
    job->store = s;
    bg_submit(s->ws, BG_OPEN, &job->bg);
}

void log_create(struct log *l, enum log_creation_class klass, struct log_creation *c)
{
    struct log_store *s = l->store;
    bool was_running;

    CHECK(!l->memory);
    log_ref(l);
    c->log = l;
    c->node = (struct list){0};
    mutex_lock(&s->mutex);
    list_push_back(&s->creations.waiting[klass], &c->node);
    was_running = s->creations.running;
    s->creations.running = true;
    mutex_unlock(&s->mutex);
    if (!was_running)
        submit(s);
}
