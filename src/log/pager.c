/* Manages the chunks of memory logs and the thread that pages them to disk (pager.h).
 *
 * States of a chunk:
 *
 *   1. resident: in the pager's list, oldest first across all logs.
 *   2. chosen: sealed if still active, so that idle logs also release memory; then written without
 *      any lock of its log.
 *   3. paged: replaced by a segfile for the disk copy. Current readers keep the resident one.
 *   4. released: the thread frees its disk space, so that no worker waits for the file system. */
#include "base/memory_budget.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "log/pager_private.h"

enum {
    THRESHOLD_MIN = 256 << 10,
    THRESHOLD_MAX = 256 << 20,
    BACKLOG_MIN = 128 << 10, /* a shorter log is not slowed by the backlogs of others */
    CHUNK_OVERHEAD = sizeof(struct segfile) + sizeof(struct segment), /* stays in memory */
};

struct pager {
    struct mutex writing; /* guards `files` */
    struct page_files files;
    uint64_t resident_bytes;        /* atomic; changed under `mutex` */
    bool lags;                      /* the same */
    struct mutex mutex;             /* guards the rest */
    struct list resident, released; /* segfile.lru */
    struct service_thread thread;   /* most nodes never start it */
};

static uint64_t threshold(void)
{
    uint64_t bytes = MIN_OF(engine_budget(ENGINE_QUEUES, ENGINE_MEMORY) / 4, (uint64_t)THRESHOLD_MAX);

    if (budget_limit() != 0)
        bytes = MIN_OF(bytes, budget_limit() / 16);
    return budget_is_short() ? THRESHOLD_MIN : MAX_OF(bytes, (uint64_t)THRESHOLD_MIN);
}

/* Under the mutex. True: there is something to page. */
static bool add_resident(struct pager *p, int64_t bytes)
{
    uint64_t resident = ALOADX(&p->resident_bytes) + (uint64_t)bytes, limit = threshold();

    ASTOREX(&p->resident_bytes, resident);
    ASTOREX(&p->lags, resident > 2 * limit);
    return resident > limit;
}

/* ---- paging ---- */

