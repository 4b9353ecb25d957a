/* Replays the commit journal at startup (journal.h). It does so after a process crash too: an unchanged boot
 * id does not prove that the page cache survived, for example if the volume was detached. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/private.h"

enum { FILE_BYTES_MAX = 1 << 30, PATH_BYTES = 512 };

static bool read_generation(struct slice file, uint64_t *ret)
{
    for (size_t copy = 0; copy < 2 && file.len >= JOURNAL_SECTOR; copy++) {
        const uint8_t *header = file.data + copy * JOURNAL_HEADER_BYTES;

        *ret = be64_get(header + 8);
        if (memcmp(header, JOURNAL_MAGIC, 8) == 0 && crc32c(0, header, 16) == be32_get(header + 16))
            return true;
    }
    return false;
}

/* Older builds leave the field zeroed. */
static bool is_truncated(struct slice file)
{
    const uint8_t *size = file.data + JOURNAL_SIZE_POS;

    return crc32c(0, size, 8) == be32_get(size + 8) && file.len < be64_get(size);
}

static bool starts_record(struct slice rest, uint64_t generation)
{
    return rest.len >= JOURNAL_RECORD_HEADER_BYTES && be64_get(rest.data) == generation;
}

static bool read_record(struct slice rest, struct slice *ret_writes)
{
    *ret_writes = slice_of(rest.data + JOURNAL_RECORD_HEADER_BYTES, be32_get(rest.data + 8));
    return ret_writes->len <= rest.len - JOURNAL_RECORD_HEADER_BYTES &&
           crc32c(0, ret_writes->data, ret_writes->len) == be32_get(rest.data + 12);
}

static bool file_has(int fd, uint64_t pos, struct slice bytes)
{
    uint8_t *found = mem_alloc(bytes.len);
    bool equal = file_pread_all(fd, found, bytes.len, pos) == 0 && memcmp(found, bytes.data, bytes.len) == 0;

    mem_free(found);
    return equal;
}

/* A missing file was deleted after the write. If it should exist, recovery reports it. */
static int repeat_write(int dirfd, const char *path, uint64_t pos, struct slice bytes)
{
    int fd = openat(dirfd, path, O_RDWR | O_CLOEXEC), err;

    if (fd < 0)
        return errno == ENOENT ? 0 : err_from_errno(errno);
    err = file_pwrite_all(fd, bytes.data, bytes.len, pos);
    if (err == ERR_NOSPACE && file_has(fd, pos, bytes)) /* a full copy-on-write file system */
        err = 0;
    close(fd);
    return err;
}

/* One pass over records. */
struct pass {
    int dirfd;
    int (*visit)(struct pass *p, const char *path, uint64_t pos, struct slice bytes);
    struct sync_set *marked; /* borrowed; the paths that `visit` selects */
    struct sync_set revoked;
};

static int apply_write(struct pass *p, const char *path, uint64_t pos, struct slice bytes)
{
    sync_set_add(p->marked, path);
    return repeat_write(p->dirfd, path, pos, bytes);
}

/* Where a write was lost, its file has zeros or ends. Other data means that the file was replaced. */
static int mark_if_replaced(struct pass *p, const char *path, uint64_t pos, struct slice bytes)
{
    int fd = openat(p->dirfd, path, O_RDONLY | O_CLOEXEC);
    uint8_t *found;
    bool differs = false;

    if (fd < 0)
        return errno == ENOENT ? 0 : err_from_errno(errno);
    found = mem_zalloc(bytes.len);
    (void)file_pread_all(fd, found, bytes.len, pos);
    for (size_t i = 0; i < bytes.len; i++)
        differs |= found[i] != 0 && found[i] != bytes.data[i];
    if (differs)
        sync_set_add(p->marked, path);
    mem_free(found);
    close(fd);
    return 0;
}

static int visit_record(struct pass *p, struct slice writes)
{
    struct reader r = reader_of(writes);
    int err = 0;

    while (err == 0 && reader_left(&r) > 0) {
        struct slice name = reader_lslice(&r);
        uint64_t pos = reader_uvarint(&r);
        struct slice bytes = reader_lslice(&r);
        char path[PATH_BYTES] = "/";

        if (r.bad || name.len == 0 || name.len >= sizeof(path) - 1)
            return ERR_CORRUPT;
        memcpy(path + 1, name.data, name.len);
        if (path[1] == '/' || strstr(path, "/../") != NULL)
            return ERR_CORRUPT;
        if (bytes.len == 0)
            sync_set_add(&p->revoked, path + 1);
        if (!sync_set_contains(&p->revoked, path + 1))
            err = p->visit(p, path + 1, pos, bytes);
    }
    return err;
}

