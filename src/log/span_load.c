#include "log/span_load.h"

#include <fcntl.h>
#include <sys/sendfile.h>
#include <unistd.h>

#include "log/pager.h"

/* Sending to /dev/null waits for every page and copies none. It uses ordinary readahead, whose large folios cost a
 * quarter of the single pages that POSIX_FADV_WILLNEED reads. */
void log_span_load(const struct log_span *span)
{
    off_t at = (off_t)log_span_file_pos(span), end = at + (off_t)span->len;
    struct buf unused = {0};
    int sink;

    if (span->fd < 0 || log_span_is_warm(span))
        return;
    (void)posix_fadvise(span->fd, 0, 0, POSIX_FADV_SEQUENTIAL);
    sink = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (sink >= 0) {
        while (at < end && sendfile(sink, span->fd, &at, (size_t)(end - at)) > 0)
            ;
        close(sink);
    }
    if (at < end)
        (void)log_span_copy(span, &unused);
    buf_fini(&unused);
}
