#include "partition/queues.h"

#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/inline_mail.h"
#include "log/creation.h"
#include "partition/former_lease.h"
#include "partition/private.h"
#include "queue/auto_delete_grace_period.h"
#include "queue/former_leader.h"
#include "queue/opening.h"

struct background {
    struct bg_job bg;
    struct queue_job *job;
    struct partition_queues *queues;
};

/* Two halves on one background thread: the work without a lock, then its result under the partition's. */
static void run(struct bg_job *bg)
{
    struct background *b = CONTAINER_OF(bg, struct background, bg);
    struct partition_guard g;

    b->job->run(b->job);
    partition_enter_background(b->queues->partition, PARTITION_NO_KEYS, &g);
    b->job->done(b->job);
    (void)partition_leave(&g); /* what it appends are settled offsets, which a full disk only delays; a failed
                                  log says so at its next use */
    atomic_fetch_sub(&b->queues->busy, 1);
    mem_free(b);
}

static void background(void *arg, struct queue_job *job)
{
    struct partition_queues *pq = arg;
    struct background *b = mem_zalloc(sizeof(*b));

    b->bg.run = run;
    b->job = job;
    b->queues = pq;
    atomic_fetch_add(&pq->busy, 1);
    bg_submit(pq->workers, BG_QUEUE, &b->bg);
}

static void ended(void *arg, uint64_t queue_id, enum queue_end reason)
{
    struct partition_queues *pq = arg;

    (void)reason;
    if (pq->ended != NULL)
        pq->ended(pq->ended_arg, queue_id, partition_index(pq->partition));
}

static bool end_hold_epoch(void *arg, uint64_t queue_id, uint32_t hold_epoch)
{
    const struct partitions_options *o = &((struct partition_queues *)arg)->partition->ps->o;

    return o->end_hold_epoch != NULL && o->end_hold_epoch(o->queue_ended_arg, queue_id, hold_epoch);
}

static bool ask_claims(void *arg, uint64_t queue_id, uint64_t opened)
{
    struct partition_queues *pq = arg;

    return pq->claims != NULL && pq->claims(pq->ended_arg, partition_index(pq->partition), queue_id, opened);
}

static void letters(void *arg, uint64_t queue_id, uint64_t opened, bool exclusive)
{
    struct partition *p = ((struct partition_queues *)arg)->partition;

    if (p->ps->o.queue_letters != NULL)
        p->ps->o.queue_letters(p->ps->o.queue_ended_arg, partition_index(p), queue_id, opened, exclusive);
}

static void tick_sooner(void *arg, int64_t at_ms)
{
    maintenance_due(((struct partition_queues *)arg)->partition->ps, at_ms);
}

static int32_t epoch(void *arg)
{
    return partition_epoch(((struct partition_queues *)arg)->partition);
}

static int64_t former_lease_ms(void *arg)
{
    uint64_t end_us = partition_former_lease_end(((struct partition_queues *)arg)->partition), now_us = clock_mono_us();

    return now_us < end_us ? (int64_t)((end_us - now_us) / 1000) + 1 : 0;
}

/* ---- high watermarks ----------------------------------------------------------------------------- */

/* On one of the workers, which enters as a command does. */
static void hw_enter(struct partition_queues *pq)
{
    struct partition_guard g;
    int err = partition_enter(pq->partition, PARTITION_NO_KEYS, &pq->hw_park, &g);

    if (err == ERR_PARKED)
        return;
    if (err != 0) {
        atomic_store(&pq->hw_missed, true); /* no lease, say: the tick looks again */
        return;
    }
    queue_table_hw_advanced(pq->table);
    (void)partition_leave(&g);
}

static void hw_retry(struct worker *w, struct partition_park *park)
{
    (void)w;
    hw_enter(CONTAINER_OF(park, struct partition_queues, hw_park));
}

static void hw_news(struct worker *w, struct mail *m)
{
    struct partition_queues *pq = CONTAINER_OF(m, struct partition_queues, hw_mail);

    (void)w;
    atomic_store(&pq->hw_posted, false);
    if (!partition_is_parked(&pq->hw_park))
        hw_enter(pq);
}

static void hw_moved(void *arg)
{
    struct partition_queues *pq = arg;

    if (!atomic_exchange(&pq->hw_posted, true))
        worker_post_inline(pq->hw_park.worker, &pq->hw_mail);
}

