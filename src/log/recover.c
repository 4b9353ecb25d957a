/* Recovery of one log that was not cleanly closed (rule 4).
 *
 * What is known: from the ledger the sealed segments with their sizes, the holes between them and the sync mark (offset, segment, position); from the directory the
 * files. Segments that the ledger knows and that lie below the mark are taken by their size; every other file is read whole: batch by batch it must have the next
 * offset exactly, an epoch that does not go back (below the mark: the one that the ledger has for it), and its CRC. The first batch that does not ends the log. Below the mark that is corruption, and so it is where sound
 * batches follow (torn_tail.c); else a torn tail: cut there, and files behind it go. When the machine was restarted in between (VERDICT_CUT) the page cache is gone and anything may have been written back in any order: the
 * log is cut exactly at its mark. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/topic_compaction.h"
#include "log/private.h"

#define SCAN_BLOCK (1u << 20)

struct scan {
    struct log *log;
    int64_t expected; /* the next offset */
    int32_t epoch;
    int64_t known;      /* below it, the epochs are the ledger's */
    int64_t max_ts;     /* in this segment */
    uint64_t pos;       /* end of what is sound */
    bool first;         /* no batch was seen yet */
    bool cut;           /* ends at the mark */
    bool killed;        /* at worst: nothing but the last write may be torn */
    bool purged;        /* a batch says so (topic_compaction.h) */
    int64_t hole;       /* begins in front of the next file; -1: none does */
    int64_t follows;    /* without a ledger: the base of the next file, which says that this one was sealed; -1 */
    const char *why;
};

/* No batch's CRC covers its epoch (Kafka's format), but the ledger has those of all that a round has synced, from the log's start on. */
static bool is_below_start(const struct scan *s, const struct batch_header *h)
{
    return h->base_offset < s->known && h->base_offset + h->last_offset_delta < s->log->start;
}

static const char *epoch_defect(const struct scan *s, const struct batch_header *h)
{
    if (h->base_offset >= s->known)
        return h->leader_epoch < s->epoch ? "the epoch decreases" : NULL;
    if (is_below_start(s, h) || h->leader_epoch == epochs_find(s->log, h->base_offset + h->last_offset_delta).epoch)
        return NULL;
    return "a batch has an unexpected epoch";
}

static void take_epoch(struct scan *s, const struct batch_header *h)
{
    if (is_below_start(s, h))
        return;
    if (h->base_offset >= s->known && (s->first || h->leader_epoch != s->epoch))
        epochs_note(s->log, h->leader_epoch, h->base_offset);
    s->first = false;
    s->epoch = h->leader_epoch;
}

/* One file from its beginning. 0: ended at s->pos for the reason s->why; ERR_IO. */
static int scan_file(struct scan *s, struct segment *seg, int fd)
{
    struct log *l = s->log;
    struct buf b = {0};
    uint64_t at = 0, last_index = 0; /* file position of b.data[0] */
    size_t used = 0;
    int err = 0;
    bool eof = false;

    s->pos = 0;
    s->max_ts = -1;
    s->why = "end of file";
    for (;;) {
        struct batch_header h;
        size_t left = b.len - used, need = BATCH_HEADER_SIZE;
        const char *why;
        int rc;

        if (s->cut && s->expected >= l->mark_off)
            break;
        rc = left == 0 ? ERR_MORE : batch_header_read(b.data + used, left, &h);
        if (rc == 0 && h.length > left) {
            need = h.length;
            /* Not past the file: a length nobody wrote must not make us allocate. */
            if (eof) {
                s->why = "a batch is truncated";
                break;
            }
        } else if (rc == 0) {
            if (h.base_offset != s->expected) {
                s->why = "a batch has an unexpected offset";
                break;
            }
            why = epoch_defect(s, &h);
            if (why != NULL) {
                s->why = why;
                break;
            }
            if (!batch_crc_ok(b.data + used, &h)) {
                s->why = "a batch fails its CRC";
                break;
            }
            if (s->pos - last_index >= INDEX_INTERVAL) {
                index_add(seg, h.base_offset, s->pos, s->max_ts);
                last_index = s->pos;
            }
            if (l->kind == LOG_QUEUE && (h.attributes & BATCH_ATTR_BODY_REFS) && h.base_offset >= l->mark_off)
                body_holds_recover(l, slice_of(b.data + used, h.length));
            take_epoch(s, &h);
            s->purged |= (h.attributes & BATCH_ATTR_PURGED) != 0;
            s->expected = h.base_offset + h.last_offset_delta + 1;
            s->max_ts = MAX_OF(s->max_ts, h.max_timestamp);
            s->pos += h.length;
            used += h.length;
            continue;
        } else if (rc != ERR_MORE) {
            static const uint8_t zeros[BATCH_HEADER_SIZE];

            if (memcmp(b.data + used, zeros, sizeof(zeros)) != 0) /* zeros: written ahead of the tail */
                s->why = "the following data is not a batch";
            break;
        } else if (eof) {
            break;
        }
        buf_consume(&b, used);
        at += used;
        used = 0;
        while (b.len < need && !eof) {
            ssize_t k = pread(fd, buf_reserve(&b, SCAN_BLOCK), SCAN_BLOCK, (off_t)(at + b.len));

            if (k < 0 && errno == EINTR)
                continue;
            if (k < 0) {
                err = err_from_errno(errno);
                goto done;
            }
            eof = k == 0;
            buf_advance(&b, (size_t)k);
        }
    }
done:
    buf_fini(&b);
    return err;
}

