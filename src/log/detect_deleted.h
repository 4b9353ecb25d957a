/* Looking for files that somebody deleted under the running store. The janitor's, once a second.
 *
 *   the ledger                 is written again from memory
 *   a segment being written    its log fails with ERR_CORRUPT: it would acknowledge what no start finds
 *   any other segment          its log becomes suspect, as by the scrubber
 *
 * Appends pay nothing for it. Only an open file can take them unnoticed, and its count of links tells
 * without a lookup. The others are looked for by name, which may read the disk, and so at a low rate. */
#ifndef GM_LOG_DETECT_DELETED_H
#define GM_LOG_DETECT_DELETED_H

#include <stdint.h>

struct log_store;

/* Zeros at first. */
struct deleted_files {
    uint64_t due_us;
    uint32_t open_at, names_at; /* the next buckets of the store's table */
    int64_t names_left;         /* below 0: a log of many segments has used up turns to come */
};

/* Without any lock of the store; sets due_us. */
void deleted_files_turn(struct deleted_files *o, struct log_store *s);

#endif
