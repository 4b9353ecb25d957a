/* P16, cold reads: how a span is found to be uncached, and how it is loaded. */
#include <criterion/criterion.h>
#include <errno.h>
#include <sys/uio.h>

#include "base/fileio.h"
#include "log/span_load.h"
#include "rig.h"

static _Thread_local off_t uncached_from = INT64_MAX;
static _Thread_local bool sendfile_fails;
static _Thread_local size_t copied, sent;

ssize_t __real_preadv2(int fd, const struct iovec *iov, int count, off_t at, int flags);
ssize_t __wrap_preadv2(int fd, const struct iovec *iov, int count, off_t at, int flags);
ssize_t __real_sendfile(int out, int in, off_t *at, size_t len);
ssize_t __wrap_sendfile(int out, int in, off_t *at, size_t len);
int __real_file_pread_all(int fd, void *data, size_t len, uint64_t at);
int __wrap_file_pread_all(int fd, void *data, size_t len, uint64_t at);

ssize_t __wrap_preadv2(int fd, const struct iovec *iov, int count, off_t at, int flags)
{
    if (uncached_from == INT64_MAX)
        return __real_preadv2(fd, iov, count, at, flags);
    errno = EAGAIN;
    return at >= uncached_from ? -1 : __real_preadv2(fd, iov, count, at, 0);
}

/* Sends a part only, as the kernel may. */
ssize_t __wrap_sendfile(int out, int in, off_t *at, size_t len)
{
    ssize_t done;

    errno = EINVAL;
    done = sendfile_fails ? -1 : __real_sendfile(out, in, at, MIN_OF(len, (size_t)100000));
    sent += done > 0 ? (size_t)done : 0;
    return done;
}

int __wrap_file_pread_all(int fd, void *data, size_t len, uint64_t at)
{
    copied += len;
    return __real_file_pread_all(fd, data, len, at);
}

static struct rig rig;
static struct log *topic;
static struct log_span span;

/* The span is in the middle of a sealed segment. */
static void open_span(void)
{
    rig_init(&rig);
    topic = rig_log(&rig, LOG_TOPIC, "p-0001/topic/a-0", 1);
    rig_append(&rig, topic, 40, 20000);
    cr_assert_eq(log_seal(topic), 0);
    cr_assert_eq(log_read(topic, 5, 30, SIZE_MAX, false, &span), 0);
    cr_assert_gt(span.len, (size_t)25 * 20000);
    copied = 0;
}

static void close_span(void)
{
    log_span_release(&span);
    log_close(topic);
    rig_fini(&rig);
}

TestSuite(span_load, .init = open_span, .fini = close_span);

Test(span_load, an_uncached_span_is_loaded_without_a_copy)
{
    uncached_from = 0;
    log_span_load(&span);
    cr_assert_eq(sent, span.len);
    cr_assert_eq(copied, 0);
}

Test(span_load, it_is_copied_if_sendfile_fails)
{
    uncached_from = 0;
    sendfile_fails = true;
    log_span_load(&span);
    cr_assert_eq(copied, span.len);
}

Test(span_load, a_span_is_cached_only_with_its_last_byte)
{
    uncached_from = (off_t)(span.pos + span.len);
    cr_assert(log_span_is_warm(&span));
    log_span_load(&span);
    cr_assert_eq(sent + copied, 0);
    uncached_from--;
    cr_assert_not(log_span_is_warm(&span));
}