static int compare_bases(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

    return x < y ? -1 : x > y;
}

/* The base offsets of the segment files in the directory, ascending. */
static int list_files(struct log *l, int64_t **ret, size_t *ret_n)
{
    int fd = openat(l->store->dirfd, l->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    int64_t *bases = NULL;
    size_t n = 0, cap = 0;
    int err;

    *ret = NULL;
    *ret_n = 0;
    if (d == NULL)
        return errno == ENOENT ? 0 : err_from_errno(errno);
    err = l->kind != LOG_MAIN ? swaps_settle(l, fd) : 0;
    for (struct dirent *e; err == 0 && (e = readdir(d)) != NULL;) {
        char *end;
        long long base;

        if (strlen(e->d_name) == 25 && strcmp(e->d_name + 20, ".part") == 0)
            (void)unlinkat(fd, e->d_name, 0); /* a batch that was on its way here (chunked_append.c) */
        if (strlen(e->d_name) != 24 || strcmp(e->d_name + 20, ".log") != 0)
            continue;
        base = strtoll(e->d_name, &end, 10);
        if (end != e->d_name + 20 || base < 0)
            continue;
        if (n == cap) {
            cap = cap == 0 ? 16 : cap * 2;
            bases = mem_realloc(bases, cap * sizeof(*bases));
        }
        bases[n++] = base;
    }
    closedir(d);
    if (n > 1)
        qsort(bases, n, sizeof(*bases), compare_bases);
    *ret = bases;
    *ret_n = n;
    return err;
}

/* A file that stays would pass for a part of the log once that has grown up to it. So where it cannot be unlinked it is emptied, and a disk that refuses both does not hold the log. */
static int remove_file(struct log *l, int64_t base)
{
    char path[512];
    int fd;

    segment_path(l, base, path, sizeof(path));
    if (unlinkat(l->store->dirfd, path, 0) == 0 || errno == ENOENT)
        return 0;
    diag_warn("cannot remove an obsolete segment", "path=\"%s\" error=\"%s\"", path, strerror(errno));
    fd = openat(l->store->dirfd, path, O_WRONLY | O_TRUNC | O_CLOEXEC);
    if (fd < 0)
        return ERR_IO;
    close(fd);
    sync_path_later(l->store, path);
    return 0;
}

/* What the ledger lists but its sync mark does not cover was not promised, and is read like any other file. The base of the first of them; -1: there was none. */
static int64_t forget_above_mark(struct log *l)
{
    int64_t first = -1;

    for (; l->seg_count > 0 && seg_active(l)->next > l->mark_off; segment_remove(l, l->seg_count - 1)) {
        first = seg_active(l)->base;
        if (seg_active(l)->from == first)
            continue;
        l->tail_from = seg_active(l)->from; /* the hole in front of it may lie below the mark */
        l->tail_next = first;
    }
    return first;
}

static const struct segment *listed(const struct log *l, int64_t base)
{
    int i = segment_find(l, base);

    return i >= 0 && seg_at(l, (uint32_t)i)->base == base ? seg_at(l, (uint32_t)i) : NULL;
}

static int fail_at(struct log *l, int64_t offset, const char *why)
{
    log_fail(l, ERR_CORRUPT, why, offset);
    return ERR_CORRUPT;
}

/* A power cut has undone a truncation. What is back would be read once a cut takes the segment off the list. */
static int trim_listed(const struct log *l, const char *path, uint64_t bytes)
{
    int fd = openat(l->store->dirfd, path, O_WRONLY | O_CLOEXEC);
    int err = fd < 0 || ftruncate(fd, (off_t)bytes) < 0 ? err_from_errno(errno) : 0;

    if (fd >= 0)
        close(fd);
    sync_path_later(l->store, path);
    return err;
}

/* The segments of the ledger must be there with their sizes. */
static int check_listed(struct log *l)
{
    for (uint32_t i = 0; i < l->seg_count; i++) {
        const struct segment *seg = seg_at(l, i);
        char path[512];
        struct stat st;
        int err;

        segment_path(l, seg->base, path, sizeof(path));
        if (fstatat(l->store->dirfd, path, &st, 0) < 0)
            return errno == ENOENT ? fail_at(l, seg->base, "a sealed segment is missing") : err_from_errno(errno);
        if ((uint64_t)st.st_size < seg->bytes)
            return fail_at(l, seg->base, "a sealed segment is shorter than it was");
        if (i > 0 && seg->from != seg_at(l, i - 1)->next)
            return fail_at(l, seg->base, "an unexplained gap in offsets");
        if ((uint64_t)st.st_size > seg->bytes && l->verdict == VERDICT_CUT && !(seg->flags & SEG_REWRITTEN) && (err = trim_listed(l, path, seg->bytes)) != 0)
            return err;
        l->sealed_bytes += seg->bytes;
    }
    return 0;
}

/* As what lies above the mark: only the round with the log's first batch syncs it, and may have failed. */
static int write_identity_again(const struct log *l)
{
    char *path = mem_printf("%s/identity", l->dir);
    int fd = openat(l->store->dirfd, path, O_RDWR | O_CLOEXEC);
    int err = fd < 0 ? err_from_errno(errno) : file_write_again(fd, 0, IDENTITY_SIZE);

    if (fd >= 0)
        close(fd);
    sync_path_later(l->store, path);
    mem_free(path);
    return err == ERR_IO ? err : 0; /* one that is missing or short is judged by who reads it */
}

/* Reads one file that the ledger does not vouch for and appends it to the list. *ret_done: the log ends in it. */
static int take_file(struct log *l, struct scan *sc, int64_t base, bool last, bool *ret_done)
{
    struct segment *seg;
    struct stat st;
    char path[512];
    bool damaged = false;
    int fd, err;

    segment_path(l, base, path, sizeof(path));
    fd = openat(l->store->dirfd, path, O_RDWR | O_CLOEXEC);
    if (fd < 0)
        return err_from_errno(errno);
    if (fstat(fd, &st) < 0) {
        close(fd);
        return err_from_errno(errno);
    }
    seg = segment_push(l, base);
    if (sc->hole >= 0)
        seg->from = sc->hole;
    if (seg->from != base && (sc->hole >= 0 || seg->from == sc->expected)) /* or the hole in front of it is in the ledger */
        sc->expected = base;
    sc->hole = -1;
    err = scan_file(sc, seg, fd);
    if (err == 0 && sc->killed && sc->pos < (uint64_t)st.st_size && strcmp(sc->why, "end of file") != 0) {
        damaged = !last; /* the next file was made behind a whole one */
        if (last)
            err = log_goes_on_behind(fd, sc->pos, (uint64_t)st.st_size, sc->expected, &damaged);
    }
    if (err == 0 && damaged)
        err = fail_at(l, sc->expected, sc->why);
    if (err == 0 && sc->pos < (uint64_t)st.st_size && (sc->expected < l->mark_off || (sc->follows >= 0 && sc->expected != sc->follows)))
        err = fail_at(l, sc->expected, sc->why);
    if (err == 0 && sc->killed && sc->expected > l->mark_off) /* or the next mark might vouch for nothing */
        err = file_write_again(fd, base == l->mark_seg ? l->mark_pos : 0, sc->pos);
    seg->max_ts = sc->max_ts;
    l->last_ts = MAX_OF(l->last_ts, sc->max_ts);
    *ret_done = sc->follows < 0 && (last || sc->pos < (uint64_t)st.st_size || (sc->cut && sc->expected >= l->mark_off));
    if (err == 0 && *ret_done) {
        if (sc->pos < (uint64_t)st.st_size) {
            if (strcmp(sc->why, "end of file") != 0)
                diag_info("log truncated after its last valid batch", "log=\"%s\" offset=%lld file=%lld position=%llu cut_bytes=%llu why=\"%s\"", l->dir,
                          (long long)sc->expected, (long long)base, (unsigned long long)sc->pos,
                          (unsigned long long)((uint64_t)st.st_size - sc->pos), sc->cut && sc->expected >= l->mark_off ? "not synced before the machine went down" : sc->why);
            if (ftruncate(fd, (off_t)sc->pos) < 0)
                err = err_from_errno(errno);
        }
        l->pos = sc->pos;
        l->index_pos = seg->index == NULL ? 0 : seg->index->e[seg->index->n - 1].pos;
        l->seg_max_ts = sc->max_ts;
    } else if (err == 0) { /* sealed, though the ledger did not hear of it */
        seg->next = sc->expected;
        seg->bytes = sc->pos;
        seg->flags = SEG_SEALED;
        l->sealed_bytes += sc->pos;
    }
    if (sc->expected > l->mark_off || sc->pos < (uint64_t)st.st_size)
        sync_path_later(l->store, path);
    close(fd);
    return err;
}

/* Has the janitor sum and list what was found sealed. Only when the list is whole: from here on it is no longer ours alone. */
static void seal_found(struct log *l)
{
    for (uint32_t i = 0; i < l->seg_count; i++) {
        struct segment *seg = seg_at(l, i);
        struct job *job;

        if ((seg->flags & (SEG_SEALED | SEG_SUMMED)) != SEG_SEALED)
            continue;
        job = mem_zalloc(sizeof(*job));
        job->kind = JOB_SEAL;
        job->log = l;
        job->base = seg->base;
        log_ref(l);
        store_submit(l->store, job);
    }
}

static bool is_empty(const struct log *l, int64_t base)
{
    char path[512];
    struct stat st;

    segment_path(l, base, path, sizeof(path));
    return fstatat(l->store->dirfd, path, &st, 0) == 0 && st.st_size == 0;
}

/* A log goes on behind a hole. That of a queue may do so though no round told the ledger, when the process died before. The empty segment in front of it is none any more; its file stays until
 * the ledger has heard of the hole: the next recovery may come before. */
static void note_hole(struct log *l, struct scan *sc)
{
    const struct segment *last = seg_active(l);

    sc->hole = last->next;
    if (last->base == last->next && !(last->flags & SEG_LISTED)) {
        sc->hole = last->from;
        segment_remove(l, l->seg_count - 1);
    }
}

/* With the next frame; under store->mutex. A segment that was forgotten must not be listed any more: the log may grow in its place, and a later mark would vouch for it. */
static void tell_ledger(struct log *l, int64_t forgotten)
{
    struct buf *pending = &l->store->pending;

    log_list_name(l);
    if (forgotten >= 0)
        ledger_put_cut(pending, l, l->mark_off, forgotten, l->mark_pos);
    ledger_put_start(pending, l, l->start); /* it may have been moved into what is lost; behind the cut, which moves it in version 1 */
    if (l->mark_off >= 0 && (forgotten >= 0 || l->verdict == VERDICT_CUT))
        ledger_put_mark(pending, l, l->mark_off, l->mark_seg, l->mark_pos);
    else if (l->verdict == VERDICT_CUT) /* it has been: log_tell_cut */
        ledger_put_mark(pending, l, l->end, l->seg_count == 0 ? -1 : seg_active(l)->base, l->pos);
    ledger_put_epochs(pending, l);
    for (uint32_t i = 0; i < l->seg_count; i++) {
        if (seg_at(l, i)->from == seg_at(l, i)->base || (seg_at(l, i)->flags & SEG_LISTED))
            continue;
        /* In front of the mark that will cover it, or the hole would be damage. */
        log_list_sealed(l, seg_active(l)->base);
        if (i + 1 == l->seg_count)
            ledger_put_drop(pending, l, seg_at(l, i)->from, seg_at(l, i)->base);
    }
}

/* What was read is the log's state. */
static int end_scan(struct log *l, const struct scan *sc)
{
    struct segfile *f;
    int err;

    /* The last file may have been sealed and its successor never made, or be listed: appends need an active one. */
    if (l->seg_count > 0 && (seg_active(l)->flags & SEG_SEALED)) {
        if (seg_active(l)->base == sc->expected) { /* nothing was written to it yet */
            seg_active(l)->flags = 0;
        } else {
            err = segment_create(l, sc->expected, &f);
            if (err != 0)
                return err;
            segment_push(l, sc->expected);
            segfile_unref(f);
        }
        l->pos = 0;
        l->seg_max_ts = -1;
        l->index_pos = 0;
    }
    ASTOREX(&l->checked, true);
    if (l->seg_count > 0)
        l->start = MAX_OF(l->start, seg_at(l, 0)->base);
    log_move_start(l, MIN_OF(l->start, sc->expected));
    l->epoch = MAX_OF(l->epoch, sc->epoch);
    (void)epochs_cut(l, sc->expected);
    ASTORE(&l->end, sc->expected);
    return 0;
}

static int remove_producers(const struct log *l)
{
    char *path = mem_printf("%s/" LOG_PRODUCERS_FILE, l->dir);
    int err = unlinkat(l->store->dirfd, path, 0) == 0 || errno == ENOENT ? 0 : err_from_errno(errno);

    mem_free(path);
    return err;
}

int log_scan_unlisted(struct log *l)
{
    struct scan sc = {.log = l, .why = "end of file", .first = true, .known = -1, .hole = -1, .follows = -1};
    int64_t *bases;
    size_t n;
    bool done;
    int err = list_files(l, &bases, &n);

    if (err != 0)
        return err;
    l->number = l->store->next_number++;
    l->start = sc.expected = n > 0 ? bases[0] : 0;
    for (size_t i = 0; i < n && err == 0; i++) {
        if (bases[i] < sc.expected || (bases[i] > sc.expected && l->kind != LOG_QUEUE)) {
            err = fail_at(l, sc.expected, "an unexplained gap in offsets");
            break;
        }
        if (bases[i] > sc.expected) {
            l->tail_from = sc.expected;
            l->tail_next = bases[i];
        }
        sc.follows = i + 1 < n ? bases[i + 1] : -1;
        err = take_file(l, &sc, bases[i], true, &done);
    }
    if (err == 0 && sc.purged)
        err = remove_producers(l);
    if (err == 0)
        err = end_scan(l, &sc);
    if (err == 0) {
        seal_found(l);
        for (uint32_t i = 0; i < l->seg_count; i++)
            seg_at(l, i)->flags |= seg_at(l, i)->flags & SEG_SEALED ? SEG_LISTED : 0;
        l->mark_off = sc.expected;
        l->mark_seg = l->seg_count > 0 ? seg_active(l)->base : -1;
        l->mark_pos = l->pos;
        ASTORE(&l->durable, sc.expected);
    } else if (err == ERR_CORRUPT) { /* the next start finds it damaged, too: the last file had its place behind the damage */
        while (l->seg_count > 0)
            segment_remove(l, l->seg_count - 1);
        l->mark_off = l->mark_seg = bases[n - 1];
    }
    mem_free(bases);
    return err;
}

/* After a power cut: a log that no round has marked was promised to nobody. What lies in its place may even be its predecessor's: the ledger hears of names at once when another log needs it, and directories keep theirs
 * with the next round. */
static bool is_nothing(const struct log *l)
{
    int err = l->mark_off < 0 || l->mark_off > l->start ? 0 : identity_check(l->store, l->dir, l->log_id);

    return l->mark_off < 0 || err == ERR_MISMATCH || err == ERR_FOREIGN || err == ERR_CORRUPT || err == ERR_NOT_FOUND;
}

static int begin_empty(struct log *l)
{
    if (store_trash(l->store, l->dir) != 0)
        return ERR_IO;
    l->created = false;
    while (l->seg_count > 0)
        segment_remove(l, l->seg_count - 1);
    l->tail_from = l->tail_next = -1;
    if (l->mark_off < 0)
        l->mark_off = l->start;
    l->mark_seg = -1;
    l->mark_pos = 0;
    epochs_clear(l);
    return 0;
}

/* Of the file at `base`: where the next one begins, or a hole in between. Those in between may have gone while this one could not be removed. */
static int64_t end_at_most(const struct log *l, int64_t base, int64_t next)
{
    return l->tail_from > base ? MIN_OF(l->tail_from, next) : next;
}

/* Whether file i is the one that a start lies in which has moved on since the mark. The ledger may not know the hole that leads there: a first segment is listed without it. */
static bool holds_later_start(const struct log *l, const int64_t *bases, size_t n, size_t i)
{
    return l->start > l->mark_off && bases[i] <= l->start && (i + 1 == n || bases[i + 1] > l->start);
}

/* Readers and appenders wait in log_touch; nobody else looks at the list yet, which is why the stripe is not taken. */
int log_recover_files(struct log *l)
{
    struct log_store *s = l->store;
    struct scan sc = {.log = l, .why = "end of file", .first = true, .cut = l->verdict == VERDICT_CUT, .hole = -1, .follows = -1};
    int64_t *bases;
    size_t n;
    bool done = false;
    int64_t forgotten, mark;
    bool nothing = sc.cut && is_nothing(l);
    int err;

    if (sc.cut)
        ASTORE(&l->was_cut, true);
    sc.killed = !sc.cut; /* by whichever way the others ended: a clean stop synced what it had not looked at */
    if (nothing && (err = begin_empty(l)) != 0)
        return err;
    mark = MAX_OF(l->mark_off, 0);
    for (unsigned tries = 0; (err = list_files(l, &bases, &n)) == ERR_NOFILE && tries < 100; tries++)
        usleep(20000); /* clients hold them all: better late than failed */
    if (err != 0)
        return err;
    l->sealed_bytes = 0;
    forgotten = nothing ? 0 : forget_above_mark(l);
    if (sc.cut && l->tail_next > mark) { /* a hole in what the power cut took: the log will grow in its place */
        l->tail_next = l->tail_from < mark ? mark : -1;
        l->tail_from = l->tail_next < 0 ? -1 : l->tail_from;
        forgotten = forgotten < 0 ? mark : MIN_OF(forgotten, mark);
    }
    if (sc.cut) /* it ends at its mark whichever files are left, and the next recovery looks for it there */
        l->start = MIN_OF(l->start, mark);
    if (sc.cut && l->seg_count == 0 && l->tail_from >= 0 && l->tail_from <= l->start) /* a start in a hole: the file behind that, which would move it on, may be lost */
        l->start = MAX_OF(l->start, l->tail_next);
    err = check_listed(l);
    if (err == 0 && sc.killed && l->mark_off <= l->start)
        err = write_identity_again(l);
    if (err != 0)
        goto out;
    sc.expected = l->seg_count > 0 ? seg_active(l)->next : l->start;
    sc.known = l->epochs_told ? mark : -1;
    (void)epochs_cut(l, MAX_OF(sc.expected, sc.known));
    sc.epoch = sc.expected < sc.known ? 0 : MAX_OF(l->last_epoch, 0);
    for (size_t i = 0; i < n && err == 0; i++) {
        if (listed(l, bases[i]) != NULL)
            continue;
        if (done) { /* behind the end */
            err = remove_file(l, bases[i]);
            continue;
        }
        if (l->seg_count > 0 && bases[i] < sc.expected) {
            err = remove_file(l, bases[i]); /* dropped, its unlink was still due; or it was to be removed before */
            continue;
        }
        if (l->tail_from >= 0 && bases[i] >= l->tail_from && bases[i] < l->tail_next) {
            err = remove_file(l, bases[i]);
            continue;
        }
        if (l->seg_count == 0 && i + 1 < n && end_at_most(l, bases[i], bases[i + 1]) <= l->start && (sc.killed || (l->mark_off >= 0 && bases[i + 1] <= l->mark_seg))) {
            err = remove_file(l, bases[i]); /* wholly below the start; behind a power cut only files up to the mark can tell */
            continue;
        }
        if (l->seg_count == 0 && l->mark_off >= 0 && i + 1 < n && bases[i] < l->start && is_empty(l, bases[i])) {
            err = remove_file(l, bases[i]); /* left in front of a hole (note_hole), and the start has moved into that */
            continue;
        }
        if (l->mark_off >= 0 && sc.expected >= mark && sc.cut && bases[i] != l->mark_seg) {
            err = remove_file(l, bases[i]);
            continue;
        }
        if (sc.cut && bases[i] > mark && l->tail_next == mark && l->tail_from == sc.expected) {
            err = remove_file(l, bases[i]); /* what is missing up to the mark was dropped, and this is behind it */
            continue;
        }
        if (l->seg_count == 0 && l->mark_off >= 0 && l->mark_seg < 0 && bases[i] != l->mark_off && bases[i] != l->tail_next && !holds_later_start(l, bases, n, i)) {
            err = remove_file(l, bases[i]); /* the log began anew there, and this is from before */
            continue;
        }
        if (l->seg_count > 0 && bases[i] > sc.expected) {
            bool told = l->tail_from == sc.expected && l->tail_next == bases[i];

            if (!told && sc.expected < mark) {
                err = fail_at(l, sc.expected, "an unexplained gap in offsets");
                break;
            }
            if (!told && (sc.cut || l->kind != LOG_QUEUE)) {
                err = remove_file(l, bases[i]); /* nobody promised it */
                done = true;
                continue;
            }
            if (!told && l->start <= sc.expected && is_empty(l, bases[i])) { /* about to be written, or to go; but a start behind the end would hide what comes next */
                err = remove_file(l, bases[i]);
                continue;
            }
            note_hole(l, &sc);
        }
        if (l->seg_count == 0 && sc.hole < 0) {
            if (l->mark_off >= 0 && l->mark_off <= l->start && bases[i] > l->start && bases[i] != l->tail_next) {
                err = remove_file(l, bases[i]); /* nothing was promised of the log, and this was written behind a hole that no round told of */
                continue;
            }
            if (l->mark_off >= 0 && bases[i] > l->start && bases[i] != l->tail_next) {
                err = fail_at(l, l->start, "the first segment is missing");
                break;
            }
            sc.expected = bases[i];
        }
        err = take_file(l, &sc, bases[i], i + 1 == n, &done);
    }
    if (err != 0)
        goto out;
    /* The last segment below the mark was dropped, and the power cut took the file behind it: the log goes on behind the hole. */
    if (sc.expected < mark && l->tail_from == sc.expected)
        sc.expected = l->tail_next;
    if (sc.expected < mark) {
        err = fail_at(l, sc.expected, "the log ends below its sync mark");
        goto out;
    }
    err = end_scan(l, &sc);
    if (err != 0)
        goto out;
    ASTORE(&l->durable, mark);
    mutex_lock(&s->mutex);
    tell_ledger(l, forgotten);
    mutex_unlock(&s->mutex);
    for (size_t i = 0; i < n; i++) {
        if (listed(l, bases[i]) == NULL && is_empty(l, bases[i]))
            log_unlink_later(l, bases[i], "log"); /* note_hole left it */
    }
    sync_path_later(s, l->dir);
    log_mark_dirty(l);
    seal_found(l);
out:
    mem_free(bases);
    return err;
}
