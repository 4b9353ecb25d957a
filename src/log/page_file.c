/* Page files, paging/<number> in the data directory. All memory logs share them, so that ten thousand
 * queues need no more descriptors than one. Chunks are appended at block boundaries. A released chunk
 * becomes a hole where the file system can punch one, and a file is removed with its last chunk. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/pager_private.h"

#define DIRECTORY "paging"

enum { FILE_BYTES = 256 << 20, BLOCK_BYTES = 4096 };

struct page_file {
    int fd;
    char path[32];
    uint64_t chunks;
    uint64_t end, written_back;
    int64_t allocated; /* as reported to the disk budget */
};

static int64_t whole_blocks(size_t bytes)
{
    return (int64_t)((bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES);
}

static void account(struct page_file *file, int64_t bytes)
{
    file->allocated += bytes;
    engine_usage_add(ENGINE_QUEUES, ENGINE_DISK, bytes);
}

void page_files_init(struct page_files *all, struct log_store *s)
{
    char *path = mem_printf("%s/" DIRECTORY, s->data_dir);

    *all = (struct page_files){.store = s};
    if (access(path, F_OK) == 0 && file_remove_tree(path) != 0)
        diag_warn("old page files cannot be removed", "path=\"%s\"", path);
    mem_free(path);
}

static int create_file(struct page_files *all)
{
    struct page_file file = {0};

    if (mkdirat(all->store->dirfd, DIRECTORY, 0750) != 0 && errno != EEXIST)
        return err_from_errno(errno);
    snprintf(file.path, sizeof(file.path), DIRECTORY "/%llu", (unsigned long long)all->created++);
    file.fd = openat(all->store->dirfd, file.path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    if (file.fd < 0)
        return err_from_errno(errno);
    all->current = mem_alloc(sizeof(file));
    *all->current = file;
    return 0;
}

static void remove_file(struct page_files *all, struct page_file *file)
{
    if (all->current == file)
        all->current = NULL;
    (void)unlinkat(all->store->dirfd, file->path, 0); /* else the next start removes it */
    close(file->fd);
    account(file, -file->allocated);
    mem_free(file);
}

/* Without early write-back, the next sync round would be slow (rule 6, sync rounds). */
static void start_write_back(struct page_files *all, struct page_file *file)
{
    sync_file_range(file->fd, (off_t)file->written_back, (off_t)(file->end - file->written_back),
                    SYNC_FILE_RANGE_WRITE);
    file->written_back = file->end;
    store_refresh_disk(all->store);
}

int page_files_write(struct page_files *all, struct slice bytes, struct segfile *to)
{
    int err = all->current == NULL ? create_file(all) : 0;
    struct page_file *file = all->current;

    if (file == NULL)
        return err;
    err = file_pwrite_all(file->fd, bytes.data, bytes.len, file->end);
    if (err != 0) {
        if (file->chunks == 0)
            remove_file(all, file);
        return err;
    }
    to->fd = file->fd;
    to->page_file = file;
    to->origin = file->end;
    to->map_len = bytes.len;
    file->chunks++;
    file->end += (uint64_t)whole_blocks(bytes.len);
    account(file, whole_blocks(bytes.len));
    if (file->end - file->written_back >= (uint64_t)WRITEBACK_STEP)
        start_write_back(all, file);
    if (file->end >= FILE_BYTES)
        all->current = NULL;
    return 0;
}

void page_files_release(struct page_files *all, const struct segfile *f)
{
    struct page_file *file = f->page_file;
    int64_t bytes = whole_blocks(f->map_len);

    if (--file->chunks == 0)
        remove_file(all, file);
    else if (fallocate(file->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)f->origin, bytes) == 0)
        account(file, -bytes);
}
