/* The pager (pager.c) and its files (page_file.c), for the rest of src/log.
 *
 * Lock order: the pager's `writing`, a log's append lock, its stripe, the pager's `mutex`. */
#ifndef GM_LOG_PAGER_PRIVATE_H
#define GM_LOG_PAGER_PRIVATE_H

#include "log/pager.h"
#include "log/private.h"

/* ---- pager.c; any thread ---- */

void pager_open(struct log_store *s);  /* removes the page files of an earlier process */
void pager_close(struct log_store *s); /* all memory logs are closed */
void pager_check(struct log_store *s); /* once a second: the threshold or the free space may have changed */
/* Returns a referenced chunk that starts at the log's end. Add it to the segment list within the same
 * log_list_lock. */
struct segfile *pager_chunk_new(struct log *l, size_t size);
void pager_chunk_unlist(struct segfile *f); /* on removal from its log; needs the stripe lock */
void pager_chunk_free(struct segfile *f);   /* the last reference is gone; resident or paged */

/* ---- page_file.c; one thread at a time ---- */

struct page_files {
    struct log_store *store;   /* borrowed */
    struct page_file *current; /* receives the next chunk; NULL: create one */
    uint64_t created;
};

void page_files_init(struct page_files *all, struct log_store *s);
/* Writes a chunk, and sets fd, page_file, origin and map_len of `to`. ERR_NOSPACE, ERR_NOFILE, ERR_IO. */
int page_files_write(struct page_files *all, struct slice bytes, struct segfile *to);
void page_files_release(struct page_files *all, const struct segfile *f);

#endif
