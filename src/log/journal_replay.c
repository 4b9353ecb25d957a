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

static int replay_record(int dirfd, struct slice writes, struct sync_set *files, struct sync_set *revoked)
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
            sync_set_add(revoked, path + 1);
        if (sync_set_contains(revoked, path + 1))
            continue;
        sync_set_add(files, path + 1);
        err = repeat_write(dirfd, path + 1, pos, bytes);
    }
    return err;
}

/* The newest first, so that a revocation is read before the writes that it cancels. */
static int replay_backwards(int dirfd, const struct slice *records, size_t count)
{
    struct sync_set files = {0}, revoked = {0};
    int err = 0;

    while (err == 0 && count > 0)
        err = replay_record(dirfd, records[--count], &files, &revoked);
    if (err == 0)
        err = sync_set_flush(&files, dirfd);
    sync_set_fini(&files);
    sync_set_fini(&revoked);
    return err;
}

/* A record is written after the previous one is durable, so only the last one can be torn. Records after a
 * corrupt one are applied too, which limits the loss if an administrator deletes the journal. */
static int replay_records(struct log_store *s, struct slice file)
{
    struct slice *records = mem_calloc(file.len / JOURNAL_SECTOR + 1, sizeof(*records));
    size_t count = 0;
    uint64_t generation = 0;
    bool gap = false, corrupt = false;
    int err = read_generation(file, &generation) ? 0 : ERR_CORRUPT;

    for (size_t at = JOURNAL_SECTOR; at < file.len && err == 0; at += -at % JOURNAL_SECTOR) {
        struct slice rest = slice_of(file.data + at, file.len - at), writes;

        corrupt |= gap && starts_record(rest, generation);
        if (starts_record(rest, generation) && read_record(rest, &writes)) {
            records[count++] = writes;
            at += JOURNAL_RECORD_HEADER_BYTES + writes.len;
        } else {
            gap = true;
            at++;
        }
    }
    if (err == 0)
        err = replay_backwards(s->dirfd, records, count);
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
        diag_error(
            "the commit journal is corrupt, and acknowledged writes may be missing",
            "path=\"%s\" hint=\"on a cluster node, start with an empty data directory; on a standalone "
            "node, restore a backup or delete this file to accept the loss\"",
            path);
    buf_fini(&file);
    mem_free(path);
    return err;
}

int journal_replay(struct log_store *s)
{
    int err = replay_file(s, JOURNAL_FILE);

    return err != 0 ? err : replay_file(s, JOURNAL_SECOND_FILE);
}
