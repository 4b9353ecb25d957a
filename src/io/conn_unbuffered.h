/* Unbuffered reads and writes on a connection's socket, through its TLS, from inside the `input` callback.
 *
 * This serves an interactive exchange during one request, on a connection without pending output. Nothing
 * blocks: the caller polls conn_fd. Call it on the connection's worker or in a process forked from it. */
#ifndef GM_IO_CONN_UNBUFFERED_H
#define GM_IO_CONN_UNBUFFERED_H

#include "io/conn.h"

/* Both return the bytes transferred, 0 if the socket is not ready, or ERR_CLOSED. After a write returns 0,
 * the caller must retry with the same bytes or abort the connection. */
ssize_t direct_read(struct conn *conn, void *data, size_t n);
ssize_t direct_write(struct conn *conn, const void *data, size_t n);
/* Sends TLS close_notify, for a process that exits without running its event loop. */
void direct_close_notify(struct conn *conn);

#endif
