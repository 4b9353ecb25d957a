/* Replaces one or more sealed segments with one compacted file, named after the first.
 *
 *   1. Write and sync <base>.clean.
 *   2. Rename it to <base>-<next>-<checksum>.swap and sync the directory.
 *   3. Record the new segment in the manifest, replacing the old ones. This is the commit point.
 *   4. Update the in-memory list. Readers that hold an old file keep using it.
 *   5. Delete the old files, rename the new one to <base>.log and sync the directory.
 *
 * Crash recovery runs step 5 for a swap file that the manifest lists, and removes any other. Without a
 * manifest it runs step 5 for all: a swap file is complete, and some old files may already be deleted.
 *
 * Steps 2 to 5 hold round_mutex, which excludes truncation, sync rounds and manifest rewrites. SEG_GOING
 * excludes retention and the scrubber. Only step 4 blocks appends. Names are relative to the open directory,
 * because another log may reuse a deleted log's path. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/compaction_private.h"

#define WRITE_STEP (256u * 1024)
#define DIGITS 20 /* of an offset in a name */

struct name {
    char text[64];
};

static struct name name_of(int64_t base, const char *suffix)
{
    struct name n;

    snprintf(n.text, sizeof(n.text), "%020lld.%s", (long long)base, suffix);
    return n;
}

static struct name swap_name(const struct segment *seg)
{
    struct name n;

    snprintf(n.text, sizeof(n.text), "%020lld-%020lld-%08x.swap", (long long)seg->base, (long long)seg->next,
             seg->crc);
    return n;
}

static int remove_name(int dirfd, const char *name)
{
    return unlinkat(dirfd, name, 0) == 0 || errno == ENOENT ? 0 : err_from_errno(errno);
}

static int rename_synced(int dirfd, const char *from, const char *to)
{
    return renameat(dirfd, from, dirfd, to) == 0 && fsync(dirfd) == 0 ? 0 : err_from_errno(errno);
}

/* ---- leftover files ---- */

