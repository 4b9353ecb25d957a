/* Distinguishes a torn tail from corruption. A kill interrupts only the last write, so nothing follows it. If
 * valid batches follow an invalid one, the disk has corrupted it, and truncating there would lose
 * acknowledged data. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "log/private.h"

#define BLOCK (256u * 1024)

/* Reads until `b` holds `need` bytes or the file ends. */
static int fill(int fd, uint64_t at, struct buf *b, size_t need, bool *eof)
{
    while (b->len < need && !*eof) {
        ssize_t k = pread(fd, buf_reserve(b, BLOCK), BLOCK, (off_t)(at + b->len));

        if (k < 0 && errno != EINTR)
            return err_from_errno(errno);
        *eof = k == 0;
        buf_advance(b, k > 0 ? (size_t)k : 0);
    }
    return 0;
}

int log_goes_on_behind(int fd, uint64_t pos, uint64_t size, int64_t expected, bool *ret)
{
    uint64_t at = pos + 1, budget = 4 * (size - pos); /* bounds CRC work: user data can resemble headers */
    struct buf b = {0};
    size_t used = 0;
    bool eof = false;
    int err = 0;

    *ret = false;
    while (!*ret) {
        struct batch_header h;
        const uint8_t *p;

        if (b.len - used < BATCH_HEADER_SIZE) {
            buf_consume(&b, used);
            at += used;
            used = 0;
            err = fill(fd, at, &b, BATCH_HEADER_SIZE, &eof);
            if (err != 0 || b.len < BATCH_HEADER_SIZE)
                break;
        }
        p = b.data + used++;
        if (p[16] != 2 || batch_header_read(p, BATCH_HEADER_SIZE, &h) != 0 || h.base_offset <= expected ||
            (uint64_t)(h.base_offset - expected) > size - pos || h.length > size - (at + used - 1) ||
            h.length > budget)
            continue;
        err = fill(fd, at, &b, used - 1 + h.length, &eof);
        if (err != 0)
            break;
        budget -= h.length;
        *ret = b.len >= used - 1 + h.length && batch_crc_ok(b.data + used - 1, &h);
    }
    buf_fini(&b);
    return err;
}

bool log_dir_holds_batches(const struct log_store *s, const char *dir)
{
    int fd = openat(s->dirfd, dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    bool yes = false;

    for (struct dirent *e; d != NULL && !yes && (e = readdir(d)) != NULL;) {
        size_t n = strlen(e->d_name);
        struct stat st;

        yes = n > 4 && strcmp(e->d_name + n - 4, ".log") == 0 && fstatat(fd, e->d_name, &st, 0) == 0 &&
              st.st_size > 0;
    }
    if (d != NULL)
        closedir(d);
    else if (fd >= 0)
        close(fd);
    return yes;
}