/* The newest first, so that a revocation is read before the writes that it cancels. */
static int visit_backwards(struct pass *p, const struct slice *records, size_t count)
{
    int err = 0;

    while (err == 0 && count > 0)
        err = visit_record(p, records[--count]);
    return err;
}

/* A lost record follows the first `before_loss` ones. It may have been a revocation, so these are first
 * compared with their files: they must not put valid batches of a deleted log into its successor. */
static int apply_records(int dirfd, const struct slice *records, size_t count, size_t before_loss)
{
    struct sync_set files = {0};
    struct pass apply = {.dirfd = dirfd, .visit = apply_write, .marked = &files};
    struct pass compare = {.dirfd = dirfd, .visit = mark_if_replaced, .marked = &apply.revoked};
    int err = visit_backwards(&apply, records + before_loss, count - before_loss);

    if (err == 0)
        err = visit_backwards(&compare, records, before_loss);
    if (err == 0)
        err = visit_backwards(&apply, records, before_loss);
    if (err == 0)
        err = sync_set_flush(&files, dirfd);
    sync_set_fini(&files);
    sync_set_fini(&apply.revoked);
    sync_set_fini(&compare.revoked);
    return err;
}

/* A record is written after the previous one is durable, so only the last one can be torn. The records on
 * both sides of a corrupt one are applied, because this may be the only copy of a log. */
static int replay_records(struct log_store *s, struct slice file)
{
    struct slice *records = mem_calloc(file.len / JOURNAL_SECTOR + 1, sizeof(*records));
    size_t count = 0, before_loss = 0;
    uint64_t generation = 0;
    bool gap = false, corrupt = false;
    int err = read_generation(file, &generation) ? 0 : ERR_CORRUPT;

    for (size_t at = JOURNAL_SECTOR; at < file.len && err == 0; at += -at % JOURNAL_SECTOR) {
        struct slice rest = slice_of(file.data + at, file.len - at), writes;

        if (gap && starts_record(rest, generation)) {
            corrupt = true;
            gap = false;
            before_loss = count;
        }
        if (starts_record(rest, generation) && read_record(rest, &writes)) {
            records[count++] = writes;
            at += JOURNAL_RECORD_HEADER_BYTES + writes.len;
        } else {
            gap = true;
            at++;
        }
    }
    if (err == 0 && is_truncated(file)) {
        corrupt = true;
        before_loss = count;
    }
    if (err == 0)
        err = apply_records(s->dirfd, records, count, before_loss);
    mem_free(records);
    return err == 0 && corrupt ? ERR_CORRUPT : err;
}

/* After a kill, the last record may be only in the page cache. If power failed during its replay, the sync
 * marks could reach the disk without the data, and no record would be left to repair that. */
static int flush_journal(struct log_store *s, const char *name)
{
    struct sync_set file = {0};
    int err;

    sync_set_add(&file, name);
    err = sync_set_flush(&file, s->dirfd);
    sync_set_fini(&file);
    return err;
}

static int report_corruption(struct log_store *s, const char *path)
{
    diag_error("the commit journal is corrupt, and acknowledged writes may be missing",
               "path=\"%s\" hint=\"%s\"", path,
               s->opt.is_replicated
                   ? "this node fetches what other replicas have; check its disk, and topics with one replica"
                   : "restore a backup, or delete this file to accept the loss");
    return s->opt.is_replicated ? store_mark_incomplete(s) : ERR_CORRUPT;
}

static int replay_file(struct log_store *s, const char *name)
{
    char *path = mem_printf("%s/%s", s->data_dir, name);
    struct buf file = {0};
    int err = file_read(path, FILE_BYTES_MAX, &file);

    if (err == 0)
        err = flush_journal(s, name);
    if (err == 0)
        err = replay_records(s, buf_slice(&file));
    else if (err == ERR_NOT_FOUND)
        err = 0;
    if (err == ERR_CORRUPT)
        err = report_corruption(s, path);
    buf_fini(&file);
    mem_free(path);
    return err;
}

int journal_replay(struct log_store *s)
{
    int err = replay_file(s, JOURNAL_FILE);

    return err != 0 ? err : replay_file(s, JOURNAL_SECOND_FILE);
}
