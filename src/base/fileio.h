/* Files: whole reads and writes, durable replacement. Returns ERR_* with errno kept. Any thread. */
#ifndef GM_BASE_FILEIO_H
#define GM_BASE_FILEIO_H

#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"

/* Reads exactly n bytes at pos; ERR_MORE when the file ends before. */
int file_pread_all(int fd, void *data, size_t n, uint64_t pos);
/* Writes all n bytes at pos, through short writes and EINTR. */
int file_pwrite_all(int fd, const void *data, size_t n, uint64_t pos);
/* Writes a range over itself. After a failed sync the kernel keeps the pages that it could not write and takes them for clean: the next sync would succeed without them. A full disk that
 * copies on write is no error here, so that the file can still be read. */
int file_write_again(int fd, uint64_t from, uint64_t to);
/* An open file that has lost its last name; false for -1. */
bool file_is_unlinked(int fd);
/* Appends the file's content to out; ERR_TOO_LARGE above max bytes. */
int file_read(const char *path, size_t max, struct buf *out);
/* Writes path.tmp, fdatasync, rename, fsync of the directory: after a crash either the old or the new content. After ERR_IO that is all that is known, and nothing may lean on
 * either; after any other error the old file is there as it was. */
int file_replace(const char *path, const void *data, size_t n);
/* The same; *ret_fd gets the new file, open for reading and writing, when it is in place for good. */
int file_replace_keep(const char *path, const void *data, size_t n, int *ret_fd);
/* The same, but `fill` writes the content to the empty file, and returns 0 or an error. */
int file_replace_with(const char *path, int (*fill)(int fd, void *arg), void *arg, int *ret_fd);
/* Without a sync: the reader has to find out what a power cut made of it. */
int file_replace_unsynced(const char *path, const void *data, size_t n);
/* A new file in a directory, without a name, so that it goes with its descriptor. Returns that, or ERR_*. */
int file_open_unnamed(const char *dir);
/* Removes a file for good: after a crash it does not come back. Missing is fine. */
int file_remove(const char *path);
/* fsync of a directory, so that names created or removed in it survive a crash. */
int file_sync_dir(const char *path);
/* mkdir -p, mode 0750. */
int file_make_dirs(const char *path);
/* The same, and fsyncs every ancestor that this process can modify, even if the directory already exists. */
int file_make_dirs_durable(const char *path);
/* Removes a tree; missing is fine. */
int file_remove_tree(const char *path);

#endif
