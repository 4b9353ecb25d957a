/* What disk.c (the account, power cuts) and disk_calls.c (the calls) share. */
#ifndef GM_TESTS_SIM_OS_DISK_PRIVATE_H
#define GM_TESTS_SIM_OS_DISK_PRIVATE_H

#include <sys/types.h>

#include "base/rand.h"
#include "disk.h"

#define FILES_MAX 8192
#define CHANGES_MAX 16384
#define FILE_BYTES_MAX (128ull << 20) /* address space for the durable bytes of each */
#define NAME_BYTES 256
#define ROOT 0u /* its slot */
#define NONE UINT32_MAX
#define PAGE 4096u

/* A file or directory. Its slot is its name in files/, a hard link that outlives its other names.
 */
struct file {
    uint64_t ino;      /* the host's; 0: the slot is free */
    uint64_t size;     /* durable bytes */
    uint64_t low;      /* the shortest it was since its last sync */
    uint64_t from, to; /* what may differ from the durable bytes */
    uint64_t pages;    /* allocated */
    uint64_t changed;  /* a directory: the number behind its last change */
    uint64_t cut;      /* a file: the number of the next change of names when it was cut */
    uint32_t next;     /* with the same hash */
    uint32_t links;    /* names that it has, or had when the last change was made durable */
    bool dir;
    bool mapped;           /* stores into it are not seen: all of it may differ */
    char name[NAME_BYTES]; /* its last one, for messages */
};

struct entry {
    uint32_t parent, child;
    char name[NAME_BYTES];
};

/* A change of names that no sync covers. */
struct change {
    enum { ADDED, REMOVED, RENAMED } kind;
    uint32_t child, replaced; /* replaced: RENAMED over it, or NONE */
    struct entry at, to;
};

struct account {
    uint64_t magic;
    struct rand rand;
    struct disk_faults faults;
    uint64_t calls, die_at;
    uint64_t pages;   /* allocated by all files */
    uint64_t settled; /* number of the first change in the list */
    uint32_t boots;
    uint32_t slots, free_count, entry_count, change_count;
    uint32_t hash[2 * FILES_MAX];
    uint32_t free[FILES_MAX];
    struct file files[FILES_MAX];
    struct entry entries[FILES_MAX]; /* the durable tree */
    struct change changes[CHANGES_MAX];
};

struct disk {
    struct account *a;
    uint8_t *bytes; /* durable: FILE_BYTES_MAX a slot */
    char *dir, *root, *boot_id;
    int rootfd, filesfd, bytesfd;
    dev_t dev;
};

static inline uint8_t *durable_bytes(const struct disk *d, uint32_t slot)
{
    return d->bytes + slot * FILE_BYTES_MAX;
}

/* disk.c; all under the lock of the calls while a process uses the disk */
uint32_t file_find(const struct disk *d, uint64_t ino); /* NONE */
/* `path` (of dirfd) came to be, `name` in its directory, and the file or directory with it if it is
 * not known. */
uint32_t name_added(struct disk *d, uint32_t parent, const char *name, int dirfd, const char *path);
void name_removed(struct disk *d, uint32_t parent, const char *name, uint32_t child);
void name_moved(struct disk *d, uint32_t child, uint32_t replaced, uint32_t parent, const char *name,
                uint32_t to_parent, const char *to_name);
void file_written(struct disk *d, uint32_t slot, uint64_t from, uint64_t to);
void file_cut(struct disk *d, uint32_t slot, uint64_t was, uint64_t size);
void file_sync(struct disk *d, uint32_t slot, uint64_t from, uint64_t to);
void names_sync(struct disk *d, uint64_t upto); /* the changes below this number */
void disk_sync_all(struct disk *d);
void disk_write_back(struct disk *d); /* part of what is dirty */
uint64_t disk_dirty_bytes(const struct disk *d);

int __real_open(const char *path, int flags, ...);
int __real_openat(int dirfd, const char *path, int flags, ...);
ssize_t __real_pread(int fd, void *p, size_t n, off_t at);
ssize_t __real_pwrite(int fd, const void *p, size_t n, off_t at);
int __real_ftruncate(int fd, off_t size);
void *__real_mmap(void *at, size_t n, int prot, int flags, int fd, off_t off);
int __real_unlinkat(int dirfd, const char *path, int flags);
int __real_linkat(int fromfd, const char *from, int tofd, const char *to, int flags);
int __real_mkdir(const char *path, mode_t mode);
int __real_mkdirat(int dirfd, const char *path, mode_t mode);

#endif
