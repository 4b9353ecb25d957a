/* The janitor thread (nice 10): write-back of long writes, checksums of sealed segments, unlinking, trash, unmapping. Nothing here is urgent and anything may take long on a
 * busy disk, so that neither workers nor the sync thread wait for it. An unlink is due only when the ledger durably says that the segment
 * is gone: a missing file that nothing explains is corruption (rule 4). */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/detect_deleted.h"
#include "log/private.h"

#define UNMAP_STEP (1u << 20) /* a large munmap holds the address space's lock for long (P12) */
#define WRITEBACK_OWED_MAX (UINT64_C(128) << 20)

void store_submit(struct log_store *s, struct job *job)
{
    mutex_lock(&s->mutex);
    list_push_back(&s->jobs, &job->node);
    pthread_cond_signal(&s->janitor_cond);
    mutex_unlock(&s->mutex);
}

static void release_usage(struct job *job)
{
    engine_usage_add(job->engine, ENGINE_DISK, -(int64_t)job->usage);
    job->usage = 0;
}

static void job_free(struct job *job)
{
    release_usage(job);
    mem_free(job->path);
    mem_free(job);
}

/* A file that stays is remembered: behind a cut it would pass for a part of its log. */
static bool unlink_segment(struct log_store *s, const char *path)
{
    struct job *stuck;

    if (unlinkat(s->dirfd, path, 0) == 0 || errno == ENOENT)
        return true;
    diag_warn("an old segment could not be removed", "path=\"%s\" error=\"%s\"", path, strerror(errno));
    stuck = mem_zalloc(sizeof(*stuck));
    stuck->kind = JOB_UNLINK;
    stuck->path = mem_strdup(path);
    mutex_lock(&s->mutex);
    list_push_back(&s->stuck, &stuck->node);
    mutex_unlock(&s->mutex);
    return false;
}

static void spare_in(struct list *jobs, const char *path)
{
    LIST_FOREACH_SAFE(n, jobs)
    {
        struct job *job = LIST_ENTRY(n, struct job, node);

        if (job->kind != JOB_UNLINK || strcmp(job->path, path) != 0)
            continue;
        list_remove(n);
        job_free(job);
    }
}

void janitor_spare(struct log_store *s, const char *path)
{
    mutex_lock(&s->mutex);
    while (s->unlinking != NULL && strcmp(s->unlinking, path) == 0)
        pthread_cond_wait(&s->done_cond, &s->mutex.m);
    spare_in(&s->jobs, path);
    spare_in(&s->stuck, path);
    mutex_unlock(&s->mutex);
}

static bool is_unlink(const char *path, const struct log *l, int64_t from)
{
    size_t n = strlen(l->dir);

    return strncmp(path, l->dir, n) == 0 && path[n] == '/' && strtoll(path + n + 1, NULL, 10) >= from;
}

static void take_from(struct list *jobs, const struct log *l, int64_t from, struct list *ret)
{
    LIST_FOREACH_SAFE(at, jobs)
    {
        struct job *job = LIST_ENTRY(at, struct job, node);

        if (job->kind != JOB_UNLINK || !is_unlink(job->path, l, from))
            continue;
        list_remove(at);
        list_push_back(ret, at);
    }
}

bool unlinks_take(struct log *l, int64_t from, struct list *ret)
{
    struct log_store *s = l->store;

    list_init(ret);
    mutex_lock(&s->mutex);
    take_from(&s->jobs, l, from, ret);
    while (s->unlinking != NULL && is_unlink(s->unlinking, l, from))
        pthread_cond_wait(&s->done_cond, &s->mutex.m);
    take_from(&s->stuck, l, from, ret);
    mutex_unlock(&s->mutex);
    return !list_empty(ret);
}

int unlinks_end(struct log_store *s, struct list *jobs, int err)
{
    bool gone = true;
    struct list *n;

    while ((n = list_pop_front(jobs)) != NULL) {
        struct job *job = LIST_ENTRY(n, struct job, node);

        if (err != 0) {
            store_submit(s, job);
            continue;
        }
        gone = unlink_segment(s, job->path) && gone;
        job_free(job);
    }
    return gone ? err : ERR_IO;
}

static struct segment *find_sealed(struct log *l, int64_t base)
{
    int i = segment_find(l, base);
    struct segment *seg = i < 0 ? NULL : seg_at(l, (uint32_t)i);

    return seg != NULL && seg->base == base && (seg->flags & (SEG_SEALED | SEG_GOING | SEG_REWRITTEN)) == SEG_SEALED ? seg : NULL;
}

