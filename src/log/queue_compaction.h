/* Compacts a queue's log by rewriting sparse segments with only the records that are still needed. They keep
 * their offsets, and fillers (topic_compaction.h) replace the removed batches. Acks are removed too, so a
 * compacted range, like a hole, needs a later checkpoint.
 *
 * One background thread per log at a time. Appends, reads, drops and truncations continue. */
#ifndef GM_LOG_QUEUE_COMPACTION_H
#define GM_LOG_QUEUE_COMPACTION_H

#include "base/features.h"
#include "log/log.h"

#define LOG_SPARSE_SHARE 8  /* compact when more than 1/N of the log is in sparse segments */
#define LOG_SPARSE_TAIL 128 /* the active segment may be sealed from 1/N of its full size */

struct log_sparse_rules {
    /* Called first, to load the state for the other two. Any truncation from then on aborts the pass. */
    int (*begin)(void *arg);
    /* How many records of a segment are needed; -1: it is not worth reading. */
    int64_t (*count)(void *arg, const struct log_segment_info *s);
    bool (*needs)(void *arg, int64_t from, int64_t to); /* any record in [from, to) */
    void *arg;
    int64_t below; /* segments that end beyond it are left alone */
};

/* Compacts a few segments. Sets *ret_more if it should be called again soon. Returns ERR_AGAIN if the log
 * changed meanwhile. The log is consistent after any error. */
int log_compact_sparse(struct log *l, const struct log_sparse_rules *rules, bool *ret_more);
/* Removes the settled messages of one segment, however few they are. `count` must not return -1, and segments
 * that begin at `below` or later are left alone. Advances *from, which starts at 0, and sets it to INT64_MAX at
 * the end. ERR_BUSY: repeat the call shortly. */
int log_erase_settled(struct log *l, const struct log_sparse_rules *rules, int64_t *from);

/* Whether compaction has removed records of this batch. */
static inline bool batch_is_compacted(const struct batch_header *h)
{
    return h->record_count <= h->last_offset_delta;
}

#endif
