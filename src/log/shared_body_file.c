/* Writes, verifies and reads the files of shared bodies (shared_body.h). A file gets its name when it is
 * complete, so only a power failure can leave a torn one, and no record that survives refers to that. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/rand.h"
#include "log/private.h"

enum { VERIFY_BLOCK = 256 << 10, WORKER_READ_MAX = 1 << 20 };

/* ---- writing ---- */

static const char *temporary_path(const struct body_writer *w, char out[SHARED_BODY_PATH_SIZE])
{
    snprintf(out, SHARED_BODY_PATH_SIZE, BODIES_DIR "/%016" PRIx64 ".part", w->serial);
    return out;
}

static int create_temporary(struct body_writer *w)
{
    const int flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC;
    int dir_fd = w->body->store->dirfd;
    char path[SHARED_BODY_PATH_SIZE];

    rand_secure(&w->serial, sizeof(w->serial));
    w->fd = openat(dir_fd, temporary_path(w, path), flags, 0640);
    if (w->fd < 0 && errno == ENOENT && (mkdirat(dir_fd, BODIES_DIR, 0750) == 0 || errno == EEXIST))
        w->fd = openat(dir_fd, path, flags, 0640);
    return w->fd < 0 ? err_from_errno(errno) : 0;
}

/* A ready body's file may be durable, so it is never replaced by one that is not yet. */
static int install(struct body_writer *w)
{
    struct shared_body *b = w->body;
    struct log_store *s = b->store;
    char from[SHARED_BODY_PATH_SIZE], to[SHARED_BODY_PATH_SIZE];
    int err = 0;

    mutex_lock(&s->bodies.names_mutex);
    if (ALOAD(&b->state) == BODY_FOUND) {
        err = ERR_AGAIN; /* it could not be verified for now */
    } else if (!shared_body_is_ready(b)) {
        err = renameat(s->dirfd, temporary_path(w, from), s->dirfd, shared_body_path(b->ref, to)) == 0
                  ? 0
                  : err_from_errno(errno);
        if (err == 0) {
            shared_body_set_state(b, BODY_READY);
            close(w->fd);
            w->fd = -1;
        }
    }
    mutex_unlock(&s->bodies.names_mutex);
    return err;
}

/* The caller has extended w->crc over the chunk. */
static int write_chunk(struct body_writer *w, struct slice chunk)
{
    const struct body_ref ref = w->body->ref;
    int err;

    if (chunk.len > ref.size - w->pos || (w->pos + chunk.len == ref.size && w->crc != ref.crc))
        return ERR_CORRUPT;
    err = w->fd < 0 ? create_temporary(w) : 0;
    if (err == 0)
        err = file_pwrite_all(w->fd, chunk.data, chunk.len, w->pos);
    store_note_written(w->body->store, chunk.len, err);
    if (err != 0)
        return err;
    if (chunk.len >= WRITEBACK_STEP) /* or the next sync round would be slow (rule 6, sync rounds) */
        (void)sync_file_range(w->fd, w->pos, (off_t)chunk.len, SYNC_FILE_RANGE_WRITE);
    w->pos += (uint32_t)chunk.len;
    shared_body_note_progress(w->body);
    return w->pos == ref.size ? install(w) : 0;
}

int body_writer_add(struct body_writer *w, struct slice chunk)
{
    w->crc = crc32c(w->crc, chunk.data, chunk.len);
    return write_chunk(w, chunk);
}

void body_writer_fini(struct body_writer *w)
{
    char path[SHARED_BODY_PATH_SIZE];

    if (w->fd < 0)
        return;
    close(w->fd);
    (void)unlinkat(w->body->store->dirfd, temporary_path(w, path), 0);
    w->fd = -1;
}

