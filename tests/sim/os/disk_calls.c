/* The calls that the linker takes: each does what it is asked for, and tells the account. Here,
 * too, calls fail, find the disk full, or are the last that the process makes. */
#include "disk_private.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"

#define MILLION 1000000u

ssize_t __real_preadv2(int fd, const struct iovec *iov, int n, off_t at, int flags);
ssize_t __real_read(int fd, void *p, size_t n);
int __real_fallocate(int fd, int mode, off_t at, off_t n);
int __real_msync(void *at, size_t n, int flags);
int __real_fsync(int fd);
int __real_fdatasync(int fd);
int __real_syncfs(int fd);
int __real_sync_file_range(int fd, off64_t at, off64_t n, unsigned flags);
int __real_renameat(int fromfd, const char *from, int tofd, const char *to);
int __real_statvfs(const char *path, struct statvfs *ret);
int __real_fstatvfs(int fd, struct statvfs *ret);

static struct disk *disk; /* that this process uses */
static void (*pause_fn)(void *arg, enum disk_call call, size_t bytes);
static void *pause_arg;
static bool trace;

/* Not a mutex of pthreads: a scheduler may have taken those. */
static int locked;

static void lock(void)
{
    while (__atomic_exchange_n(&locked, 1, __ATOMIC_ACQUIRE) != 0)
        syscall(SYS_sched_yield);
}

static void unlock(void)
{
    __atomic_store_n(&locked, 0, __ATOMIC_RELEASE);
}

/* Shared mappings of this process, for msync; a later one hides what it lies over. */
#define MAPS_MAX 4096
static struct map {
    uintptr_t at, end;
    uint32_t slot;
    uint64_t offset;
} maps[MAPS_MAX];
static uint32_t map_count;

void disk_use(struct disk *d)
{
    disk = d;
    map_count = 0;
    for (uint32_t i = 0; d != NULL && i < d->a->slots; i++) {
        struct file *f = &d->a->files[i];

        if (f->ino != 0 && f->mapped) { /* the mapping ended with its process */
            f->mapped = false;
            file_written(d, i, 0, UINT64_MAX);
        }
    }
}

void disk_set_pause(void (*fn)(void *arg, enum disk_call call, size_t bytes), void *arg)
{
    pause_fn = fn;
    pause_arg = arg;
}

void disk_set_trace(bool on)
{
    trace = on;
}

/* ---- around each call --------------------------------------------------------------------------
 */

static void pause_here(enum disk_call call, size_t bytes)
{
    if (disk != NULL && pause_fn != NULL)
        pause_fn(pause_arg, call, bytes);
}

_Noreturn static void die(const char *when)
{
    if (trace)
        fprintf(stderr, "disk: the process ends %s this call\n", when);
    _exit(DISK_DIED); /* with the lock: nobody changes anything behind it */
}

/* The account knows a file by its inode. */
static uint32_t slot_of(int fd, struct stat *st)
{
    if (disk == NULL || fstat(fd, st) < 0 || st->st_dev != disk->dev)
        return NONE;
    return file_find(disk, st->st_ino);
}

static const char *name_of(uint32_t slot)
{
    return slot == ROOT ? "/" : disk->a->files[slot].name;
}

static void say(const char *call, const char *name, uint64_t at, uint64_t n)
{
    if (trace)
        fprintf(stderr, "disk: %llu %s %s %llu+%llu\n", (unsigned long long)disk->a->calls, call, name,
                (unsigned long long)at, (unsigned long long)n);
}

/* A call that changes or syncs begins, under the lock. Returns whether the process ends behind it.
 */
static bool begin(void)
{
    struct account *a = disk->a;

    lock();
    if (a->faults.writeback != 0 && rand_below(&a->rand, MILLION) < a->faults.writeback)
        disk_write_back(disk);
    if (++a->calls != a->die_at)
        return false;
    if (rand_below(&a->rand, 2) == 0)
        die("before");
    return true;
}

static int end(bool last, int rc)
{
    int err = errno;

    if (last)
        die("behind");
    unlock();
    errno = err;
    return rc;
}

/* 0, or the errno that this call fails with. */
static int fault(uint32_t enospc, uint32_t eio)
{
    struct rand *r = &disk->a->rand;
    int err = 0;

    if (enospc != 0 && rand_below(r, MILLION) < enospc)
        err = ENOSPC;
    else if (eio != 0 && rand_below(r, MILLION) < eio)
        err = EIO;
    if (err != 0 && trace)
        fprintf(stderr, "disk: the next call fails: %s\n", strerror(err));
    return err;
}

