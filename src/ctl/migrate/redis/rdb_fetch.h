/* Files that a server sends in answer to SYNC and PSYNC: a length and the bytes, without an end. One thread.
 */
#ifndef GM_CTL_MIGRATE_REDIS_RDB_FETCH_H
#define GM_CTL_MIGRATE_REDIS_RDB_FETCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A line of the answer without its end; empty ones say that there will be one. False: the connection broke.
 */
bool fetch_line(int socket, char *line, size_t size);
/* Copies `len` bytes to where `file` stands; -1: nowhere. `what` is what the progress is called. False:
 * errno, 0 when the connection ended. */
bool fetch_bytes(int socket, int file, uint64_t len, const char *what);

#endif
