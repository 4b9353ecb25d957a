/* Imported batches: the extension of Produce with which `gomsgctl import kafka` preserves offsets.
 *
 * An imported batch has the producer id BATCH_IMPORT_PRODUCER and no producer epoch, which Kafka and earlier
 * releases reject. It differs from other produced batches in two ways:
 *
 * - Its base offset must equal the log's end offset. A repeated or late batch is therefore rejected.
 * - It may cover offsets that have no record. Without any record it is a filler (topic_compaction.h).
 *
 * The leader removes the producer id, so the log has only batches that compaction could also have left. */
#ifndef GM_LOG_IMPORTED_BATCH_H
#define GM_LOG_IMPORTED_BATCH_H

#include "log/batch.h"

#define BATCH_IMPORT_PRODUCER INT64_C(0x676d696d706f7274) /* "gmimport" */
#define BATCH_IMPORT_OFFSETS_MAX ((int64_t)INT32_MAX)     /* per batch; also the limit of a segment */

static inline bool batch_is_imported(const struct batch_header *h)
{
    return h->producer_id == BATCH_IMPORT_PRODUCER && h->producer_epoch == -1;
}

/* Whether the next record of a produced batch may have this offset. *next starts at the base offset. */
static inline bool batch_accept_offset(const struct batch_header *h, int64_t offset, int64_t *next)
{
    bool valid = offset == *next || (offset > *next && batch_is_imported(h));

    *next = offset + 1;
    return valid;
}

#endif
