/* The identity file of a log directory (rule 9), 64 bytes:
 *
 *   offset size field
 *        0    8 "GMLOGID1"
 *        8    8 log id, be
 *       16   16 cluster id
 *       32    4 replica revision, be
 *       36   24 zeros
 *       60    4 CRC32C of what stands before, be
 *
 * Written before the first segment; the round that makes the first batch durable also covers this file and its name. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/private.h"

int identity_write_unsynced(struct log *l)
{
    struct log_store *s = l->store;
    uint8_t data[IDENTITY_SIZE] = {0};
    char path[512];
    int err, fd;

    if (mkdirat(s->dirfd, l->dir, 0750) < 0 && errno != EEXIST) {
        snprintf(path, sizeof(path), "%s/%s", s->data_dir, l->dir);
        err = file_make_dirs(path);
        if (err != 0)
            return err;
    }
    memcpy(data, "GMLOGID1", 8);
    be64_put(data + 8, l->log_id);
    memcpy(data + 16, s->opt.cluster_id, 16);
    be32_put(data + 60, crc32c(0, data, 60));
    snprintf(path, sizeof(path), "%s/identity", l->dir);
    fd = openat(s->dirfd, path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    if (fd < 0)
        return err_from_errno(errno);
    err = file_pwrite_all(fd, data, sizeof(data), 0);
    close(fd);
    if (err != 0)
        unlinkat(s->dirfd, path, 0);
    return err;
}

int identity_write(struct log *l)
{
    char path[512];
    int err = identity_write_unsynced(l);

    snprintf(path, sizeof(path), "%s/identity", l->dir);
    if (err == 0)
        sync_path_later(l->store, path);
    return err;
}

int identity_read(struct log_store *s, const char *dir, uint64_t *ret_id)
{
    uint8_t data[IDENTITY_SIZE];
    char path[512];
    int fd, err;

    snprintf(path, sizeof(path), "%s/identity", dir);
    fd = openat(s->dirfd, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        struct stat st;

        if (errno != ENOENT)
            return err_from_errno(errno);
        return fstatat(s->dirfd, dir, &st, 0) == 0 ? ERR_CORRUPT : ERR_NOT_FOUND;
    }
    err = file_pread_all(fd, data, sizeof(data), 0);
    close(fd);
    if (err == ERR_IO || err == ERR_NOFILE) /* it may be sound: nobody may drop a log for this */
        return err;
    if (err != 0 || memcmp(data, "GMLOGID1", 8) != 0 || be32_get(data + 60) != crc32c(0, data, 60))
        return ERR_CORRUPT;
    if (memcmp(data + 16, s->opt.cluster_id, 16) != 0)
        return ERR_FOREIGN;
    *ret_id = be64_get(data + 8);
    return 0;
}

int identity_check(struct log_store *s, const char *dir, uint64_t log_id)
{
    uint64_t id;
    int err = identity_read(s, dir, &id);

    return err != 0 || id == log_id ? err : ERR_MISMATCH;
}
