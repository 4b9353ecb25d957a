/* A connection's socket, read and written from within `input`, past its buffers and through its TLS.
 *
 * For a dialogue within one message, on a connection that has no output pending. Nothing here waits:
 * the caller polls conn_fd. On the connection's worker, or in a process forked from it. */
#ifndef GM_IO_DIRECT_H
#define GM_IO_DIRECT_H

#include "io/conn.h"

/* Both return the bytes moved, 0 when the socket is not ready, or ERR_CLOSED. A write that returned 0
 * is repeated with the same bytes, or the connection is aborted. */
ssize_t direct_read(struct conn *conn, void *data, size_t n);
ssize_t direct_write(struct conn *conn, const void *data, size_t n);
/* Tells a TLS peer that nothing follows, for a process that ends without its loop. */
void direct_say_end(struct conn *conn);

#endif