int shared_body_create(struct log_store *s, struct slice bytes, struct shared_body **ret)
{
    struct body_writer w = {.fd = -1, .crc = crc32c(0, bytes.data, bytes.len)};
    int err;

    CHECK(bytes.len != 0 && bytes.len <= INT32_MAX);
    if (!log_store_engine_may_grow(s, ENGINE_QUEUES))
        return ERR_NOSPACE;
    if (engine_budget_exhausted(ENGINE_QUEUES, ENGINE_MEMORY)) /* each reference takes a hold */
        return ERR_NOMEM;
    w.body = shared_body_new(s, (uint32_t)bytes.len, w.crc);
    err = write_chunk(&w, bytes);
    body_writer_fini(&w);
    if (err == 0)
        *ret = w.body;
    else
        shared_body_release(w.body);
    return err;
}

int shared_body_put(struct shared_body *b, struct slice bytes)
{
    struct body_writer w = {.body = b, .fd = -1};
    int err = bytes.len != b->ref.size ? ERR_CORRUPT : shared_body_adopt(b) ? 0 : body_writer_add(&w, bytes);

    body_writer_fini(&w);
    return err;
}

/* ---- reading ---- */

/* Returns a descriptor or an error. */
static int open_file(const struct shared_body *b, int mode)
{
    char path[SHARED_BODY_PATH_SIZE];
    int fd;

    if (!shared_body_has_file(b))
        return ERR_CORRUPT;
    fd = openat(b->store->dirfd, shared_body_path(b->ref, path), mode | O_CLOEXEC);
    return fd >= 0 ? fd : errno == ENOENT ? ERR_CORRUPT : err_from_errno(errno);
}

/* Closes the file. If it is corrupt, the body becomes absent, unless the file was replaced meanwhile. */
static int end_read(struct shared_body *b, int fd, int err)
{
    struct log_store *s = b->store;
    char path[SHARED_BODY_PATH_SIZE];

    if (err == ERR_MORE || err == ERR_CORRUPT) {
        err = ERR_CORRUPT;
        mutex_lock(&s->bodies.names_mutex);
        if (shared_body_has_file(b) && (faccessat(s->dirfd, shared_body_path(b->ref, path), F_OK, 0) != 0 ||
                                        (fd >= 0 && !file_is_unlinked(fd)))) {
            shared_body_set_state(b, BODY_ABSENT);
            if (!shared_body_is_unclaimed(b)) /* else shared_body_note_referenced reports it */
                diag_error("a message body is missing or corrupt", "path=\"%s/%s\"", s->data_dir, path);
        }
        mutex_unlock(&s->bodies.names_mutex);
    }
    if (fd >= 0)
        close(fd);
    return err;
}

static int verify_file(int fd, struct body_ref ref)
{
    uint8_t *block = mem_alloc(MIN_OF(ref.size, (uint32_t)VERIFY_BLOCK));
    uint32_t crc = 0;
    int err = 0;

    for (uint32_t at = 0, n; at < ref.size && err == 0; at += n) {
        n = MIN_OF(ref.size - at, (uint32_t)VERIFY_BLOCK);
        err = file_pread_all(fd, block, n, at);
        crc = err == 0 ? crc32c(crc, block, n) : 0;
    }
    mem_free(block);
    return err == 0 && crc != ref.crc ? ERR_CORRUPT : err;
}

int shared_body_verify(struct shared_body *b)
{
    int fd = open_file(b, O_RDONLY), err = fd;

    if (fd >= 0) {
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED); /* clean pages are read from the disk again */
        err = verify_file(fd, b->ref);
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    }
    return end_read(b, fd, err == ERR_IO ? ERR_CORRUPT : err); /* an unreadable sector is lost, too */
}

bool shared_body_adopt(struct shared_body *b)
{
    int fd, err;

    if (ALOAD(&b->state) != BODY_FOUND)
        return shared_body_is_ready(b);
    fd = open_file(b, O_RDWR);
    err = fd < 0 ? fd : verify_file(fd, b->ref);
    if (err == 0) /* after a failed fsync, the page cache has bytes that the disk lacks */
        err = file_write_again(fd, 0, b->ref.size);
    if (end_read(b, fd, err) == 0)
        shared_body_set_state(b, BODY_READY);
    return shared_body_is_ready(b);
}