static void opened(void *arg)
{
    partition_unpark_opened(((struct partition_queues *)arg)->partition);
}

/* ---- new logs ---- */

struct queue_creation {
    struct log_creation creation;
    struct partition_queues *queues;
};

struct wakeup {
    struct bg_job bg;
    struct partition_queues *queues;
};

/* Under the lock, so that nobody is between the check of a log and parking. */
static void wake_publishers(struct bg_job *bg)
{
    struct wakeup *w = CONTAINER_OF(bg, struct wakeup, bg);
    struct partition_queues *pq = w->queues;
    struct partition_guard g;

    mem_free(w);
    partition_enter_background(pq->partition, PARTITION_NO_KEYS, &g);
    (void)atomic_exchange(&pq->wakeup_submitted, false);
    partition_unpark_opened(pq->partition);
    (void)partition_leave(&g);
    atomic_fetch_sub(&pq->busy, 1);
}

static void log_created(struct log_creation *c)
{
    struct queue_creation *qc = CONTAINER_OF(c, struct queue_creation, creation);
    struct partition_queues *pq = qc->queues;
    struct wakeup *w;

    mem_free(qc);
    if (atomic_exchange(&pq->wakeup_submitted, true)) {
        atomic_fetch_sub(&pq->busy, 1);
        return;
    }
    w = mem_zalloc(sizeof(*w));
    w->bg.run = wake_publishers;
    w->queues = pq;
    bg_submit(pq->workers, BG_OPEN, &w->bg);
}

static void create_log(void *arg, struct log *l)
{
    struct queue_creation *qc = mem_zalloc(sizeof(*qc));

    qc->creation.done = log_created;
    qc->queues = arg;
    atomic_fetch_add(&qc->queues->busy, 1);
    log_create(l, LOG_CREATE_LEADER, &qc->creation);
}

void partition_queues_init(struct partition_queues *pq, struct partition *p,
                           const struct partitions_options *options)
{
    struct queue_table_options o = {
        .store = options->store,
        .partition = partition_index(p),
        .data_dir = options->data_dir,
        .arg = pq,
        .ended = ended,
        .end_hold_epoch = end_hold_epoch,
        .ask_claims = ask_claims,
        .letters = letters,
        .tick_sooner = tick_sooner,
        .epoch = epoch,
        .background = background,
        .opened = opened,
        .hw_moved = options->workers == NULL ? NULL : hw_moved,
        .stirred = &p->queues_stirred,
    };

    pq->hw_mail.deliver = hw_news;
    pq->hw_park.retry = hw_retry;
    pq->hw_park.worker = options->workers == NULL ? NULL : workers_get(options->workers, partition_index(p) % workers_client_count(options->workers));
    pq->partition = p;
    pq->workers = options->workers;
    pq->ended = options->queue_ended;
    pq->ended_arg = options->queue_ended_arg;
    pq->claims = options->queue_claims;
    atomic_init(&pq->busy, 0);
    pq->table = queue_table_new(&o);
    queue_table_set_former_leader(pq->table, former_lease_ms);
    queue_table_set_log_creator(pq->table, create_log);
}

bool partition_queues_tick(struct partition_queues *pq, int64_t now_ms)
{
    struct partition_guard g;

    bool missed = pq->table != NULL && atomic_exchange(&pq->hw_missed, false);
    int64_t steady_ms = (int64_t)(clock_mono_us() / 1000);

    if (pq->table == NULL ||
        (!missed && queue_table_next_tick(pq->table) > now_ms && queue_table_grace_until(pq->table) > steady_ms))
        return false;
    partition_enter_background(pq->partition, PARTITION_NO_KEYS, &g);
    if (missed)
        queue_table_hw_advanced(pq->table);
    queue_table_tick(pq->table, now_ms);
    queue_table_end_grace(pq->table, steady_ms);
    (void)partition_leave(&g);
    return true;
}

bool partition_queues_due_soon(struct partition_queues *pq, int64_t now_ms)
{
    return pq->table != NULL && (atomic_load(&pq->hw_missed) || queue_table_next_tick(pq->table) - 1000 <= now_ms);
}

void partition_queues_close(struct partition_queues *pq)
{
    if (pq->table != NULL)
        queue_table_close(pq->table);
}

void partition_queues_fini(struct partition_queues *pq)
{
    while (atomic_load(&pq->busy) != 0)
        usleep(1000);
    queue_table_free(pq->table);
    pq->table = NULL;
}
