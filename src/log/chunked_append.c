/* Appends a large batch that a follower receives in chunks.
 *
 * A value of hundreds of megabytes is a single batch. The log must not change before the last chunk arrives:
 * a partial batch is useless after a crash, and the next leader may have a different batch at that offset.
 * Background threads therefore write and checksum the chunks in a temporary file next to the segments. The
 * append itself is a rename, so lock hold times do not grow with the batch (rule 11, cost of many logs).
 *
 *     begin -> write, write, ... -> append -> free
 *
 * Log recovery removes temporary files left by a killed process. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/private.h"

#define CRC_START 21 /* the batch CRC covers the bytes from here on */
#define FLUSH_STEP (8u << 20)

struct log_arrival {
    struct log *log; /* refcounted */
    uint8_t header[BATCH_HEADER_SIZE];
    struct batch_header h;
    int fd;
    uint64_t pos, flushed;
    uint32_t sum;
    char file[512]; /* relative to the data directory */
};

static int open_file(struct log_arrival *a, const struct log *l)
{
    a->fd = openat(l->store->dirfd, a->file, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    return a->fd < 0 ? err_from_errno(errno) : 0;
}

int log_arrival_begin(struct log *l, const uint8_t *header, struct log_arrival **ret)
{
    struct log_arrival *a;
    struct batch_header h;
    int err = log_touch(l), n;

    if (err != 0)
        return err;
    if (batch_header_read(header, BATCH_HEADER_SIZE, &h) != 0 || h.leader_epoch < 0)
        return ERR_MALFORMED;
    log_append_lock(l);
    if (!l->created || l->number == 0)
        err = log_create_files(l);
    log_append_unlock(l);
    if (err != 0)
        return err;
    a = mem_zalloc(sizeof(*a));
    memcpy(a->header, header, sizeof(a->header));
    a->h = h;
    n = snprintf(a->file, sizeof(a->file), "%s/%020lld.part", l->dir, (long long)h.base_offset);
    CHECK(n > 0 && (size_t)n < sizeof(a->file));
    err = open_file(a, l);
    if (err == ERR_NOT_FOUND) { /* as in log_first_segment: its directory was moved away */
        log_append_lock(l);
        err = log_create_files(l);
        log_append_unlock(l);
        if (err == 0)
            err = open_file(a, l);
    }
    if (err != 0) {
        mem_free(a);
        return err;
    }
    log_ref(l);
    a->log = l;
    *ret = a;
    return 0;
}

uint64_t log_arrival_pos(const struct log_arrival *a)
{
    return a->pos;
}

uint64_t log_arrival_size(const struct log_arrival *a)
{
    return a->h.length;
}

bool log_arrival_is(const struct log_arrival *a, const uint8_t *header)
{
    return memcmp(a->header, header, sizeof(a->header)) == 0;
}

static int refuse(struct log_arrival *a)
{
    a->pos = a->flushed = 0;
    a->sum = 0;
    return ERR_MALFORMED;
}

/* Preallocates the whole batch before the first chunk if the file system can, so that a full disk fails
 * early. */
static int preallocate(struct log_arrival *a)
{
    struct log_store *s = a->log->store;

    if (s->fp_any && failpoint_hit(&s->fp_append_enospc))
        return ERR_NOSPACE;
    if (a->pos != 0 || fallocate(a->fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)a->h.length) == 0 ||
        errno == EOPNOTSUPP || errno == ENOSYS)
        return 0;
    return err_from_errno(errno);
}

int log_arrival_write(struct log_arrival *a, const uint8_t *data, size_t len)
{
    size_t skip = a->pos < CRC_START ? (size_t)MIN_OF((uint64_t)len, CRC_START - a->pos) : 0;
    int err;

    if (len > a->h.length - a->pos ||
        (a->pos < BATCH_HEADER_SIZE &&
         memcmp(data, a->header + a->pos, MIN_OF(len, BATCH_HEADER_SIZE - (size_t)a->pos)) != 0))
        return refuse(a);
    err = preallocate(a);
    if (err == 0)
        err = file_pwrite_all(a->fd, data, len, a->pos);
    if (err != 0)
        return err;
    a->sum = crc32c(a->sum, data + skip, len - skip);
    a->pos += len;
    if (a->pos == a->h.length && a->sum != a->h.crc)
        return refuse(a);
    /* Start write-back now, or the next sync round would take seconds (rule 6, sync rounds). */
    if (a->pos - a->flushed >= FLUSH_STEP) {
        sync_file_range(a->fd, (off_t)a->flushed, (off_t)(a->pos - a->flushed), SYNC_FILE_RANGE_WRITE);
        a->flushed = a->pos;
    }
    return 0;
}

int log_arrival_body_refs(const struct log_arrival *a, struct buf *out)
{
    int err;

    CHECK(a->pos == a->h.length && a->fd >= 0);
    if (a->log->kind != LOG_QUEUE || !(a->h.attributes & BATCH_ATTR_BODY_REFS))
        return 0;
    err = file_pread_all(a->fd, buf_reserve(out, a->h.length), a->h.length, 0);
    if (err == 0)
        buf_advance(out, a->h.length);
    return err;
}

static int hold_bodies(const struct log_arrival *a, struct body_holds **ret)
{
    struct buf batch = {0};
    int err = log_arrival_body_refs(a, &batch);

    if (err == 0)
        err = body_holds_collect(a->log->store, buf_slice(&batch), -1, true, ret);
    buf_fini(&batch);
    return err;
}

int log_arrival_append(struct log_arrival *a, int64_t *ret_end)
{
    struct body_holds *holds = NULL;
    int err = hold_bodies(a, &holds);

    if (err == 0) {
        err = log_append_file(a->log, &a->h, a->file, a->fd, holds);
        a->fd = -1;
    }
    if (err == 0)
        a->file[0] = '\0';
    else
        body_holds_free(holds);
    if (a->h.attributes & BATCH_ATTR_TRANSACTIONAL)
        __atomic_fetch_add(&a->log->txn_news, 1, __ATOMIC_SEQ_CST);
    *ret_end = log_end(a->log);
    return err;
}

void log_arrival_free(struct log_arrival *a)
{
    if (a == NULL)
        return;
    if (a->fd >= 0)
        close(a->fd);
    if (a->file[0] != '\0')
        (void)unlinkat(a->log->store->dirfd, a->file, 0);
    log_unref(a->log);
    mem_free(a);
}
