#include "base/fileio.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

int file_pread_all(int fd, void *data, size_t n, uint64_t pos)
{
    uint8_t *p = data;

    while (n > 0) {
        ssize_t k = pread(fd, p, n, (off_t)pos);

        if (k < 0 && errno == EINTR)
            continue;
        if (k < 0)
            return err_from_errno(errno);
        if (k == 0)
            return ERR_MORE;
        p += k;
        pos += (uint64_t)k;
        n -= (size_t)k;
    }
    return 0;
}

int file_pwrite_all(int fd, const void *data, size_t n, uint64_t pos)
{
    const uint8_t *p = data;

    while (n > 0) {
        ssize_t k = pwrite(fd, p, n, (off_t)pos);

        if (k < 0 && errno == EINTR)
            continue;
        if (k < 0)
            return err_from_errno(errno);
        p += k;
        pos += (uint64_t)k;
        n -= (size_t)k;
    }
    return 0;
}

int file_write_again(int fd, uint64_t from, uint64_t to)
{
    enum { BLOCK = 1 << 20 };
    uint8_t *block = mem_alloc((size_t)MIN_OF(to - MIN_OF(from, to), (uint64_t)BLOCK) + 1);
    int err = 0;

    for (size_t n; from < to && err == 0; from += n) {
        n = (size_t)MIN_OF(to - from, (uint64_t)BLOCK);
        err = file_pread_all(fd, block, n, from);
        if (err == 0)
            err = file_pwrite_all(fd, block, n, from);
    }
    mem_free(block);
    return err == ERR_NOSPACE ? 0 : err;
}

bool file_is_unlinked(int fd)
{
    struct stat st;

    return fd >= 0 && fstat(fd, &st) == 0 && st.st_nlink == 0;
}

int file_read(const char *path, size_t max, struct buf *out)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    size_t got = 0;
    int err = 0;

    if (fd < 0)
        return err_from_errno(errno);
    for (;;) {
        ssize_t k = read(fd, buf_reserve(out, 4096), 4096);

        if (k < 0 && errno == EINTR)
            continue;
        if (k < 0)
            err = err_from_errno(errno);
        if (k <= 0)
            break;
        buf_advance(out, (size_t)k);
        got += (size_t)k;
        if (got > max) {
            err = ERR_TOO_LARGE;
            break;
        }
    }
    close(fd);
    return err;
}

int file_sync_dir(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int err = 0;

    if (fd < 0)
        return err_from_errno(errno);
    if (fsync(fd) < 0)
        err = err_from_errno(errno);
    close(fd);
    return err;
}

/* The directory that holds `path`, open. */
static int open_parent(const char *path)
{
    char *dir = mem_strdup(path), *slash = strrchr(dir, '/');
    int fd;

    if (slash != NULL)
        slash[slash == dir] = '\0';
    fd = open(slash == NULL ? "." : dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    mem_free(dir);
    return fd;
}

int file_replace_with(const char *path, int (*fill)(int fd, void *arg), void *arg, int *ret_fd)
{
    char *tmp = mem_printf("%s.tmp", path);
    int dir = open_parent(path), fd = dir < 0 ? -1 : open(tmp, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    int err = fd < 0 ? err_from_errno(errno) : 0;

    if (err == 0)
        err = fill(fd, arg);
    if (err == 0 && fdatasync(fd) < 0)
        err = err_from_errno(errno);
    if (err == 0 && rename(tmp, path) < 0)
        err = err_from_errno(errno);
    if (err != 0 && fd >= 0)
        unlink(tmp);
    /* From here on the new file is there, and nobody knows which of the two a crash leaves: no error that says "as before". */
    if (err == 0 && fsync(dir) < 0)
        err = ERR_IO;
    if (err == 0 && ret_fd != NULL)
        *ret_fd = fd;
    else if (fd >= 0)
        close(fd);
    if (dir >= 0)
        close(dir);
    mem_free(tmp);
    return err;
}

int file_open_unnamed(const char *dir)
{
    int fd = open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    char *path;

    if (fd >= 0 || (errno != EOPNOTSUPP && errno != EISDIR))
        return fd >= 0 ? fd : err_from_errno(errno);
    path = mem_printf("%s/unnamed-XXXXXX", dir); /* a file system that cannot */
    fd = mkostemp(path, O_CLOEXEC);
    if (fd < 0)
        fd = err_from_errno(errno);
    else
        unlink(path);
    mem_free(path);
    return fd;
}

int file_remove(const char *path)
{
    int dir, err = 0;

    if (unlink(path) < 0)
        return errno == ENOENT ? 0 : err_from_errno(errno);
    dir = open_parent(path);
    if (dir < 0 || fsync(dir) < 0)
        err = err_from_errno(errno);
    if (dir >= 0)
        close(dir);
    return err;
}

static int fill_from_slice(int fd, void *arg)
{
    const struct slice *content = arg;

    return file_pwrite_all(fd, content->data, content->len, 0);
}

int file_replace_keep(const char *path, const void *data, size_t n, int *ret_fd)
{
    struct slice content = slice_of(data, n);

    return file_replace_with(path, fill_from_slice, &content, ret_fd);
}

int file_replace(const char *path, const void *data, size_t n)
{
    return file_replace_keep(path, data, n, NULL);
}

int file_replace_unsynced(const char *path, const void *data, size_t n)
{
    char *tmp = mem_printf("%s.tmp", path);
    int fd = open(tmp, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    int err = fd < 0 ? err_from_errno(errno) : file_pwrite_all(fd, data, n, 0);

    if (fd >= 0 && close(fd) < 0 && err == 0)
        err = err_from_errno(errno);
    if (err == 0 && rename(tmp, path) < 0)
        err = err_from_errno(errno);
    if (err != 0 && fd >= 0)
        unlink(tmp);
    mem_free(tmp);
    return err;
}

int file_make_dirs(const char *path)
{
    char *p = mem_strdup(path);
    int err = 0;

    for (char *s = p + 1; err == 0; s++) {
        char c = *s;

        if (c != '/' && c != '\0')
            continue;
        *s = '\0';
        if (mkdir(p, 0750) < 0 && errno != EEXIST)
            err = err_from_errno(errno);
        *s = c;
        if (c == '\0')
            break;
    }
    mem_free(p);
    return err;
}

int file_make_dirs_durable(const char *path)
{
    char *copy = mem_strdup(path), *dir = copy;
    int err = file_make_dirs(path);

    while (err == 0 && strcmp(dir, ".") != 0 && dir[strspn(dir, "/")] != '\0') {
        dir = dirname(dir);
        if (access(dir, R_OK | W_OK) == 0 && file_sync_dir(dir) == ERR_IO && errno == EIO)
            err = ERR_IO; /* other errors come from file systems that cannot fsync a directory */
    }
    mem_free(copy);
    return err;
}

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    (void)st;
    (void)flag;
    (void)ftw;
    return remove(path) < 0 && errno != ENOENT ? -1 : 0;
}

int file_remove_tree(const char *path)
{
    if (nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS) < 0 && errno != ENOENT)
        return err_from_errno(errno);
    return 0;
}
