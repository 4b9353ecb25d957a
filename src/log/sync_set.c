#include "log/sync_set.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"

enum { PATH_BYTES = 512, MEMINFO_BYTES_MAX = 65536 };
enum { BATCH_FSYNCS_MAX = 8 };
enum { KIB_PER_FSYNC = 64 }; /* a disk writes about this much in the time of one fsync */

struct entry {
    struct map_slot slot;
    size_t at; /* in `paths` */
};

static const char *path_at(const struct sync_set *set, size_t at)
{
    return (const char *)set->paths.data + at;
}

/* The path's key in the index, or a free one. */
static uint64_t key_of(const struct sync_set *set, const char *path)
{
    uint64_t key = crc32c(0, path, strlen(path));
    const struct entry *e;

    while ((e = map_lookup(&set->index, key)) != NULL && strcmp(path_at(set, e->at), path) != 0)
        key++;
    return key;
}

bool sync_set_contains(const struct sync_set *set, const char *path)
{
    return map_lookup(&set->index, key_of(set, path)) != NULL;
}

void sync_set_add(struct sync_set *set, const char *path)
{
    struct entry *e;

    if (sync_set_contains(set, path))
        return;
    e = map_insert(&set->index, key_of(set, path), sizeof(*e));
    e->at = set->paths.len;
    buf_put(&set->paths, path, strlen(path) + 1);
}

void sync_set_add_parents(struct sync_set *set, const char *path)
{
    char parent[PATH_BYTES], *slash;

    snprintf(parent, sizeof(parent), "%s", path);
    while ((slash = strrchr(parent, '/')) != NULL) {
        *slash = '\0';
        sync_set_add(set, parent);
    }
    sync_set_add(set, ".");
}

static int open_path_or_ancestor(int dirfd, const char *path)
{
    char copy[PATH_BYTES], *at = copy;
    int fd;

    snprintf(copy, sizeof(copy), "%s", path);
    while ((fd = openat(dirfd, at, O_RDONLY | O_CLOEXEC)) < 0 && errno == ENOENT && strcmp(at, ".") != 0)
        at = dirname(at);
    return fd;
}

/* ERR_AGAIN if the path cannot be opened. */
static int flush_path(int dirfd, const char *path, bool wait)
{
    int fd = open_path_or_ancestor(dirfd, path), err = 0;
    struct stat st;
    bool regular;

    if (fd < 0)
        return ERR_AGAIN;
    regular = fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
    if (wait && (regular ? fdatasync(fd) : fsync(fd)) < 0)
        err = err_from_errno(errno);
    else if (!wait && regular)
        (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    close(fd);
    return err;
}

static int flush_each(const struct sync_set *set, int dirfd, bool wait)
{
    int err = 0;

    for (size_t at = 0; at < set->paths.len && err == 0; at += strlen(path_at(set, at)) + 1)
        err = flush_path(dirfd, path_at(set, at), wait);
    return err;
}

static uint64_t kib_of(const char *meminfo, const char *field)
{
    const char *at = strstr(meminfo, field);

    return at == NULL ? UINT32_MAX : strtoull(at + strlen(field), NULL, 10);
}

bool sync_set_prefers_syncfs(size_t count, const char *meminfo)
{
    return kib_of(meminfo, "\nDirty:") + kib_of(meminfo, "\nWriteback:") <= (uint64_t)count * KIB_PER_FSYNC;
}

static bool is_syncfs_faster(const struct sync_set *set, size_t fsyncs_max)
{
    struct buf meminfo = {0};
    bool faster;

    if (sync_set_count(set) <= fsyncs_max)
        return false;
    (void)file_read("/proc/meminfo", MEMINFO_BYTES_MAX, &meminfo);
    buf_put_u8(&meminfo, 0);
    faster = sync_set_prefers_syncfs(sync_set_count(set), (const char *)meminfo.data);
    buf_fini(&meminfo);
    return faster;
}

static int flush(const struct sync_set *set, int dirfd, size_t fsyncs_max)
{
    int err = is_syncfs_faster(set, fsyncs_max) ? ERR_AGAIN : 0;

    /* Starting all writes first lets the file system commit their metadata together. */
    if (err == 0 && sync_set_count(set) > 1)
        err = flush_each(set, dirfd, false);
    if (err == 0)
        err = flush_each(set, dirfd, true);
    if (err == ERR_AGAIN)
        err = syncfs(dirfd) < 0 ? err_from_errno(errno) : 0;
    return err;
}

int sync_set_flush(const struct sync_set *set, int dirfd)
{
    return flush(set, dirfd, SYNC_SET_FSYNCS_MAX);
}

int sync_set_flush_batch(const struct sync_set *set, int dirfd)
{
    return flush(set, dirfd, BATCH_FSYNCS_MAX);
}

void sync_set_fini(struct sync_set *set)
{
    buf_fini(&set->paths);
    map_fini(&set->index);
    *set = (struct sync_set){0};
}
