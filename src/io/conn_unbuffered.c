#include "io/conn_unbuffered.h"

#include <errno.h>

#include "base/err.h"
#include "io/internal.h"

static ssize_t result_of(ssize_t n)
{
    if (n > 0)
        return n;
    return n < 0 && (errno == EAGAIN || errno == EINTR) ? 0 : ERR_CLOSED;
}

ssize_t direct_read(struct conn *conn, void *data, size_t n)
{
    return result_of(sock_read(conn_impl(conn), data, n, 0));
}

ssize_t direct_write(struct conn *conn, const void *data, size_t n)
{
    return result_of(sock_write(conn_impl(conn), &(struct iovec){(void *)data, n}, 1, -1, 0, false));
}

void direct_close_notify(struct conn *conn)
{
    if (conn_impl(conn)->tls != NULL)
        tls_say_end(conn_impl(conn));
}
