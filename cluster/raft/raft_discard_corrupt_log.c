/* Discards a corrupt Raft log so that a leader resends it ("Repair" in raft.h).
 *
 *   1. The marker file `repair` records the vote's term + 1. The node now stays out of elections.
 *   2. The log and snapshot are moved to damaged-<that term>/.
 *   3. The next open creates an empty log, then writes that term as the vote.
 *
 * If a crash leaves the corrupt log, or a snapshot without its log, the repair restarts. Otherwise the log
 * opens with the marker in force. The marker is never deleted; it has no effect once the log has passed its
 * term. */
#include "cluster/raft/raft_log_private.h"

#include <dirent.h>
#include <stdio.h>

#define REPAIR_MAGIC "GMRREP01"
enum { REPAIR_CRC_AT = 16, REPAIR_SIZE = 20 };

int raft_repair_load(const char *dir, uint64_t *ret_term)
{
    char *path = mem_printf("%s/repair", dir);
    struct buf b = {0};
    int err = file_read(path, REPAIR_SIZE, &b);

    if (err == ERR_NOT_FOUND) {
        *ret_term = 0;
        err = 0;
    } else if (err == 0 && b.len == REPAIR_SIZE && memcmp(b.data, REPAIR_MAGIC, 8) == 0 &&
               be32_get(b.data + REPAIR_CRC_AT) == crc32c(0, b.data, REPAIR_CRC_AT)) {
        *ret_term = be64_get(b.data + 8);
    } else if (err == 0 || err == ERR_TOO_LARGE) {
        err = ERR_CORRUPT;
    }
    buf_fini(&b);
    mem_free(path);
    return err;
}

int raft_repair_mark(const char *dir, uint64_t term)
{
    char *path = mem_printf("%s/repair", dir);
    struct buf b = {0};
    int err;

    buf_put(&b, REPAIR_MAGIC, 8);
    buf_put_be64(&b, term);
    buf_put_be32(&b, crc32c(0, b.data, REPAIR_CRC_AT));
    err = file_replace(path, b.data, b.len);
    buf_fini(&b);
    mem_free(path);
    return err;
}

static int read_term(const char *dir, uint64_t *ret)
{
    struct raft_log l = {.dir = mem_strdup(dir), .vote_fd = -1};
    struct raft_recovered rec = {0};
    int err = raft_vote_load(&l, &rec, true);

    if (l.vote_fd >= 0)
        close(l.vote_fd);
    mem_free(l.dir);
    if (err == 0)
        *ret = rec.term;
    return err;
}

static int move_files(const char *dir, const char *prefix, const char *dest)
{
    DIR *d = opendir(dir);
    struct dirent *e;
    int err = 0;

    if (d == NULL)
        return err_from_errno(errno);
    while (err == 0 && (e = readdir(d)) != NULL) {
        char *to;

        if (strncmp(e->d_name, prefix, strlen(prefix)) != 0)
            continue;
        to = mem_printf("%s/%s", dest, e->d_name);
        if (renameat(dirfd(d), e->d_name, AT_FDCWD, to) < 0)
            err = err_from_errno(errno);
        mem_free(to);
    }
    closedir(d);
    return err;
}

int raft_log_give_up(const char *dir)
{
    uint64_t term = 0;
    char *dest;
    int err = read_term(dir, &term);

    if (err < 0)
        return err;
    dest = mem_printf("%s/damaged-%llu", dir, (unsigned long long)term + 1);
    err = raft_repair_mark(dir, term + 1);
    if (err == 0)
        err = file_make_dirs(dest);
    if (err == 0)
        err = move_files(dir, "log-", dest);
    if (err == 0)
        err = move_files(dir, "snapshot-", dest);
    if (err == 0)
        err = file_sync_dir(dest);
    if (err == 0)
        err = file_sync_dir(dir);
    mem_free(dest);
    return err;
}
