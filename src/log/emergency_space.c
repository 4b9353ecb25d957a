/* Reserves emergency disk space. Other programs can fill the disk past the reserve (log.disk_reserve) to the
 * last block. Then even a deletion cannot be logged, and a stopped node cannot write the files that it needs
 * to start. The node therefore keeps a preallocated file, `spare`:
 *
 *     allocated  while free space exceeds the reserve
 *     released   when free space is below half its size, or too low at startup; deletes, trims and
 *                snapshots can use the space, while writes that add data are still refused */
#include <errno.h>
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/mem.h"
#include "log/private.h"

#define SPARE_SHARE 4 /* of the reserve */
#define SPARE_MAX (UINT64_C(16) << 20)
#define START_BYTES (UINT64_C(4) << 20) /* more than startup needs */

void log_spare_give(const char *data_dir)
{
    char *path = mem_printf("%s/spare", data_dir);
    struct statvfs st;

    if (statvfs(data_dir, &st) == 0 && (uint64_t)st.f_bavail * st.f_frsize < START_BYTES && unlink(path) == 0)
        diag_warn("the disk is full; using the reserved space", "path=\"%s\"", path);
    mem_free(path);
}

static void allocate(struct log_store *s, uint64_t bytes)
{
    int fd = openat(s->dirfd, "spare", O_WRONLY | O_CREAT | O_CLOEXEC, 0640);

    if (fd < 0)
        return;
    s->spare = fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)bytes) == 0;
    close(fd);
    if (!s->spare)
        (void)unlinkat(s->dirfd, "spare", 0);
}

void spare_look(struct log_store *s)
{
    uint64_t bytes = MIN_OF(s->opt.disk_reserve_bytes / SPARE_SHARE, SPARE_MAX),
             avail = ALOADX(&s->disk_free);

    if (!s->spare && bytes > 0 && avail >= s->opt.disk_reserve_bytes + 2 * bytes) {
        allocate(s, bytes);
    } else if (s->spare && avail < bytes / 2) {
        s->spare = false;
        if (unlinkat(s->dirfd, "spare", 0) == 0)
            diag_warn("the disk is full; the reserved space is released for deletes, trims and snapshots",
                      "free_bytes=%llu spare_bytes=%llu", (unsigned long long)avail,
                      (unsigned long long)bytes);
        store_refresh_disk(s);
    }
}