int shared_body_read(struct shared_body *b, uint32_t pos, uint32_t len, struct buf *out)
{
    uint8_t *to;
    int fd, err;

    if (pos > b->ref.size || len > b->ref.size - pos)
        return ERR_INVALID;
    to = buf_reserve(out, len);
    fd = open_file(b, O_RDONLY);
    err = fd < 0 ? fd : file_pread_all(fd, to, len, pos);
    if (err == 0 && len == b->ref.size)
        err = crc32c(0, to, len) == b->ref.crc ? 0 : ERR_CORRUPT;
    else if (err == 0 && pos == 0)
        err = verify_file(fd, b->ref);
    if (err == 0)
        buf_advance(out, len);
    return end_read(b, fd, err);
}

static int read_cached(int fd, uint8_t *to, size_t len)
{
    ssize_t got = preadv2(fd, &(struct iovec){to, len}, 1, 0, RWF_NOWAIT);

    if (got < 0 && errno == EOPNOTSUPP) /* such as tmpfs, which has no disk to wait for */
        return file_pread_all(fd, to, len, 0);
    return got == (ssize_t)len ? 0 : ERR_AGAIN;
}

static int read_whole(struct shared_body *b, bool may_wait, uint8_t **ret)
{
    const struct body_ref ref = b->ref;
    int fd, err;

    if (!may_wait && ref.size >= WORKER_READ_MAX)
        return ERR_AGAIN;
    fd = open_file(b, O_RDONLY);
    if (fd < 0)
        return end_read(b, fd, fd);
    *ret = mem_alloc(ref.size);
    err = may_wait ? file_pread_all(fd, *ret, ref.size, 0) : read_cached(fd, *ret, ref.size);
    return end_read(b, fd, err == 0 && crc32c(0, *ret, ref.size) != ref.crc ? ERR_CORRUPT : err);
}

/* Becomes a reader of the copy in memory, which is *bytes if there is none yet. False: neither exists. */
static bool join_readers(struct shared_body *b, uint8_t **bytes, struct slice *ret)
{
    bool joined;

    mutex_lock(&b->store->bodies.mutex);
    if (b->bytes == NULL) {
        b->bytes = *bytes;
        *bytes = NULL;
    }
    joined = b->bytes != NULL;
    b->readers += joined;
    *ret = slice_of(b->bytes, b->ref.size);
    mutex_unlock(&b->store->bodies.mutex);
    return joined;
}

/* Replaces the oldest of the recently loaded bodies with a loaded one, or with none. */
static void replace_recent(struct shared_bodies *all, struct shared_body *b)
{
    struct shared_body *oldest;

    mutex_lock(&all->mutex);
    if (b != NULL) {
        b->holds++;
        b->readers++;
    }
    oldest = all->recent[all->recent_next];
    all->recent[all->recent_next] = b;
    all->recent_next = (all->recent_next + 1) % RECENT_BODIES;
    mutex_unlock(&all->mutex);
    if (oldest != NULL)
        shared_body_unload(oldest);
    shared_body_release(oldest);
}

void shared_bodies_unload_recent(struct log_store *s)
{
    for (unsigned i = 0; i < RECENT_BODIES; i++)
        replace_recent(&s->bodies, NULL);
}

int shared_body_load(struct shared_body *b, bool may_wait, struct slice *ret)
{
    uint8_t *bytes = NULL;
    int err;

    if (join_readers(b, &bytes, ret))
        return 0;
    err = read_whole(b, may_wait, &bytes);
    if (err == 0)
        CHECK(join_readers(b, &bytes, ret));
    if (err == 0 && b->ref.size < WORKER_READ_MAX) /* the next queue's consumer needs it in a moment */
        replace_recent(&b->store->bodies, b);
    mem_free(bytes);
    return err;
}

void shared_body_unload(struct shared_body *b)
{
    uint8_t *unused = NULL;

    mutex_lock(&b->store->bodies.mutex);
    CHECK(b->readers > 0);
    if (--b->readers == 0) {
        unused = b->bytes;
        b->bytes = NULL;
    }
    mutex_unlock(&b->store->bodies.mutex);
    mem_free(unused);
}
