/* Temporary files for copies of keys. A file is in memory, and counts against the memory limit, if it fits
 * easily. Otherwise it is an unnamed file on disk. Cache mode promises that keys cannot be read from the
 * disk, so that file is encrypted with a random key that exists only in memory, until the file is closed.
 *
 * The functions also accept ordinary files, for code that handles both. Any thread. */
#ifndef GM_BASE_SCRATCH_FILE_H
#define GM_BASE_SCRATCH_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* `bytes` is the expected size. Without `disk_has_room`, the file is in memory whatever its size.
 * Use only the functions below on the descriptor, and fstat. */
int scratch_file_create(const char *dir, uint64_t bytes, bool disk_has_room, int *ret_fd);
int scratch_file_write(int fd, const void *data, size_t n, uint64_t pos); /* as file_pwrite_all */
int scratch_file_read(int fd, void *data, size_t n, uint64_t pos);        /* as file_pread_all */
int scratch_file_clear(int fd);                                           /* truncates it */
void scratch_file_close(int fd);

#endif
