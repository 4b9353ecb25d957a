/* LD_PRELOAD for tests: the lookup of a name in .invalid never returns, and sends no query. It first writes a 1
 * to the file that STUCK_LOOKUP_SHIM names. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **ret)
{
    __typeof__(getaddrinfo) *real;

    if (name != NULL && strstr(name, ".invalid") != NULL) {
        if (write(open(getenv("STUCK_LOOKUP_SHIM"), O_WRONLY | O_CLOEXEC), "1", 1) != 1)
            abort();
        for (;;)
            pause();
    }
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    return real(name, service, hints, ret);
}
