#include "tests/unit/log/page_cache_stub.h"

#include <sys/uio.h>

bool files_get_cold;

ssize_t __real_preadv2(int fd, const struct iovec *iov, int n, off_t at, int flags);
ssize_t __wrap_preadv2(int fd, const struct iovec *iov, int n, off_t at, int flags);

ssize_t __wrap_preadv2(int fd, const struct iovec *iov, int n, off_t at, int flags)
{
    return __real_preadv2(fd, iov, n, at, files_get_cold ? flags : flags & ~RWF_NOWAIT);
}