static bool fails(uint32_t enospc, uint32_t eio)
{
    int err = fault(enospc, eio);

    if (err != 0)
        errno = err;
    return err != 0;
}

static bool fails_name(void)
{
    return fails(disk->a->faults.name_enospc, disk->a->faults.name_eio);
}

/* ---- room --------------------------------------------------------------------------------------
 */

static uint64_t pages_left(void)
{
    const struct account *a = disk->a;
    uint64_t all = a->faults.capacity / PAGE;

    return a->faults.capacity == 0 ? UINT64_MAX : all > a->pages ? all - a->pages : 0;
}

static void set_pages(uint32_t slot, uint64_t pages)
{
    struct file *f = &disk->a->files[slot];

    disk->a->pages += pages - f->pages;
    f->pages = pages;
}

/* How far a file may reach that shall reach to `end`; it has its blocks then. */
static uint64_t take_room(uint32_t slot, uint64_t to)
{
    const struct file *f = &disk->a->files[slot];
    uint64_t pages = (to + PAGE - 1) / PAGE, left = pages_left();

    if (pages <= f->pages)
        return to;
    if (pages - f->pages <= left) {
        set_pages(slot, pages);
        return to;
    }
    set_pages(slot, f->pages + left);
    return f->pages * PAGE;
}

/* ---- names -------------------------------------------------------------------------------------
 */

struct place {
    uint32_t parent; /* NONE: not on this disk */
    char name[NAME_BYTES];
};

static struct place place_of(int dirfd, const char *path)
{
    struct place p = {.parent = NONE};
    char dir[4096] = ".";
    const char *slash = strrchr(path, '/');
    struct stat st;

    if (disk == NULL || strlen(path) >= sizeof(dir) ||
        strlen(slash == NULL ? path : slash + 1) >= sizeof(p.name))
        return p;
    if (slash != NULL)
        snprintf(dir, sizeof(dir), "%.*s", slash == path ? 1 : (int)(slash - path), path);
    strcpy(p.name, slash == NULL ? path : slash + 1);
    if (fstatat(dirfd, dir, &st, 0) == 0 && st.st_dev == disk->dev)
        p.parent = file_find(disk, st.st_ino);
    return p;
}

static uint32_t slot_at(int dirfd, const char *path)
{
    struct stat st;

    return fstatat(dirfd, path, &st, AT_SYMLINK_NOFOLLOW) == 0 ? file_find(disk, st.st_ino) : NONE;
}

static int create(int dirfd, const char *path, int flags, mode_t mode, const struct place *at)
{
    bool last = begin();
    int fd = -1;

    say("create", at->name, 0, 0);
    if (!fails_name())
        fd = __real_openat(dirfd, path, flags, mode);
    if (fd >= 0 && slot_at(dirfd, path) == NONE)
        name_added(disk, at->parent, at->name, dirfd, path);
    return end(last, fd);
}

static int cut(int fd, off_t size)
{
    struct stat st;
    uint32_t slot = slot_of(fd, &st);
    bool last;
    int rc = -1;

    if (slot == NONE)
        return __real_ftruncate(fd, size);
    pause_here(DISK_WRITE, 0);
    last = begin();
    say("ftruncate", name_of(slot), (uint64_t)size, 0);
    if (!fails(0, disk->a->faults.write_eio))
        rc = __real_ftruncate(fd, size);
    if (rc == 0) {
        file_cut(disk, slot, (uint64_t)st.st_size, (uint64_t)size);
        set_pages(slot, ((uint64_t)size + PAGE - 1) / PAGE);
    }
    return end(last, rc);
}

static __thread void (*open_pause)(void);

void disk_set_open_pause(void (*fn)(void))
{
    open_pause = fn;
}

static int open_slowly(int dirfd, const char *path, int flags)
{
    int fd, why;

    open_pause();
    fd = __real_openat(dirfd, path, flags, 0);
    why = errno;
    open_pause();
    errno = why;
    return fd;
}

