/* LD_PRELOAD for tests: creating the directory of a queue's or topic's log blocks while the first byte of the file
 * that SLOW_MKDIR_SHIM names is not zero. The thread's name is appended to that file as a line. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

int mkdirat(int dirfd, const char *path, mode_t mode)
{
    __typeof__(mkdirat) *real;

    if (strstr(path, "/queue/") != NULL || strstr(path, "/topic/") != NULL) {
        int fd = open(getenv("SLOW_MKDIR_SHIM"), O_RDWR | O_APPEND | O_CLOEXEC);
        char thread[16], blocks;

        if (fd < 0 || prctl(PR_GET_NAME, thread) < 0 || dprintf(fd, "%s\n", thread) < 0)
            abort();
        while (pread(fd, &blocks, 1, 0) == 1 && blocks != 0)
            usleep(1000);
        close(fd);
    }
    *(void **)&real = dlsym(RTLD_NEXT, "mkdirat");
    return real(dirfd, path, mode);
}
