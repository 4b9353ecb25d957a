/* Pins log files with hard links and verifies them. See backup_pin.h. */
#include "log/backup_pin.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/private.h"

enum { NUMBER_SIZE = 24, PATH_SIZE = 512 };

struct log_pins {
    struct log_store *store; /* borrowed */
    char *dir;               /* owned; relative to the data directory */
    int fd;
    uint64_t count;
};

int log_pins_new(struct log_store *s, uint64_t name, struct log_pins **ret)
{
    char *dir = mem_printf("trash/backup-%016llx", (unsigned long long)name);
    int fd = -1;

    if ((mkdirat(s->dirfd, "trash", 0750) == 0 || errno == EEXIST) && mkdirat(s->dirfd, dir, 0700) == 0)
        fd = openat(s->dirfd, dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        int err = err_from_errno(errno);

        mem_free(dir);
        return err;
    }
    *ret = mem_alloc(sizeof(**ret));
    **ret = (struct log_pins){.store = s, .dir = dir, .fd = fd};
    return 0;
}

void log_pins_free(struct log_pins *k)
{
    struct job *job;

    if (k == NULL)
        return;
    job = mem_zalloc(sizeof(*job));
    job->kind = JOB_RMTREE;
    job->path = k->dir;
    store_submit(k->store, job);
    close(k->fd);
    mem_free(k);
}

static const char *name_of(uint64_t number, char text[NUMBER_SIZE])
{
    snprintf(text, NUMBER_SIZE, "%llu", (unsigned long long)number);
    return text;
}

int log_pins_add(struct log_pins *k, const char *path, struct pinned_file *ret)
{
    char name[NUMBER_SIZE];
    uint64_t number = k->count++;
    struct stat st;

    if (linkat(k->store->dirfd, path, k->fd, name_of(number, name), 0) != 0 ||
        fstatat(k->fd, name, &st, 0) != 0)
        return errno == ENOENT ? ERR_NOT_FOUND : err_from_errno(errno);
    *ret = (struct pinned_file){.number = number, .bytes = (uint64_t)st.st_size};
    return 0;
}

int log_pins_open(const struct log_pins *k, uint64_t number)
{
    char name[NUMBER_SIZE];
    int fd = openat(k->fd, name_of(number, name), O_RDONLY | O_CLOEXEC);

    return fd >= 0 ? fd : errno == ENOENT ? ERR_NOT_FOUND : err_from_errno(errno);
}

int log_pins_read(const struct log_pins *k, uint64_t number, uint64_t pos, size_t len, struct buf *out)
{
    int fd = log_pins_open(k, number), err;

    if (fd < 0)
        return fd;
    err = file_pread_all(fd, buf_reserve(out, len), len, pos);
    if (err == 0)
        buf_advance(out, len);
    close(fd);
    return err;
}

bool log_is_known(struct log_store *s, const char *dir)
{
    bool known;

    mutex_lock(&s->table_mutex);
    known = log_table_find(s, dir) != NULL;
    mutex_unlock(&s->table_mutex);
    return known;
}

bool pinned_log_find(struct pinned_log *kl, struct log_store *s, const char *dir, uint64_t log_id)
{
    struct log *l;

    mutex_lock(&s->table_mutex);
    l = log_table_find(s, dir);
    if (l != NULL && l->log_id == log_id && log_is_ready(l)) {
        log_ref(l);
        kl->log = l;
    }
    mutex_unlock(&s->table_mutex);
    return kl->log != NULL;
}

/* Needs the stripe lock. */
static struct pinned_file describe(const struct log *l, const struct segment *seg)
{
    struct pinned_file f = {.base = seg->base, .is_changing = (seg->flags & SEG_GOING) != 0};
    int64_t max_ts;

    if (!(seg->flags & SEG_SEALED)) {
        log_tail(l, &f.next, &f.bytes, &max_ts);
        return f;
    }
    f.next = seg->next;
    f.bytes = seg->bytes;
    f.has_crc = (seg->flags & SEG_SUMMED) != 0;
    f.crc = f.has_crc ? seg->crc : 0;
    return f;
}