static void put_index_entry(struct buf *entries, struct index_entry e)
{
    buf_put_be32(entries, e.rel);
    buf_put_be32(entries, e.pos);
    buf_put_be64(entries, (uint64_t)e.max_ts);
}

static void write_index(const struct log *l, int64_t base, uint64_t bytes, struct slice entries)
{
    struct buf b = {0};
    char path[512];

    if (bytes <= INDEX_INTERVAL)
        return;
    buf_put_str(&b, "GMINDEX1");
    buf_put_be64(&b, bytes);
    buf_put_slice(&b, entries);
    buf_put_be32(&b, index_file_sum(b.data, b.len));
    snprintf(path, sizeof(path), "%s/%s/%020lld.index", l->store->data_dir, l->dir, (long long)base);
    if (file_replace_unsynced(path, b.data, b.len) != 0) /* a reader walks the segment if its sum is wrong */
        diag_warn("an index file could not be written; lookups will scan the segment", "path=\"%s\"", path);
    buf_fini(&b);
}

void segment_write_index(struct log *l, struct segfile *f, uint64_t bytes)
{
    struct header_walk w;
    struct batch_header h;
    struct buf entries = {0};
    int64_t max_ts = -1;
    uint64_t last = 0;

    header_walk_init(&w, f, 0, bytes);
    while (header_walk_at(&w, &h) == 1) {
        if (w.pos - last >= INDEX_INTERVAL) {
            put_index_entry(&entries, (struct index_entry){(uint32_t)(h.base_offset - f->base), (uint32_t)w.pos, max_ts});
            last = w.pos;
        }
        max_ts = MAX_OF(max_ts, h.max_timestamp);
        header_walk_skip(&w, &h);
    }
    write_index(l, f->base, bytes, buf_slice(&entries));
    buf_fini(&entries);
}

/* Under the stripe: the index of a segment that this process wrote whole is whole in memory. */
static void copy_whole_index(const struct segment *seg, struct buf *entries)
{
    for (uint32_t i = 0; seg->written == seg->bytes && seg->index != NULL && i < seg->index->n; i++)
        put_index_entry(entries, seg->index->e[i]);
}

static void seal(struct log_store *s, struct log *l, int64_t base)
{
    struct segfile *f;
    struct segment *seg, copy;
    struct buf entries = {0};
    uint32_t crc;

    if (segment_open(l, base, &f) != 0)
        return; /* dropped meanwhile */
    mutex_lock(log_stripe(l));
    seg = find_sealed(l, base);
    copy = seg == NULL ? (struct segment){0} : *seg;
    if (l->kind == LOG_TOPIC)
        copy_whole_index(&copy, &entries);
    mutex_unlock(log_stripe(l));
    if (seg != NULL) {
        bool summed = segment_sum(f, &copy, &crc) == 0; /* listed in any case: what follows leans on it */

        if (summed && l->kind == LOG_TOPIC && !ALOAD(&l->deleted)) { /* its directory may be another log's */
            if (entries.len != 0)
                write_index(l, base, copy.bytes, buf_slice(&entries));
            else
                segment_write_index(l, f, copy.bytes);
        }
        mutex_lock(log_stripe(l));
        seg = find_sealed(l, base);
        mutex_lock(&s->mutex);
        /* After a cut another segment may have its place. */
        if (seg != NULL && seg->next == copy.next && seg->bytes == copy.bytes && seg->max_ts == copy.max_ts && !ALOAD(&l->deleted)) {
            if (summed) {
                seg->crc = crc;
                seg->flags |= SEG_SUMMED;
            }
            log_list_sealed(l, base - 1);
            seg->flags |= SEG_LISTED;
            ledger_put_seal(&s->pending, l, seg);
        }
        mutex_unlock(&s->mutex);
        mutex_unlock(log_stripe(l));
    }
    buf_fini(&entries);
    segfile_unref(f);
}

static void begin_writeback(const struct segfile *f, uint64_t from, uint64_t to)
{
    sync_file_range(f->fd, (off_t)from, (off_t)(to - from), SYNC_FILE_RANGE_WRITE);
}

/* The call waits while the disk's queue is full. Only a writer who has been quicker than the disk for long makes it
 * himself: else the unwritten would grow to gigabytes, and everybody's sync round with it. */
