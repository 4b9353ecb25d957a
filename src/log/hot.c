/* Hot logs (P11, P12): the active segment is mapped whole, so that a small append is a memcpy.
 *
 * The prefault thread allocates a window of blocks ahead of the tail. A full disk is therefore an error of that call and not a SIGBUS, and the file grows with its
 * window. If the thread is behind, the owner extends the window by one step itself. While the thread extends it, the append uses pwrite, which is coherent with the
 * mapping (log_append_unprefaulted_total).
 *
 * The window is also written with zeros and faulted in. That makes its pages dirty, so every fsync of the file writes them. This would multiply the disk writes of a
 * slow log whose file is fsynced often, so such a log takes one page fault per page instead.
 *
 * After two seconds without an append, only 16 KiB of a window stay mapped (P26).
 *
 * An fsync write-protects the last page, and the next append faults on it. That costs more than a few pwrite calls, so a log with few appends between two rounds that
 * sync whole files stays cold, or turns cold.
 *
 * h->mutex orders everything that writes at or beyond `zeroed`: the thread's zeros and the owner's pwrites. A log cools when it was idle for 10 s or when another one
 * wants its place: the mapping stays with the segfile until its last reader lets go, the list gets a descriptor of its own. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/pager_private.h"
#include "log/private.h"

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

#define REST_TICKS 2
#define REST_KEPT (16u * 1024)
#define ASKED_AGAIN_US 50000 /* a window used up faster than this is doubled */
#define FAST_US 400000 /* a log that asks again within this time is fast */
#define FSYNC_RECENT_US 3000000
#define WINDOWS_MAX (UINT64_C(6) << 20) /* no main log's window grows beyond its share of this */
#define RELEASE_STEP (128u * 1024)
#define REPLICAS_KEPT (1024u * 1024) /* of a replicated log: followers are served from the mapping */

static void hot_ref(struct hot *h)
{
    __atomic_add_fetch(&h->refs, 1, __ATOMIC_RELAXED);
}