/* A log without references is being freed, and is about to unlist its chunks. */
static bool try_ref(struct log *l)
{
    int refs = ALOAD(&l->refs);

    while (refs != 0)
        if (__atomic_compare_exchange_n(&l->refs, &refs, refs + 1, false, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
            return true;
    return false;
}

/* Returns the oldest chunk, or NULL. Takes a reference to it and to its log. */
static struct segfile *oldest_chunk(struct pager *p)
{
    struct segfile *oldest = NULL;

    mutex_lock(&p->mutex);
    LIST_FOREACH (n, &p->resident) {
        struct segfile *f = LIST_ENTRY(n, struct segfile, lru);

        if (try_ref(f->log)) {
            segfile_ref(f);
            oldest = f;
            break;
        }
    }
    mutex_unlock(&p->mutex);
    return oldest;
}

/* Needs the stripe lock. Returns NULL if the segment was dropped. */
static struct segment *segment_of(const struct segfile *f)
{
    int i = segment_find(f->log, f->base);

    return i >= 0 && seg_at(f->log, (uint32_t)i)->file == f ? seg_at(f->log, (uint32_t)i) : NULL;
}

/* Returns the bytes to write; 0: the log does not need the chunk any more. */
static size_t seal_chunk(const struct segfile *f)
{
    struct log *l = f->log;
    const struct segment *seg;
    size_t bytes;

    log_append_lock(l);
    if (l->seg_count != 0 && seg_active(l)->file == f)
        log_push_chunk(l, 0);
    log_append_unlock(l);
    log_drop_passed(l);
    mutex_lock(log_stripe(l));
    seg = segment_of(f);
    bytes = seg == NULL ? 0 : (size_t)seg->bytes;
    mutex_unlock(log_stripe(l));
    return bytes;
}

static int page_out(struct pager *p, struct segfile *f, size_t bytes)
{
    struct segfile copy = {.refs = 1, .store = f->store, .base = f->base}, *unused;
    int err = page_files_write(&p->files, slice_of(f->map, bytes), &copy);
    struct segment *seg;

    if (err != 0)
        return err;
    unused = mem_alloc(sizeof(copy));
    *unused = copy;
    engine_usage_add(ENGINE_QUEUES, ENGINE_MEMORY, CHUNK_OVERHEAD);
    log_list_lock(f->log);
    seg = segment_of(f);
    if (seg != NULL) {
        seg->file = unused;
        unused = f;
        pager_chunk_unlist(f);
    }
    log_list_unlock(f->log);
    segfile_unref(unused);
    return 0;
}

/* Under `writing`. False: nothing can be paged now. */
static bool page_oldest(struct pager *p)
{
    struct segfile *f = log_store_engine_may_grow(p->files.store, ENGINE_QUEUES) ? oldest_chunk(p) : NULL;
    size_t bytes;
    int err;

    if (f == NULL)
        return false;
    bytes = seal_chunk(f);
    err = bytes == 0 ? 0 : page_out(p, f, bytes);
    if (err != 0)
        DIAG_EVERY(DIAG_WARN, "non-durable queues cannot be paged to disk", "error=\"%s\"", err_text(err));
    log_unref(f->log);
    segfile_unref(f);
    return err == 0;
}

/* Under `writing`. False: none was released. */
static bool free_released(struct pager *p)
{
    struct list *n;

    mutex_lock(&p->mutex);
    n = list_pop_front(&p->released);
    mutex_unlock(&p->mutex);
    if (n == NULL)
        return false;
    page_files_release(&p->files, LIST_ENTRY(n, struct segfile, lru));
    mem_free(LIST_ENTRY(n, struct segfile, lru));
    return true;
}

/* It pages to somewhat below the threshold, so that not every new chunk wakes the thread. */
static uint64_t step(void *arg)
{
    struct pager *p = arg;
    bool freed, paged;

    mutex_lock(&p->writing);
    freed = free_released(p);
    paged = ALOADX(&p->resident_bytes) > threshold() / 8 * 7 && page_oldest(p);
    mutex_unlock(&p->writing);
    return freed || paged ? SERVICE_AGAIN : SERVICE_IDLE;
}

bool log_paging_lags(const struct log *l)
{
    return ALOADX(&l->store->pager->lags) && l->memory && log_bytes(l) >= BACKLOG_MIN;
}

void log_paging_catch_up(const struct log *l)
{
    struct pager *p = l->store->pager;

    for (bool paged = true; paged && ALOADX(&p->lags);) {
        mutex_lock(&p->writing);
        paged = page_oldest(p);
        mutex_unlock(&p->writing);
    }
}

/* ---- chunks ---- */

struct segfile *pager_chunk_new(struct log *l, size_t size)
{
    struct pager *p = l->store->pager;
    struct segfile *f = mem_alloc(sizeof(*f));

    *f = (struct segfile){
        .refs = 1, .fd = -1, .map_len = size, .store = l->store, .log = l, .base = l->end, .memory = true};
    engine_usage_add(ENGINE_QUEUES, ENGINE_MEMORY, (int64_t)size + CHUNK_OVERHEAD);
    if (size == 0)
        return f;
    f->map = mem_alloc(size);
    mutex_lock(&p->mutex);
    list_push_back(&p->resident, &f->lru);
    if (add_resident(p, (int64_t)size))
        (void)service_thread_wake(&p->thread);
    mutex_unlock(&p->mutex);
    return f;
}

void pager_chunk_unlist(struct segfile *f)
{
    struct pager *p = f->store->pager;

    mutex_lock(&p->mutex);
    list_remove(&f->lru);
    (void)add_resident(p, -(int64_t)f->map_len);
    mutex_unlock(&p->mutex);
}

void pager_chunk_free(struct segfile *f)
{
    struct pager *p;

    engine_usage_add(ENGINE_QUEUES, ENGINE_MEMORY, -(int64_t)(f->memory ? f->map_len : 0) - CHUNK_OVERHEAD);
    if (f->memory) {
        mem_free(f->map);
        mem_free(f);
        return;
    }
    p = f->store->pager;
    mutex_lock(&p->mutex);
    list_push_back(&p->released, &f->lru);
    (void)service_thread_wake(&p->thread);
    mutex_unlock(&p->mutex);
}

/* ---- lifecycle ---- */

void pager_open(struct log_store *s)
{
    struct pager *p = mem_zalloc(sizeof(*p));

    mutex_init(&p->writing);
    mutex_init(&p->mutex);
    service_thread_init(&p->thread, "pager", step, p);
    list_init(&p->resident);
    list_init(&p->released);
    page_files_init(&p->files, s);
    s->pager = p;
}

void pager_check(struct log_store *s)
{
    struct pager *p = s->pager;

    mutex_lock(&p->mutex);
    if (add_resident(p, 0))
        (void)service_thread_wake(&p->thread);
    mutex_unlock(&p->mutex);
}

void pager_close(struct log_store *s)
{
    struct pager *p = s->pager;

    if (p == NULL)
        return;
    service_thread_fini(&p->thread);
    while (free_released(p))
        continue;
    mutex_fini(&p->mutex);
    mutex_fini(&p->writing);
    mem_free(p);
    s->pager = NULL;
}