void janitor_write_back(struct log *l, const struct segfile *f, uint64_t from, uint64_t to)
{
    struct log_store *s = l->store;
    struct job *job;

    if (ALOADX(&s->writeback_owed) >= WRITEBACK_OWED_MAX) {
        begin_writeback(f, from, to);
        return;
    }
    __atomic_add_fetch(&s->writeback_owed, to - from, __ATOMIC_RELAXED);
    job = mem_alloc(sizeof(*job));
    *job = (struct job){.kind = JOB_WRITEBACK, .log = l, .base = f->base, .from = from, .to = to};
    log_ref(l);
    store_submit(s, job);
}

/* A file that was closed meanwhile is left to the next round. */
static void write_back(struct log_store *s, const struct job *job)
{
    struct log *l = job->log;
    struct segfile *f = NULL;
    int i;

    mutex_lock(log_stripe(l));
    i = segment_find(l, job->base);
    if (i >= 0 && seg_at(l, (uint32_t)i)->base == job->base)
        f = seg_at(l, (uint32_t)i)->file;
    if (f != NULL)
        segfile_ref(f);
    mutex_unlock(log_stripe(l));
    if (f != NULL) {
        begin_writeback(f, job->from, job->to);
        segfile_unref(f);
    }
    __atomic_sub_fetch(&s->writeback_owed, job->to - job->from, __ATOMIC_RELAXED);
    log_unref(l);
}

static void run_job(struct log_store *s, struct job *job)
{
    switch (job->kind) {
    case JOB_SEAL:
        seal(s, job->log, job->base);
        log_unref(job->log);
        break;
    case JOB_WRITEBACK:
        write_back(s, job);
        break;
    case JOB_CHECKPOINT:
        journal_checkpoint_retired(s);
        break;
    case JOB_UNLINK:
        (void)unlink_segment(s, job->path);
        journal_erase_later(s);
        release_usage(job);
        if (!ALOADX(&s->may_grow))
            store_refresh_disk(s); /* who was refused waits for it */
        break;
    case JOB_RMTREE: {
        char *path = mem_printf("%s/%s", s->data_dir, job->path);

        if (file_remove_tree(path) != 0)
            diag_warn("trash could not be removed", "path=\"%s\"", path);
        mem_free(path);
        journal_erase_later(s);
        store_refresh_disk(s);
        break;
    }
    case JOB_UNMAP:
        for (size_t at = 0; at < job->map_len; at += UNMAP_STEP)
            munmap((uint8_t *)job->map + at, MIN_OF((size_t)UNMAP_STEP, job->map_len - at));
        break;
    }
}

static struct job *next_due(struct log_store *s)
{
    LIST_FOREACH(n, &s->jobs)
    {
        struct job *job = LIST_ENTRY(n, struct job, node);

        if (job->after_round <= ALOAD(&s->round_done) || (s->stopping && job->kind != JOB_UNLINK)) {
            list_remove(n);
            return job;
        }
    }
    return NULL;
}

void *store_janitor_main(void *arg)
{
    struct log_store *s = arg;
    struct deleted_files deleted_files = {0};
    struct job *job;

    setpriority(PRIO_PROCESS, (id_t)gettid(), 10);
    mutex_lock(&s->mutex);
    for (;;) {
        if (!s->stopping && clock_mono_us() >= deleted_files.due_us) {
            mutex_unlock(&s->mutex);
            deleted_files_check(&deleted_files, s);
            shared_bodies_tick(s);
            if (journal_erase_is_due(s))
                journal_erase(s);
            mutex_lock(&s->mutex);
        }
        job = next_due(s);
        if (job == NULL) {
            pthread_cond_broadcast(&s->done_cond);
            if (s->stopping)
                break;
            cond_wait_until(&s->janitor_cond, &s->mutex, deleted_files.due_us);
            continue;
        }
        s->jobs_running++;
        s->unlinking = job->kind == JOB_UNLINK ? job->path : NULL;
        mutex_unlock(&s->mutex);
        run_job(s, job);
        mutex_lock(&s->mutex);
        s->jobs_running--;
        if (s->unlinking != NULL)
            pthread_cond_broadcast(&s->done_cond);
        s->unlinking = NULL;
        job_free(job);
    }
    /* Deletions that no round made due stay on disk; recovery finds them listed. */
    list_splice(&s->jobs, &s->stuck);
    s->left_files = !list_empty(&s->jobs);
    while (!list_empty(&s->jobs)) {
        job_free(LIST_ENTRY(list_pop_front(&s->jobs), struct job, node));
    }
    mutex_unlock(&s->mutex);
    return NULL;
}