void hot_unref(struct hot *h)
{
    if (__atomic_sub_fetch(&h->refs, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    segfile_unref(h->file);
    mutex_fini(&h->mutex);
    mem_free(h);
}

void hot_promote(struct log *l, uint64_t asked_us)
{
    struct log_store *s = l->store;
    struct segfile *f;
    struct hot *h;
    size_t len = page_floor(s, ALOADX(&l->segment_bytes) + s->opt.page_size - 1);
    uint8_t *map;

    if (l->hot != NULL || l->pos + PREFAULT_STEP > len || !ALOADX(&s->may_grow))
        return;
    if (__atomic_add_fetch(&s->hot_count, 1, __ATOMIC_RELAXED) > s->opt.hot_max) {
        __atomic_sub_fetch(&s->hot_count, 1, __ATOMIC_RELAXED);
        ASTOREX(&s->hot_wanted, true);
        return;
    }
    if (segment_open(l, seg_active(l)->base, &f) != 0) {
        __atomic_sub_fetch(&s->hot_count, 1, __ATOMIC_RELAXED);
        return;
    }
    map = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, f->fd, 0);
    if (map == MAP_FAILED) {
        DIAG_EVERY(DIAG_WARN, "cannot memory-map a log; using ordinary writes", "log=\"%s\" error=\"%s\"", l->dir, strerror(errno));
        segfile_unref(f);
        __atomic_sub_fetch(&s->hot_count, 1, __ATOMIC_RELAXED);
        return;
    }
    madvise(map, len, MADV_DONTFORK); /* a forked debugger of scripts must not reach the file */
    madvise(map, len, MADV_RANDOM);   /* readahead creates large folios, and a store dirties a whole folio */
    h = mem_zalloc(sizeof(*h));
    h->refs = 1;
    h->log = l;
    h->file = f;
    mutex_init(&h->mutex);
    h->zeroed = l->pos;
    h->synced = 0; /* what was appended by pwrite since the last round counts too */
    h->dropped = page_floor(s, l->pos);
    h->window = PREFAULT_WINDOW;
    h->asked_us = asked_us;
    mutex_lock(&s->mutex);
    if (journal_is_empty(&s->journal))
        hot_note_fsync(h); /* rounds have been fsyncing the files themselves, so expect that here too */
    mutex_unlock(&s->mutex);
    h->seen_end = l->end;
    f->map_len = len;
    ASTORE(&f->map, map);
    mutex_lock(log_stripe(l));
    l->hot = h;
    mutex_unlock(log_stripe(l));
    mutex_lock(&s->mutex);
    list_push_back(&s->hot_list, &h->node);
    mutex_unlock(&s->mutex);
    hot_want(l, h);
}

void hot_demote(struct log *l, bool truncate)
{
    struct log_store *s = l->store;
    struct hot *h = l->hot;
    struct segfile *old, *fresh = NULL;
    int fd = fcntl(h->file->fd, F_DUPFD_CLOEXEC, 0);

    if (fd >= 0)
        fresh = segfile_new(l, h->file->base, fd);
    mutex_lock(log_stripe(l));
    l->hot = NULL;
    old = seg_active(l)->file; /* h->file: a mapped file is not evicted */
    seg_active(l)->file = fresh;
    if (fresh != NULL)
        segfile_lru_add(fresh);
    mutex_unlock(log_stripe(l));
    mutex_lock(&s->mutex);
    list_remove(&h->node);
    list_remove(&h->queue);
    mutex_unlock(&s->mutex);
    mutex_lock(&h->mutex);
    h->log = NULL; /* from here on nobody writes zeros */
    if (truncate && ftruncate(h->file->fd, (off_t)l->pos) < 0)
        diag_warn("cannot truncate a log to its size when unmapping it", "log=\"%s\" error=\"%s\"", l->dir, strerror(errno));
    l->written_back = l->pos;
    l->reserved = 0;
    mutex_unlock(&h->mutex);
    if (old != NULL) {
        segfile_lru_remove(old);
        segfile_unref(old);
    }
    hot_unref(h);
    __atomic_sub_fetch(&s->hot_count, 1, __ATOMIC_RELAXED);
}

void hot_note_fsync(struct hot *h)
{
    ASTOREX(&h->fsynced_until_us, clock_mono_us() + FSYNC_RECENT_US);
}

void hot_note_syncfs(struct log *l, struct hot *h, int64_t records)
{
    unsigned lean;

    ASTOREX(&l->small_count, 0);
    if (h == NULL)
        return;
    hot_note_fsync(h);
    lean = records < HOT_APPENDS / 2 ? ALOADX(&h->lean_rounds) + 1u : 0;
    ASTOREX(&h->lean_rounds, (uint8_t)MIN_OF(lean, (unsigned)HOT_LEAN_ROUNDS));
}

static bool is_lean(const struct hot *h)
{
    return ALOADX(&h->lean_rounds) == HOT_LEAN_ROUNDS;
}

static bool is_prefaulted(const struct hot *h)
{
    uint64_t now = clock_mono_us();

    return now < ALOADX(&h->fast_until_us) || now >= ALOADX(&h->fsynced_until_us);
}

void hot_want(struct log *l, struct hot *h)
{
    struct log_store *s = l->store;
    uint32_t window;
    uint64_t now;

    if (ALOADX(&h->queued) || ALOADX(&h->zeroed) >= h->file->map_len)
        return;
    now = clock_mono_us();
    window = ALOADX(&h->window);
    if (now - h->asked_us < FAST_US)
        ASTOREX(&h->fast_until_us, now + FAST_US);
    if (now - h->asked_us < ASKED_AGAIN_US && window < PREFAULT_WINDOW_MAX &&
        (l->kind != LOG_MAIN || 2ull * window * ALOADX(&s->hot_count) <= WINDOWS_MAX))
        ASTOREX(&h->window, window * 2);
    h->asked_us = now;
    ASTOREX(&h->queued, true);
    mutex_lock(&s->mutex);
    list_push_back(&s->prefault_queue, &h->queue);
    pthread_cond_signal(&s->prefault_cond);
    mutex_unlock(&s->mutex);
}

/* Unmaps the written pages of a main log, which stay dirty in the page cache. Otherwise all writes since the
 * last sync round would count as resident memory, and that round would write-protect them one by one. */
static void release_written(struct log *l, struct hot *h)
{
    uint64_t kept = ALOAD(&l->replicated) ? REPLICAS_KEPT : 0, pos = ALOAD(&l->pos), from = ALOAD(&h->dropped), to;

    if (l->kind != LOG_MAIN || pos < from + kept + RELEASE_STEP)
        return;
    to = page_floor(l->store, pos - kept);
    CHECK(from <= to && to <= h->file->map_len);
    ASTORE(&h->dropped, to);
    madvise(h->file->map + from, (size_t)(to - from), MADV_DONTNEED);
}

void hot_prefault(const struct hot *h, uint64_t from, uint64_t to)
{
    from = page_floor(h->file->store, from);
    /* Kernels before 5.14 refuse this; the first store into a page then faults. */
    if (from < to && is_prefaulted(h))
        madvise(h->file->map + from, (size_t)(to - from), MADV_POPULATE_WRITE);
}

/* Extends the file with allocated blocks that read as zeros. For pages that are prefaulted next, a write is cheaper: it creates them all at once. */
static int allocate(const struct hot *h, uint64_t from, uint64_t to)
{
    static const uint8_t zeros[PREFAULT_STEP];

    CHECK(from < to && to - from <= sizeof(zeros));
    if (!is_prefaulted(h) && fallocate(h->file->fd, 0, (off_t)from, (off_t)(to - from)) == 0)
        return 0;
    return file_pwrite_all(h->file->fd, zeros, (size_t)(to - from), from); /* also if fallocate is not supported */
}

int hot_extend(struct log *l, struct hot *h, uint64_t to)
{
    uint64_t at = ALOAD(&h->zeroed);

    release_written(l, h);
    to = MIN_OF(to, (uint64_t)h->file->map_len);
    while (at < to) {
        uint64_t next = MIN_OF(at - at % PREFAULT_STEP + PREFAULT_STEP, (uint64_t)h->file->map_len); /* an aligned step can be one folio */
        int err = allocate(h, at, next);

        if (err != 0) {
            if (err == ERR_NOSPACE)
                ASTOREX(&l->store->may_grow, false);
            return err;
        }
        hot_prefault(h, at, next);
        ASTORE(&h->zeroed, next);
        at = next;
    }
    return 0;
}

/* A step a hold: the owner may want to write behind the window meanwhile. */
static bool prefault_step(struct hot *h)
{
    struct log *l;
    bool more = false;

    mutex_lock(&h->mutex);
    l = h->log;
    if (l != NULL) {
        uint64_t at = ALOAD(&h->zeroed), to = MIN_OF(ALOAD(&l->pos) + ALOADX(&h->window), (uint64_t)h->file->map_len);

        more = at < to && hot_extend(l, h, at + 1) == 0;
    }
    mutex_unlock(&h->mutex);
    return more;
}

/* Page tables only: the pages stay in the page cache, and a store that comes first faults one in. */
static void lie_down(struct hot *h)
{
    struct log *l;

    mutex_lock(&h->mutex);
    l = h->log;
    if (l != NULL) {
        uint64_t from = page_floor(l->store, ALOAD(&l->pos) + REST_KEPT + l->store->opt.page_size - 1), to = page_floor(l->store, ALOAD(&h->zeroed));

        if (from < to)
            madvise(h->file->map + from, (size_t)(to - from), MADV_DONTNEED);
    }
    mutex_unlock(&h->mutex);
}

/* The next log that has just come to rest, with a reference; under s->mutex. */
static struct hot *tired(struct log_store *s)
{
    LIST_FOREACH(n, &s->hot_list)
    {
        struct hot *h = LIST_ENTRY(n, struct hot, node);

        if (h->idle_ticks >= REST_TICKS && !h->rests) {
            hot_ref(h);
            return h;
        }
    }
    return NULL;
}

/* Takes the log with the longest rest, when that is long enough or it is lean. Under s->mutex; with references of its own. */
static struct hot *most_idle(struct log_store *s, struct log **ret_log)
{
    struct hot *best = NULL;
    unsigned least = !ALOADX(&s->may_grow) ? 0 : ALOADX(&s->hot_wanted) ? 1 : s->opt.hot_idle_s;

    LIST_FOREACH(n, &s->hot_list)
    {
        struct hot *h = LIST_ENTRY(n, struct hot, node);

        if (!h->tried && (h->idle_ticks >= least || is_lean(h)) && (best == NULL || h->idle_ticks > best->idle_ticks))
            best = h;
    }
    if (best != NULL) {
        *ret_log = best->log;
        log_ref(best->log);
        hot_ref(best);
        best->tried = true;
    }
    return best;
}

/* A nearly full disk cools everything: file systems that write a page elsewhere each time could fail a store into a mapping, and that is no error but a SIGBUS. */
static void tick(struct log_store *s)
{
    struct hot *h;
    struct log *l;

    mutex_lock(&s->mutex);
    LIST_FOREACH(n, &s->hot_list)
    {
        h = LIST_ENTRY(n, struct hot, node);
        h->tried = false;
        if (h->seen_end == ALOAD(&h->log->end)) {
            h->idle_ticks++;
        } else {
            h->idle_ticks = 0;
            h->seen_end = ALOAD(&h->log->end);
            h->rests = false;
            ASTOREX(&h->window, PREFAULT_WINDOW); /* grows back when it is asked for */
        }
    }
    while ((h = tired(s)) != NULL) {
        mutex_unlock(&s->mutex);
        lie_down(h);
        h->rests = true; /* also when it has cooled meanwhile: once is enough */
        hot_unref(h);
        mutex_lock(&s->mutex);
    }
    while ((h = most_idle(s, &l)) != NULL) {
        mutex_unlock(&s->mutex);
        ASTOREX(&s->hot_wanted, false);
        if (__atomic_exchange_n(&l->append_lock, 1, __ATOMIC_ACQUIRE) == 0) {
            if (l->hot == h && (h->seen_end == l->end || is_lean(h) || !ALOADX(&s->may_grow)))
                hot_demote(l, true);
            log_append_unlock(l);
        }
        hot_unref(h);
        log_unref(l);
        mutex_lock(&s->mutex);
    }
    mutex_unlock(&s->mutex);
    store_refresh_disk(s);
    spare_look(s);
    pager_check(s);
}

void *hot_thread_main(void *arg)
{
    struct log_store *s = arg;
    uint64_t next_tick = clock_mono_us() + 1000000;

    setpriority(PRIO_PROCESS, (id_t)gettid(), 10);
    mutex_lock(&s->mutex);
    while (!s->stopping) {
        struct list *n = list_pop_front(&s->prefault_queue);

        if (n != NULL) {
            struct hot *h = LIST_ENTRY(n, struct hot, queue);

            hot_ref(h);
            mutex_unlock(&s->mutex);
            while (prefault_step(h))
                ;
            ASTORE(&h->queued, false);
            hot_unref(h);
            mutex_lock(&s->mutex);
        } else if (clock_mono_us() < next_tick) {
            cond_wait_until(&s->prefault_cond, &s->mutex, next_tick);
        }
        if (clock_mono_us() >= next_tick) {
            mutex_unlock(&s->mutex);
            tick(s);
            next_tick = clock_mono_us() + 1000000;
            mutex_lock(&s->mutex);
        }
    }
    mutex_unlock(&s->mutex);
    return NULL;
}
