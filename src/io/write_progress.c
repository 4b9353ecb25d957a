#include "io/write_progress.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>

#include "base/err.h"
#include "io/internal.h"

void conn_watch_writes(struct conn *conn, struct write_progress *p)
{
    struct conn_impl *c = conn_impl(conn);

    c->progress = p;
    if (p != NULL)
        p->sent = p->attempted = c->sent;
}

uint64_t conn_output_end(const struct conn *conn)
{
    return conn_impl(conn)->sent + conn_output_pending(conn);
}

/* False if the socket is not TCP. A write to a Unix socket fails at once if its peer is gone. */
static bool query_tcp(const struct conn_impl *c, uint64_t *ret_unacknowledged, bool *ret_is_reset)
{
    struct tcp_info info;
    socklen_t len = sizeof(info);
    int queued;

    if (getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0 || ioctl(c->fd, SIOCOUTQ, &queued) != 0)
        return false;
    *ret_unacknowledged =
        (uint64_t)(c->shut && queued > 0 ? queued - 1 : queued); /* a FIN counts as a byte */
    *ret_is_reset = info.tcpi_state == TCP_CLOSE;
    return true;
}

/* The socket has accepted the bytes before `written`. True: the peer has reset the connection. */
static bool report(struct conn_impl *c, uint64_t written)
{
    struct write_progress *p = c->progress;
    uint64_t unacknowledged;
    bool is_reset = false;

    if (c->eof && query_tcp(c, &unacknowledged, &is_reset)) {
        p->sent = MAX_OF(p->sent, written - MIN_OF(written, unacknowledged));
        p->attempted = is_reset ? p->sent : written;
    } else {
        p->sent = p->attempted = written;
    }
    p->changed(p);
    return is_reset;
}

/* No event announces an acknowledgement or a reset, and the protocol may be waiting for this report. */
void write_poll_peer(struct conn_impl *c)
{
    if (c->eof && c->progress != NULL && report(c, c->sent))
        conn_abort(&c->pub, ERR_CLOSED);
}

void conn_report_last_write(struct conn *conn)
{
    struct conn_impl *c = conn_impl(conn);

    if (write_awaits_peer(c))
        (void)report(c, c->sent);
}

bool write_awaits_peer(const struct conn_impl *c)
{
    return c->progress != NULL && c->progress->attempted > c->progress->sent;
}

ssize_t write_with_progress(struct conn_impl *c, struct iovec *iov, int count, size_t len, bool more)
{
    ssize_t n;
    int errnum;

    c->progress->attempted = c->sent + len;
    c->progress->changed(c->progress);
    n = sock_write(c, iov, count, -1, 0, more);
    errnum = errno;
    if (c->progress != NULL)
        (void)report(c, c->sent + (uint64_t)MAX_OF(n, (ssize_t)0));
    errno = errnum;
    return n;
}