static int open_at(int dirfd, const char *path, int flags, mode_t mode)
{
    struct place at;
    struct stat st;
    int fd;

    if (disk != NULL && strcmp(path, "/proc/sys/kernel/random/boot_id") == 0)
        return __real_open(disk->boot_id, flags);
    if (disk == NULL || (flags & (O_CREAT | O_TRUNC)) == 0)
        return open_pause != NULL ? open_slowly(dirfd, path, flags) : __real_openat(dirfd, path, flags, mode);
    pause_here(DISK_NAMES, 0);
    fd = __real_openat(dirfd, path, flags & ~(O_CREAT | O_EXCL | O_TRUNC), mode);
    if (fd >= 0 && (flags & O_EXCL)) {
        close(fd);
        errno = EEXIST;
        return -1;
    }
    if (fd >= 0 && (flags & O_TRUNC) && fstat(fd, &st) == 0 && st.st_size > 0 && cut(fd, 0) < 0) {
        close(fd);
        return -1;
    }
    if (fd >= 0 || errno != ENOENT || !(flags & O_CREAT))
        return fd;
    at = place_of(dirfd, path);
    if (at.parent == NONE)
        return __real_openat(dirfd, path, flags, mode);
    return create(dirfd, path, flags, mode, &at);
}

int __wrap_open(const char *path, int flags, ...)
{
    mode_t mode = 0;
    va_list ap;

    if (flags & O_CREAT) {
        va_start(ap, flags);
        mode = va_arg(ap, mode_t);
        va_end(ap);
    }
    return open_at(AT_FDCWD, path, flags, mode);
}

int __wrap_openat(int dirfd, const char *path, int flags, ...)
{
    mode_t mode = 0;
    va_list ap;

    if (flags & O_CREAT) {
        va_start(ap, flags);
        mode = va_arg(ap, mode_t);
        va_end(ap);
    }
    return open_at(dirfd, path, flags, mode);
}

int __wrap_mkdirat(int dirfd, const char *path, mode_t mode)
{
    struct place at;
    bool last;
    int rc = -1;

    pause_here(DISK_NAMES, 0); /* first: others may move the directory */
    at = place_of(dirfd, path);
    if (at.parent == NONE)
        return __real_mkdirat(dirfd, path, mode);
    last = begin();
    say("mkdir", at.name, 0, 0);
    if (!fails_name())
        rc = __real_mkdirat(dirfd, path, mode);
    if (rc == 0)
        name_added(disk, at.parent, at.name, dirfd, path);
    return end(last, rc);
}

int __wrap_mkdir(const char *path, mode_t mode)
{
    return __wrap_mkdirat(AT_FDCWD, path, mode);
}

int __wrap_linkat(int fromfd, const char *from, int tofd, const char *to, int flags)
{
    struct place there;
    bool last;
    int rc = -1;

    pause_here(DISK_NAMES, 0);
    there = place_of(tofd, to);
    if (there.parent == NONE)
        return __real_linkat(fromfd, from, tofd, to, flags);
    last = begin();
    say("link", there.name, 0, 0);
    if (!fails_name())
        rc = __real_linkat(fromfd, from, tofd, to, flags);
    if (rc == 0)
        name_added(disk, there.parent, there.name, tofd, to);
    return end(last, rc);
}

int __wrap_link(const char *from, const char *to)
{
    return __wrap_linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
}

int __wrap_unlinkat(int dirfd, const char *path, int flags)
{
    struct place at;
    uint32_t slot;
    bool last;
    int rc = -1;

    pause_here(DISK_NAMES, 0);
    at = place_of(dirfd, path);
    if (at.parent == NONE)
        return __real_unlinkat(dirfd, path, flags);
    last = begin();
    slot = slot_at(dirfd, path);
    say("unlink", at.name, 0, 0);
    if (slot == NONE)
        errno = ENOENT;
    else if (!fails_name())
        rc = __real_unlinkat(dirfd, path, flags);
    if (rc == 0) {
        name_removed(disk, at.parent, at.name, slot);
        if (disk->a->files[slot].links == 1)
            set_pages(slot, 0);
    }
    return end(last, rc);
}

int __wrap_unlink(const char *path)
{
    return __wrap_unlinkat(AT_FDCWD, path, 0);
}

int __wrap_rmdir(const char *path)
{
    return __wrap_unlinkat(AT_FDCWD, path, AT_REMOVEDIR);
}

int __wrap_remove(const char *path)
{
    struct stat st;

    if (lstat(path, &st) < 0)
        return -1;
    return __wrap_unlinkat(AT_FDCWD, path, S_ISDIR(st.st_mode) ? AT_REMOVEDIR : 0);
}