/* Lists a directory as NUL-terminated names. */
static int list_names(int dirfd, struct buf *ret)
{
    int fd = openat(dirfd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    int err = d == NULL ? err_from_errno(errno) : 0;

    for (struct dirent *e; d != NULL && (e = readdir(d)) != NULL;)
        buf_put(ret, e->d_name, strlen(e->d_name) + 1);
    if (d != NULL)
        closedir(d);
    else if (fd >= 0)
        close(fd);
    return err;
}

static bool is_named(const char *name, const char *suffix)
{
    return strcmp(name, name_of(strtoll(name, NULL, 10), suffix).text) == 0;
}

static bool is_swap(const char *name, struct segment *ret)
{
    if (strlen(name) <= 2 * DIGITS + 2)
        return false;
    ret->base = strtoll(name, NULL, 10);
    ret->next = strtoll(name + DIGITS + 1, NULL, 10);
    ret->crc = (uint32_t)strtoul(name + 2 * DIGITS + 2, NULL, 16);
    return strcmp(name, swap_name(ret).text) == 0;
}

/* Step 5. */
static int install(int dirfd, const struct segment *seg)
{
    struct buf names = {0};
    int err = list_names(dirfd, &names);

    for (size_t at = 0; err == 0 && at < names.len; at += strlen((char *)names.data + at) + 1) {
        const char *name = (char *)names.data + at;
        int64_t base = strtoll(name, NULL, 10);

        if (base >= seg->base && base < seg->next &&
            (is_named(name, "index") || (base != seg->base && is_named(name, "log"))))
            err = remove_name(dirfd, name);
    }
    buf_fini(&names);
    return err != 0 ? err : rename_synced(dirfd, swap_name(seg).text, name_of(seg->base, "log").text);
}

/* Returns the segment's index in the list, or -1 if it has changed. Needs the stripe lock. */
static int list_index(const struct log *l, const struct segment *seg)
{
    int i = segment_find(l, seg->base);
    const struct segment *now = i < 0 ? NULL : seg_at(l, (uint32_t)i);

    if (now == NULL || now->base != seg->base || now->next != seg->next || now->crc != seg->crc)
        return -1;
    return (now->flags & (SEG_SUMMED | SEG_GOING)) == SEG_SUMMED ? i : -1;
}

static bool was_committed(struct log *l, const struct segment *seg)
{
    bool listed;

    mutex_lock(log_stripe(l));
    listed = list_index(l, seg) >= 0;
    mutex_unlock(log_stripe(l));
    return listed || l->number == 0;
}

int swaps_settle(struct log *l, int dirfd)
{
    struct buf names = {0};
    int err = list_names(dirfd, &names);

    for (size_t at = 0; err == 0 && at < names.len; at += strlen((char *)names.data + at) + 1) {
        const char *name = (char *)names.data + at;
        struct segment seg = {0};

        if (is_swap(name, &seg))
            err = was_committed(l, &seg) ? install(dirfd, &seg) : remove_name(dirfd, name);
        else if (is_named(name, "clean"))
            err = remove_name(dirfd, name);
    }
    buf_fini(&names);
    return err;
}

/* ---- writing ---- */

void swap_init(struct swap *w, const struct segment *first)
{
    *w = (struct swap){.fd = -1};
    w->seg = (struct segment){.from = first->from, .base = first->base, .next = first->base, .max_ts = -1};
}

static int flush(struct pass *p, struct swap *w)
{
    size_t n = w->waiting.len;
    int err;

    if (!log_store_may_install(p->log->store, n))
        return ERR_NOSPACE;
    if (w->fd < 0)
        w->fd = openat(p->dirfd, name_of(w->seg.base, "clean").text, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC,
                       0640);
    if (w->fd < 0)
        return err_from_errno(errno);
    err = file_pwrite_all(w->fd, w->waiting.data, n, w->written);
    if (err != 0)
        return err;
    /* Start write-back now, or the next sync round would be slow (rule 6, sync rounds). */
    sync_file_range(w->fd, (off_t)w->written, (off_t)n, SYNC_FILE_RANGE_WRITE);
    w->seg.crc = crc32c(w->seg.crc, w->waiting.data, n);
    w->written += n;
    buf_clear(&w->waiting);
    store_refresh_disk(p->log->store);
    return pass_pace(p, n);
}

int swap_put(struct pass *p, struct swap *w, const struct batch_header *h, const uint8_t *data)
{
    int err = w->waiting.len >= WRITE_STEP ? flush(p, w) : 0;

    CHECK(h->base_offset == w->seg.next);
    if (w->seg.bytes - w->indexed >= INDEX_INTERVAL) {
        index_add(&w->seg, h->base_offset, w->seg.bytes, w->seg.max_ts);
        w->indexed = w->seg.bytes;
    }
    buf_put(&w->waiting, data, h->length);
    if (p->log->kind == LOG_QUEUE)
        (void)body_holds_collect(p->log->store, slice_of(data, h->length), -1, false, &w->seg.bodies);
    w->seg.bytes += h->length;
    w->seg.next = batch_next(h);
    w->seg.max_ts = MAX_OF(w->seg.max_ts, h->max_timestamp);
    return err;
}

void swap_fini(struct pass *p, struct swap *w)
{
    if (w->fd >= 0) {
        close(w->fd);
        (void)remove_name(p->dirfd, name_of(w->seg.base, "clean").text);
    }
    mem_free(w->seg.index);
    body_holds_free(w->seg.bodies);
    buf_fini(&w->waiting);
}

/* ---- replacing ---- */

/* Returns the list index of the first segment, or -1 if any has changed. Needs log_list_lock. */
static int find_all(const struct pass *p, const struct segment *old, uint32_t count)
{
    const struct log *l = p->log;

    if (ALOAD(&l->cuts) != p->cuts || log_failed(l) != 0)
        return -1;
    for (uint32_t k = 0; k < count; k++)
        if (list_index(l, &old[k]) < 0)
            return -1;
    return list_index(l, old);
}

static bool claim(const struct pass *p, const struct segment *old, uint32_t count)
{
    struct log *l = p->log;
    int i;

    log_list_lock(l);
    i = find_all(p, old, count);
    if (i >= 0 && seg_at(l, (uint32_t)i)->from != old->from) /* the preceding segment was dropped */
        i = -1;
    for (uint32_t k = 0; i >= 0 && k < count; k++)
        seg_at(l, (uint32_t)i + k)->flags |= SEG_GOING;
    log_list_unlock(l);
    return i >= 0;
}

/* Clears SEG_GOING, and drops segments that retention expired meanwhile. */
static void release(struct log *l, const struct segment *seg)
{
    log_list_lock(l);
    for (uint32_t i = (uint32_t)segment_find(l, seg->base); seg_at(l, i)->base < seg->next; i++)
        seg_at(l, i)->flags &= ~(uint32_t)SEG_GOING;
    log_list_unlock(l);
    log_drop_passed(l);
}

/* Step 4. The caller releases the old files, because freeing their blocks is slow. */
static void exchange(struct log *l, struct swap *w, uint32_t count, struct segfile *f,
                     struct segfile **ret_old)
{
    uint32_t i;

    log_list_lock(l);
    i = (uint32_t)segment_find(l, w->seg.base);
    __atomic_add_fetch(&l->purges, w->purged, __ATOMIC_SEQ_CST);
    __atomic_add_fetch(&l->rewrites, 1, __ATOMIC_SEQ_CST);
    for (uint32_t k = 0; k < count; k++) {
        struct segment *old = seg_at(l, i + k);

        __atomic_sub_fetch(&l->sealed_bytes, old->bytes, __ATOMIC_RELAXED);
        ret_old[k] = old->file;
        if (old->file != NULL)
            segfile_lru_remove(old->file);
        mem_free(old->index);
        body_holds_trim(l, old, INT64_MAX, INT64_MAX);
    }
    memmove(seg_at(l, i + 1), seg_at(l, i + count), (l->seg_count - i - count) * sizeof(struct segment));
    l->seg_count -= count - 1;
    __atomic_add_fetch(&l->sealed_bytes, w->seg.bytes, __ATOMIC_RELAXED);
    log_usage_update(l);
    w->seg.body_weight = body_holds_weight(w->seg.bodies);
    __atomic_add_fetch(&l->body_weight, w->seg.body_weight, __ATOMIC_RELAXED);
    *seg_at(l, i) = w->seg;
    seg_at(l, i)->flags |= SEG_GOING;
    seg_at(l, i)->file = f; /* the caller's reference keeps it open until the rename */
    segfile_ref(f);
    segfile_lru_add(f);
    w->seg.index = NULL;
    w->seg.bodies = NULL;
    log_list_unlock(l);
}

/* Steps 2 to 5. */
static int replace(struct pass *p, struct swap *w, uint32_t count, struct segfile *f,
                   struct segfile **ret_old)
{
    struct log *l = p->log;
    struct buf entry = {0};
    /* Remove the old index first, so that no reader uses it with the new segment. */
    int err = remove_name(p->dirfd, name_of(w->seg.base, "index").text);

    if (err == 0)
        err = rename_synced(p->dirfd, name_of(w->seg.base, "clean").text, swap_name(&w->seg).text);
    if (err != 0)
        return err;
    ledger_put_seal(&entry, l, &w->seg);
    err = ledger_now(l->store, &entry);
    buf_fini(&entry);
    if (err != 0)
        return err; /* keep the swap file: the entry may have reached the disk */
    exchange(l, w, count, f, ret_old);
    for (unsigned tries = 0; (err = install(p->dirfd, &w->seg)) == ERR_NOFILE && tries < 100; tries++)
        usleep(20000);
    if (err == 0 || ALOAD(&l->deleted))
        return 0;
    /* Prevent a clean shutdown: only recovery can finish the swap. */
    log_fail(l, ERR_IO, "a compacted segment cannot be swapped in", w->seg.base);
    store_fail(l->store, ERR_IO, "a compacted segment cannot be swapped in");
    return ERR_IO;
}

int swap_commit(struct pass *p, struct swap *w, const struct segment *old, uint32_t count, uint32_t flags)
{
    struct log *l = p->log;
    struct segfile *f, **files;
    int err = flush(p, w);

    CHECK(w->seg.next == old[count - 1].next);
    if (err == 0 && fdatasync(w->fd) < 0)
        err = err_from_errno(errno);
    if (err != 0)
        return err;
    w->seg.flags = SEG_SEALED | SEG_SUMMED | SEG_LISTED | SEG_REWRITTEN | flags;
    f = segfile_new(l, w->seg.base, w->fd);
    w->fd = -1;
    files = mem_calloc(count, sizeof(*files));
    mutex_lock(&l->store->round_mutex);
    if (claim(p, old, count)) {
        err = replace(p, w, count, f, files);
        release(l, &w->seg);
    } else {
        err = ERR_AGAIN;
    }
    mutex_unlock(&l->store->round_mutex);
    if (err != 0)
        (void)remove_name(p->dirfd, name_of(w->seg.base, "clean").text);
    else if (l->kind == LOG_TOPIC && !ALOAD(&l->deleted))
        segment_write_index(l, f, w->seg.bytes);
    for (uint32_t k = 0; k < count; k++)
        if (files[k] != NULL)
            segfile_unref(files[k]);
    mem_free(files);
    segfile_unref(f);
    segfile_evict(l->store);
    return err;
}

int pass_flag(struct pass *p, const struct segment *old, uint32_t flags)
{
    struct log *l = p->log;
    int i;

    if ((old->flags & (SEG_CLEANED | SEG_HORIZON)) == flags)
        return 0;
    log_list_lock(l);
    i = find_all(p, old, 1);
    if (i >= 0) {
        struct segment *seg = seg_at(l, (uint32_t)i);

        seg->flags = (seg->flags & ~(uint32_t)(SEG_CLEANED | SEG_HORIZON)) | flags;
        mutex_lock(&l->store->mutex);
        ledger_put_seal(&l->store->pending, l, seg);
        mutex_unlock(&l->store->mutex);
    }
    log_list_unlock(l);
    return i >= 0 ? 0 : ERR_AGAIN;
}