static void list_segments(struct log *l, struct pinned_log *ret)
{
    *ret = (struct pinned_log){.log = l, .cuts = ALOAD(&l->cuts)};
    mutex_lock(log_stripe(l));
    ret->rewrites = l->rewrites;
    ret->start = ALOAD(&l->start);
    ret->count = l->seg_count;
    ret->segments = mem_calloc((size_t)ret->count + 1, sizeof(*ret->segments));
    for (uint32_t i = 0; i < ret->count; i++)
        ret->segments[i] = describe(l, seg_at(l, i));
    mutex_unlock(log_stripe(l));
    ret->end = ret->count == 0 ? ret->start : ret->segments[ret->count - 1].next;
}

static int link_segment(struct log_pins *k, const struct log *l, struct pinned_file *f)
{
    char path[PATH_SIZE];
    struct pinned_file linked = {0};
    int err;

    segment_path(l, f->base, path, sizeof(path));
    err = log_pins_add(k, path, &linked);
    f->number = linked.number;
    f->is_changing = err == ERR_NOT_FOUND;
    return f->is_changing ? 0 : err;
}

/* After a compaction swap, only the checksum shows that a segment still has the linked bytes. */
static bool is_same_file(const struct pinned_file *old, const struct pinned_file *f, bool after_swap)
{
    return old->base == f->base && !old->is_changing &&
           (!after_swap || (old->has_crc && f->has_crc && old->crc == f->crc && old->bytes == f->bytes));
}

/* Lists the log into `now`, and links the segments for which `was` has no valid link. Returns ERR_AGAIN if
 * one is being replaced or removed; the others are linked nevertheless. */
static int link_segments(struct log_pins *k, const struct pinned_log *was, struct pinned_log *now)
{
    uint32_t known, at = 0;
    bool is_complete = true;
    int err = 0;

    list_segments(was->log, now);
    known = was->cuts == now->cuts ? was->count : 0;
    for (uint32_t i = 0; i < now->count && err == 0; i++) {
        struct pinned_file *f = &now->segments[i];

        while (at < known && was->segments[at].base < f->base)
            at++;
        if (at < known && is_same_file(&was->segments[at], f, was->rewrites != now->rewrites))
            f->number = was->segments[at].number;
        else if (!f->is_changing)
            err = link_segment(k, now->log, f);
        is_complete = is_complete && !f->is_changing;
    }
    if (err == 0 && (!is_complete || log_was_cut_since(now->log, now->cuts) ||
                     ALOAD(&now->log->rewrites) != now->rewrites))
        return ERR_AGAIN;
    return err;
}

/* Links what changed during the first attempt. The lock excludes swaps but also delays sync rounds, so it is
 * not held while a whole log is linked, as it must be after a truncation. */
static int link_changed_segments(struct log_pins *k, struct pinned_log *now)
{
    struct pinned_log first = *now;
    struct log *l = first.log;
    int err = ERR_AGAIN;

    now->segments = NULL;
    mutex_lock(&l->store->round_mutex);
    if (!log_was_cut_since(l, first.cuts))
        err = link_segments(k, &first, now);
    mutex_unlock(&l->store->round_mutex);
    mem_free(first.segments);
    return err;
}

int pinned_log_link(struct pinned_log *kl, struct log_pins *k)
{
    struct pinned_log now;
    int err = log_failed(kl->log);

    if (err != 0)
        return err;
    err = link_segments(k, kl, &now);
    if (err == ERR_AGAIN)
        err = link_changed_segments(k, &now);
    if (err != 0) {
        mem_free(now.segments);
        return err;
    }
    mem_free(kl->segments);
    *kl = now;
    kl->linked = true;
    return 0;
}

bool pinned_log_extend(struct pinned_log *kl)
{
    struct log *l = kl->log;
    struct pinned_file *last = kl->count == 0 ? NULL : &kl->segments[kl->count - 1];
    const struct segment *active;
    bool same;

    if (!kl->linked || ALOAD(&l->cuts) != kl->cuts || log_failed(l) != 0)
        return false;
    mutex_lock(log_stripe(l));
    active = seg_active(l);
    if (last == NULL) {
        same = active == NULL && ALOAD(&l->end) == kl->end;
    } else if ((same = active != NULL && active->base == last->base)) {
        uint64_t number = last->number;

        *last = describe(l, active);
        last->number = number;
        kl->end = last->next;
    }
    mutex_unlock(log_stripe(l));
    return same;
}