int __wrap_renameat(int fromfd, const char *from, int tofd, const char *to)
{
    struct place at, there;
    uint32_t slot, replaced;
    bool last;
    int rc = -1;

    pause_here(DISK_NAMES, 0);
    at = place_of(fromfd, from);
    there = place_of(tofd, to);
    if (at.parent == NONE || there.parent == NONE)
        return __real_renameat(fromfd, from, tofd, to);
    last = begin();
    slot = slot_at(fromfd, from);
    replaced = slot_at(tofd, to);
    say("rename", at.name, 0, 0);
    say("    to", there.name, 0, 0);
    if (slot == NONE)
        errno = ENOENT;
    else if (!fails_name())
        rc = __real_renameat(fromfd, from, tofd, to);
    if (rc == 0) {
        name_moved(disk, slot, replaced, at.parent, at.name, there.parent, there.name);
        if (replaced != NONE)
            set_pages(replaced, 0);
    }
    return end(last, rc);
}

int __wrap_rename(const char *from, const char *to)
{
    return __wrap_renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* ---- contents ----------------------------------------------------------------------------------
 */

ssize_t __wrap_pwrite(int fd, const void *p, size_t n, off_t pos)
{
    struct stat st;
    uint32_t slot = slot_of(fd, &st);
    uint64_t at = (uint64_t)pos, reach;
    ssize_t rc = -1;
    bool last;

    if (slot == NONE || n == 0)
        return __real_pwrite(fd, p, n, pos);
    pause_here(DISK_WRITE, n);
    last = begin();
    say("pwrite", name_of(slot), at, n);
    reach = take_room(slot, at + n);
    if (last && rand_below(&disk->a->rand, 2) == 0) { /* a kill ends a write between two pages */
        uint64_t killed = (at + rand_below(&disk->a->rand, n + 1)) & ~(uint64_t)(PAGE - 1);

        reach = MIN_OF(reach, killed);
    }
    if (fails(disk->a->faults.write_enospc, disk->a->faults.write_eio))
        ;
    else if (reach <= at)
        errno = ENOSPC;
    else
        rc = __real_pwrite(fd, p, reach - at, pos);
    if (rc > 0) {
        file_written(disk, slot, at, at + (uint64_t)rc);
        if (at > (uint64_t)st.st_size)
            file_written(disk, slot, (uint64_t)st.st_size, at);
    }
    end(last, 0);
    return rc;
}

int __wrap_ftruncate(int fd, off_t size)
{
    return cut(fd, size);
}

int __wrap_fallocate(int fd, int mode, off_t at, off_t n)
{
    struct stat st;
    uint32_t slot = slot_of(fd, &st);
    uint64_t to = (uint64_t)at + (uint64_t)n;
    bool last;
    int rc = -1;

    if (slot == NONE)
        return __real_fallocate(fd, mode, at, n);
    if (mode & FALLOC_FL_PUNCH_HOLE) {
        errno = EOPNOTSUPP;
        return -1;
    }
    CHECK((mode & ~FALLOC_FL_KEEP_SIZE) == 0); /* blocks, which the host needs none of, and the size */
    pause_here(DISK_WRITE, 0);
    last = begin();
    say("fallocate", name_of(slot), (uint64_t)at, (uint64_t)n);
    if (fails(disk->a->faults.write_enospc, disk->a->faults.write_eio))
        ;
    else if (take_room(slot, to) < to)
        errno = ENOSPC;
    else
        rc = 0;
    rc = end(last, rc);
    return rc == 0 && mode == 0 && to > (uint64_t)st.st_size ? cut(fd, (off_t)to) : rc;
}

void *__wrap_mmap(void *at, size_t n, int prot, int flags, int fd, off_t off)
{
    void *p = __real_mmap(at, n, prot, flags, fd, off);
    struct stat st;
    uint32_t slot;

    if (p == MAP_FAILED || disk == NULL || fd < 0 || !(flags & MAP_SHARED) || !(prot & PROT_WRITE))
        return p;
    slot = slot_of(fd, &st);
    if (slot == NONE)
        return p;
    lock();
    CHECK(map_count < MAPS_MAX);
    maps[map_count++] = (struct map){(uintptr_t)p, (uintptr_t)p + n, slot, (uint64_t)off};
    disk->a->files[slot].mapped = true;
    unlock();
    return p;
}

ssize_t __wrap_pread(int fd, void *p, size_t n, off_t at)
{
    struct stat st;

    if (disk != NULL && disk->a->faults.read_eio != 0 && slot_of(fd, &st) != NONE) {
        bool bad;

        lock();
        bad = fails(0, disk->a->faults.read_eio);
        unlock();
        if (bad)
            return -1;
    }
    return __real_pread(fd, p, n, at);
}

/* ---- syncs -------------------------------------------------------------------------------------
 */

static int sync_fd(int fd, int (*real)(int fd), const char *call)
{
    struct stat st;
    uint32_t slot = slot_of(fd, &st);
    const struct file *f;
    bool last;
    int rc = -1;

    if (slot == NONE)
        return real(fd);
    f = &disk->a->files[slot];
    pause_here(DISK_SYNC, f->from < f->to ? MIN_OF(f->to, (uint64_t)st.st_size) - f->from : 0);
    last = begin();
    say(call, name_of(slot), 0, (uint64_t)st.st_size);
    if (!fails(0, disk->a->faults.sync_eio)) {
        if (f->dir)
            names_sync(disk, f->changed);
        else
            file_sync(disk, slot, 0, UINT64_MAX);
        rc = 0;
    }
    return end(last, rc);
}

int __wrap_fsync(int fd)
{
    return sync_fd(fd, __real_fsync, "fsync");
}

int __wrap_fdatasync(int fd)
{
    return sync_fd(fd, __real_fdatasync, "fdatasync");
}

int __wrap_syncfs(int fd)
{
    struct stat st;
    bool last;
    int rc = -1;

    if (slot_of(fd, &st) == NONE)
        return __real_syncfs(fd);
    pause_here(DISK_SYNC, disk_dirty_bytes(disk));
    last = begin();
    say("syncfs", "", 0, 0);
    if (!fails(0, disk->a->faults.sync_eio)) {
        disk_sync_all(disk);
        rc = 0;
    }
    return end(last, rc);
}

int __wrap_msync(void *at, size_t n, int flags)
{
    uintptr_t from = (uintptr_t)at;
    const struct map *m = NULL;
    bool last;
    int rc = -1;

    if (disk == NULL)
        return __real_msync(at, n, flags);
    pause_here(DISK_SYNC, n);
    last = begin();
    for (uint32_t i = map_count; i-- > 0 && m == NULL;) {
        if (maps[i].at <= from && from < maps[i].end)
            m = &maps[i];
    }
    if (m == NULL)
        return end(last, __real_msync(at, n, flags));
    say("msync", name_of(m->slot), m->offset + (from - m->at), n);
    if (!fails(0, disk->a->faults.sync_eio)) {
        uint64_t pos = m->offset + (from - m->at);

        if (flags & MS_SYNC)
            file_sync(disk, m->slot, pos, (pos + n + PAGE - 1) & ~(uint64_t)(PAGE - 1));
        rc = 0;
    }
    return end(last, rc);
}

/* Begins write-back and promises nothing. */
int __wrap_sync_file_range(int fd, off64_t at, off64_t n, unsigned flags)
{
    struct stat st;
    uint32_t slot = slot_of(fd, &st);
    uint64_t from = (uint64_t)at & ~(uint64_t)(PAGE - 1), pages = (uint64_t)n / PAGE;
    bool last;

    if (slot == NONE)
        return __real_sync_file_range(fd, at, n, flags);
    last = begin();
    say("sync_file_range", name_of(slot), (uint64_t)at, (uint64_t)n);
    if (pages > 0)
        file_sync(disk, slot, from, from + PAGE * rand_below(&disk->a->rand, pages + 1));
    return end(last, 0);
}

/* ---- how full it is ----------------------------------------------------------------------------
 */

static int fill_in(int rc, struct statvfs *ret)
{
    if (rc == 0 && disk != NULL && disk->a->faults.capacity != 0) {
        ret->f_frsize = ret->f_bsize = PAGE;
        ret->f_blocks = disk->a->faults.capacity / PAGE;
        ret->f_bfree = ret->f_bavail = pages_left();
    }
    return rc;
}

int __wrap_statvfs(const char *path, struct statvfs *ret)
{
    return fill_in(__real_statvfs(path, ret), ret);
}

int __wrap_fstatvfs(int fd, struct statvfs *ret)
{
    return fill_in(__real_fstatvfs(fd, ret), ret);
}
