/* Detects files that were deleted externally while the store runs. The janitor calls it once a second.
 *
 *   the manifest        is rewritten from memory
 *   an active segment   its log fails with ERR_CORRUPT, or it would ack writes that a restart loses
 *   any other segment   its log becomes suspect, as after a scrub error
 *
 * This adds no cost to appends. Only an open file can accept appends after deletion, and its link count shows
 * that without a path lookup. Other files are checked by name, at a low rate because that may read the
 * disk. */
#ifndef GM_LOG_DETECT_DELETED_H
#define GM_LOG_DETECT_DELETED_H

#include <stdint.h>

struct log_store;

/* Zero-initialised. */
struct deleted_files {
    uint64_t due_us;
    uint32_t open_at, names_at; /* the next buckets of the store's table */
    int64_t names_left;         /* lookup budget; negative after a log with many segments */
};

/* Call without any store lock. Sets due_us. */
void deleted_files_check(struct deleted_files *o, struct log_store *s);

#endif