bool pinned_log_is_deleted(const struct pinned_log *kl)
{
    return ALOAD(&kl->log->deleted);
}

void pinned_log_close(struct pinned_log *kl)
{
    if (kl->log != NULL)
        log_unref(kl->log);
    kl->log = NULL;
}

void pinned_log_fini(struct pinned_log *kl)
{
    pinned_log_close(kl);
    mem_free(kl->segments);
    *kl = (struct pinned_log){0};
}

/* ---- corruption checks ---- */

/* Marks the log suspect, unless the segment was truncated, compacted or dropped since `kl` was listed. */
static bool mark_suspect(struct log *l, const struct pinned_log *kl, const struct pinned_file *f)
{
    bool same;
    int i;

    mutex_lock(log_stripe(l));
    i = segment_find(l, f->base);
    same = i >= 0 && seg_at(l, (uint32_t)i)->base == f->base &&
           !(seg_at(l, (uint32_t)i)->flags & SEG_GOING) && l->rewrites == kl->rewrites;
    mutex_unlock(log_stripe(l));
    if (!same || log_was_cut_since(l, kl->cuts) || ALOAD(&l->deleted))
        return false;
    log_doubt(l, f->base);
    return true;
}

/* Appends the batch at `pos` to `out`. Errors: ERR_CORRUPT, or ERR_MORE if the file is too short. */
static int read_batch(const struct log_pins *k, const struct pinned_file *f, uint64_t pos, struct buf *out,
                      struct batch_header *ret)
{
    int err = log_pins_read(k, f->number, pos, BATCH_HEADER_SIZE, out);

    if (err != 0)
        return err;
    if (batch_header_read(out->data, out->len, ret) != 0 || ret->length > f->bytes - pos)
        return ERR_CORRUPT;
    err = log_pins_read(k, f->number, pos + out->len, ret->length - out->len, out);
    return err == 0 && !batch_crc_ok(out->data, ret) ? ERR_CORRUPT : err;
}

static bool is_corrupt(const struct log_pins *k, const struct pinned_file *f)
{
    struct buf batch = {0};
    struct batch_header h;
    int64_t next = f->base;
    uint32_t crc = 0;
    int err = 0;

    for (uint64_t pos = 0; pos < f->bytes; pos += h.length) {
        buf_clear(&batch);
        err = read_batch(k, f, pos, &batch, &h);
        if (err == 0 && h.base_offset != next)
            err = ERR_CORRUPT;
        if (err != 0)
            break;
        next += (int64_t)h.last_offset_delta + 1;
        crc = crc32c(crc, batch.data, batch.len);
    }
    buf_fini(&batch);
    return err == 0 ? f->has_crc && crc != f->crc : err == ERR_CORRUPT || err == ERR_MORE || err == ERR_IO;
}

bool pinned_log_check(const struct pinned_log *kl, const struct log_pins *k, const struct pinned_file *f,
                      const char *dir, uint64_t log_id)
{
    struct pinned_log now = {0};
    bool corrupt =
        is_corrupt(k, f) && pinned_log_find(&now, k->store, dir, log_id) && mark_suspect(now.log, kl, f);

    pinned_log_fini(&now);
    return corrupt;
}

void log_check_files(struct log *l)
{
    struct pinned_log now;

    if (l->memory || log_failed(l) != 0)
        return;
    list_segments(l, &now);
    for (const struct pinned_file *f = now.segments; f < now.segments + now.count; f++) {
        char path[PATH_SIZE];
        struct stat st;

        segment_path(l, f->base, path, sizeof(path));
        if (f->bytes != 0 && !f->is_changing &&
            (fstatat(l->store->dirfd, path, &st, 0) == 0 ? (uint64_t)st.st_size < f->bytes : errno == ENOENT))
            (void)mark_suspect(l, &now, f);
    }
    mem_free(now.segments);
}
