/* Recreates Raft log files that were deleted while open. The open descriptors still have the full contents,
 * so nothing is lost.
 *
 * The repair marker is written first, then the files in their original creation order. A crash in between
 * leaves a state that the next start recognizes as corrupt. */
#include <sys/stat.h>

#include "base/diag.h"
#include "cluster/raft/raft_log_private.h"

bool raft_log_is_unlinked(const struct raft_log *l)
{
    return l->failed == 0 &&
           (file_is_unlinked(l->vote_fd) || file_is_unlinked(l->snapshot.fd) || file_is_unlinked(l->fd));
}

/* Takes ownership of `path`. */
static int copy_back(struct raft_log *l, int *fd, char *path)
{
    struct buf b = {0};
    struct stat st;
    int copy = -1, err = 0;

    if (*fd >= 0 && fstat(*fd, &st) == 0 && st.st_nlink == 0) {
        err = file_pread_all(*fd, buf_reserve(&b, (size_t)st.st_size), (size_t)st.st_size, 0);
        if (err == 0)
            err = file_replace_keep(path, b.data, (size_t)st.st_size, &copy);
    }
    if (copy >= 0) {
        mutex_lock(&l->lock); /* a snapshot is read by other threads */
        close(*fd);
        *fd = copy;
        mutex_unlock(&l->lock);
        diag_warn("a Raft log file was deleted; rewriting it", "path=\"%s\"", path);
    }
    buf_fini(&b);
    mem_free(path);
    return err;
}

/* Does not create parents: a deleted data directory stays deleted. */
static int make_dir(const char *dir)
{
    char *parent = mem_printf("%s/..", dir);
    int err = mkdir(dir, 0750) == 0 || errno == EEXIST ? file_sync_dir(parent) : err_from_errno(errno);

    mem_free(parent);
    return err;
}

int raft_log_relink(struct raft_log *l)
{
    unsigned long long index = l->snapshot.index, base = l->base;
    int err = make_dir(l->dir);

    if (err == 0 && l->repair_term != 0)
        err = raft_repair_mark(l->dir, l->repair_term);
    if (err == 0)
        err = copy_back(l, &l->vote_fd, mem_printf("%s/vote", l->dir));
    if (err == 0)
        err = copy_back(l, &l->snapshot.fd, mem_printf("%s/snapshot-%llu", l->dir, index));
    if (err == 0)
        err = copy_back(l, &l->fd, mem_printf("%s/log-%llu", l->dir, base));
    return err == 0 ? 0 : raft_log_fail(l, ERR_IO, "a deleted file");
}
