/* LD_PRELOAD for fault tests: syncs of one process take long or fail, or it dies in a chosen call on a chosen
 * file. The orders stand in the file named by DISK_SHIM, which is mapped, so that they change while the
 * process runs; disks.py writes them and reads the counts. As in clock_shim.c nothing is looked up: the
 * system calls are made directly. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#undef _FORTIFY_SOURCE /* it would define some of these functions in line */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum action { NOTHING, FAIL, DIE_BEFORE, DIE_BEHIND };
enum { STEP_MS = 10 };

struct orders {
    _Atomic uint32_t sync_ms; /* every sync waits so long, or until this is lowered */
    _Atomic uint32_t waited;  /* syncs that did */
    _Atomic uint32_t action;  /* for the next call that matches; taken back by that call */
    char pattern[256];        /* of "CALL PATH"; the calls: sync, write, read, create, rename */
    char hit[1024];           /* the call that matched */
};

static struct orders none, *orders = &none;

__attribute__((constructor)) static void shim_open(void)
{
    const char *path = getenv("DISK_SHIM");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *map;

    if (fd < 0)
        return;
    map = mmap(NULL, sizeof(*orders), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map != MAP_FAILED)
        orders = map;
    close(fd);
}

/* What is to happen to this call. Its file is `name` if that is given, else what `fd` is open for. */
static enum action begin(const char *call, int fd, const char *name)
{
    char link[32], path[PATH_MAX] = "", text[sizeof(orders->hit)];
    enum action action;

    if (orders->action == NOTHING)
        return NOTHING;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (name == NULL && readlink(link, path, sizeof(path) - 1) < 0)
        path[0] = '\0';
    snprintf(text, sizeof(text), "%s %.1000s", call, name != NULL ? name : path);
    if (fnmatch(orders->pattern, text, FNM_EXTMATCH) != 0)
        return NOTHING;
    action = atomic_exchange(&orders->action, NOTHING);
    if (action != NOTHING)
        memcpy(orders->hit, text, strlen(text) + 1);
    if (action == DIE_BEFORE)
        kill(getpid(), SIGKILL);
    return action;
}

/* A call that fails has been made all the same: the next one succeeds, as after a lost write-back. */
static long end(enum action action, long result)
{
    if (action == DIE_BEHIND)
        kill(getpid(), SIGKILL);
    if (action != FAIL)
        return result;
    errno = EIO;
    return -1;
}

static enum action begin_sync(int fd, const char *name)
{
    if (orders->sync_ms > 0)
        orders->waited++;
    for (uint32_t ms = 0; ms < orders->sync_ms; ms += STEP_MS)
        usleep(STEP_MS * 1000);
    return begin("sync", fd, name);
}

static int sync_by(long number, int fd)
{
    enum action action = begin_sync(fd, NULL);

    return (int)end(action, syscall(number, fd));
}

int fsync(int fd)
{
    return sync_by(SYS_fsync, fd);
}

int fdatasync(int fildes)
{
    return sync_by(SYS_fdatasync, fildes);
}

int syncfs(int fd)
{
    return sync_by(SYS_syncfs, fd);
}

int msync(void *addr, size_t len, int flags)
{
    enum action action = begin_sync(-1, "mapped.log");

    return (int)end(action, syscall(SYS_msync, addr, len, flags));
}

ssize_t pwrite(int fd, const void *buf, size_t n, off_t offset)
{
    enum action action = begin("write", fd, NULL);

    /* The process that dies in a write leaves half of it. */
    return end(action, syscall(SYS_pwrite64, fd, buf, action == DIE_BEHIND ? n / 2 : n, offset));
}

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    enum action action = begin("read", fd, NULL);

    return end(action, syscall(SYS_pread64, fd, buf, nbytes, offset));
}

int openat(int fd, const char *file, int oflag, ...)
{
    enum action action = oflag & O_CREAT ? begin("create", -1, file) : NOTHING;
    unsigned mode = 0;
    va_list ap;

    va_start(ap, oflag);
    if ((oflag & O_CREAT) || (oflag & O_TMPFILE) == O_TMPFILE)
        mode = va_arg(ap, unsigned);
    va_end(ap);
    return (int)end(action, syscall(SYS_openat, fd, file, oflag, mode));
}

int renameat(int oldfd, const char *old, int newfd, const char *new)
{
    enum action action = begin("rename", -1, new);

    return (int)end(action, syscall(SYS_renameat2, oldfd, old, newfd, new, 0));
}

int rename(const char *old, const char *new)
{
    return renameat(AT_FDCWD, old, AT_FDCWD, new);
}
