/* Reads and writes a backup directory. A piece is a log's segment or state file, or a shared body.
 *
 *     manifest      replaced atomically, once all the pieces it lists are durable
 *     pieces/<kind>-<log id>-<role>-<base>-<bytes>-<CRC32C>     in hex; immutable under this name
 *
 * An interrupted backup therefore leaves the previous one intact, and the next one can reuse its pieces.
 * Single-threaded. Errors are described in `why`. */
#ifndef GM_CLUSTER_BACKUP_DIRECTORY_H
#define GM_CLUSTER_BACKUP_DIRECTORY_H

#include "cluster/backup/manifest.h"

struct backup_folder;

/* Whether a directory contains nothing except lost+found and `but`. */
bool backup_dir_is_empty(int fd, const char *but);

/* Creates an unnamed file in $TMPDIR or /var/tmp. Returns its descriptor or an error. */
int backup_open_temporary(struct buf *why);

/* Opens and locks the directory. For writing, it is created if needed and must be empty or hold a backup. */
int folder_open(const char *path, bool write, struct buf *why, struct backup_folder **ret);
void folder_close(struct backup_folder *f); /* NULL is fine */
/* Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_LEVEL. Call manifest_fini on *ret even after an error. */
int folder_load(struct backup_folder *f, struct buf *why, struct manifest *ret);

/* Receives a piece in chunks (whole batches for a segment), and empty chunks during long checks. Returns 0 to
 * continue. */
typedef int folder_chunk_fn(void *arg, struct slice bytes);
/* Reads a piece and verifies its CRC and the checksums of its own format. `fn` is called before verification
 * is complete. Returns ERR_CORRUPT, or the error of `fn` with no text in `why`. */
int folder_read(struct backup_folder *f, const struct manifest *m, const struct backup_log *l,
                const struct backup_piece *p, folder_chunk_fn *fn, void *arg, struct buf *why);
/* Appends a shared body to `out`. It may be called from a folder_chunk_fn. */
int folder_read_body(struct backup_folder *f, const struct manifest *m, struct body_ref ref, struct buf *out,
                     struct buf *why);
/* Checks a snapshot or checkpoint by its own checksums; `fn` gets the blocks of a snapshot. */
bool backup_state_is_valid(int fd, const uint8_t cluster_id[16], const struct backup_log *l,
                           const struct backup_piece *p, folder_chunk_fn *fn, void *arg);

/* ---- writing ---- */

/* Lists the existing pieces for folder_find and folder_commit. */
int folder_scan(struct backup_folder *f, struct buf *why);
/* Finds the n-th longest stored piece that may equal `p` or a prefix of it. *ret is `p` with that piece's
 * size and CRC; its `next` is -1 if unknown. */
bool folder_find(const struct backup_folder *f, const struct backup_log *l, const struct backup_piece *p,
                 unsigned n, struct backup_piece *ret);
/* A new piece: begin, write, end. */
int folder_begin(struct backup_folder *f, struct buf *why);
int folder_write(struct backup_folder *f, struct slice bytes, struct buf *why);
/* Verifies the new piece like folder_read and gives it its final name. Fills in the CRC if `p` has none. */
int folder_end(struct backup_folder *f, const struct manifest *m, const struct backup_log *l,
               struct backup_piece *p, folder_chunk_fn *fn, void *arg, struct buf *why);
/* `fn` is called for each backup that folder_commit deletes, unless its manifest has another hard link. */
typedef void backup_deleted_fn(void *arg, const struct manifest *m);
/* Makes `m` the current backup and removes the pieces that it does not list. */
int folder_commit(struct backup_folder *f, const struct manifest *m, backup_deleted_fn *fn, void *arg,
                  struct buf *why);

#endif
