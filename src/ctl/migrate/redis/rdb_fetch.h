/* Receives the RDB file of a SYNC or PSYNC reply: a length and the bytes, with no trailing CRLF.
 * Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_RDB_FETCH_H
#define GM_CTL_MIGRATE_REDIS_RDB_FETCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Reads a line without its terminator, skipping empty keepalive lines. Returns false if the connection
 * broke. */
bool fetch_line(int socket, char *line, size_t size);
/* Copies `len` bytes to `file` at its current position, or discards them if it is -1. `what` labels the
 * progress bar. On failure errno is set, to 0 for EOF. */
bool fetch_bytes(int socket, int file, uint64_t len, const char *what);

#endif
