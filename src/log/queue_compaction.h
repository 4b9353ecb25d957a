/* Compaction of a queue's log: a segment in which few records are still needed is rewritten with only
 * those. They keep their offsets, and fillers (clean.h) stand for the batches that go. What is removed
 * includes acknowledgements, so a compacted range needs a checkpoint behind it, as a hole does.
 *
 * One background thread at a time for a log. Appends, reads, drops and cuts go on. */
#ifndef GM_LOG_QUEUE_COMPACTION_H
#define GM_LOG_QUEUE_COMPACTION_H

#include "base/features.h"
#include "log/log.h"

#define LOG_SPARSE_SHARE 8  /* ... when more than one part in so many lies in sparse segments */
#define LOG_SPARSE_TAIL 128 /* a last segment is sealed for it from one part in so many of its full size */

struct log_sparse_rules {
    /* Called first, when any later cut of the log will stop the pass: loads what the other two need. */
    int (*begin)(void *arg);
    /* How many records of a segment are needed; -1: it is not worth reading. */
    int64_t (*count)(void *arg, const struct log_segment_info *s);
    bool (*needs)(void *arg, int64_t from, int64_t to); /* any record in [from, to) */
    void *arg;
    int64_t below; /* segments that end beyond it are left alone */
};

/* Works on a few segments. *ret_more: call again soon. ERR_AGAIN: the log changed meanwhile. After any
 * error the log is whole. */
int log_compact_sparse(struct log *l, const struct log_sparse_rules *rules, bool *ret_more);

/* Whether compaction has removed records of this batch. */
static inline bool batch_is_compacted(const struct batch_header *h)
{
    return h->record_count <= h->last_offset_delta;
}

#endif
