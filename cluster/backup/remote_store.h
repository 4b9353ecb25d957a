/* Storage for backups other than a directory. directory.c passes one piece at a time through a temporary file,
 * where it verifies it as usual. Errors are described in `why`. */
#ifndef GM_CLUSTER_BACKUP_REMOTE_STORE_H
#define GM_CLUSTER_BACKUP_REMOTE_STORE_H

#include "cluster/backup/directory.h"

enum { PIECE_NAME_SIZE = 64 }; /* with the terminator; all names have the same length */

struct piece_transfer {
    const char *name;
    uint64_t bytes;
    int fd;
    folder_chunk_fn *keepalive; /* gets empty chunks */
    void *arg;
};

struct remote_store {
    int (*load)(struct remote_store *s, struct buf *why, struct manifest *ret); /* as folder_load */
    int (*list)(struct remote_store *s, struct buf *names, struct buf *why); /* of complete pieces, sorted */
    int (*download)(struct remote_store *s, const struct piece_transfer *t, struct buf *why);
    int (*upload)(struct remote_store *s, const struct piece_transfer *t, struct buf *why);
    int (*commit)(struct remote_store *s, const struct manifest *m, backup_deleted_fn *fn, void *arg,
                  struct buf *why);
    void (*close)(struct remote_store *s);
};

/* The folder owns the store. `url` is for messages. */
struct backup_folder *folder_open_remote(struct remote_store *store, const char *url);

/* Lists of names are arrays of PIECE_NAME_SIZE bytes each. Adding sorts the list and removes duplicates. */
void piece_names_add(struct buf *names, const struct manifest *m);
bool piece_names_contain(const struct buf *names, const char *name);
bool piece_name_parse(const char *name, uint64_t *ret_bytes); /* false: it is not the name of a piece */

#endif
