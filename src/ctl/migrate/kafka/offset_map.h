/* Maps source offsets to target offsets for one topic partition. No I/O.
 *
 * Target offsets are contiguous. The source has gaps for expired, compacted and aborted records and for
 * control markers, so the map is a list of runs.
 *
 * Before a batch is sent, an entry for it is appended to the journal, a topic at the target. Batches are
 * atomic, so the target's end offset shows whether the last entry's batch arrived. Entry format:
 *
 *   u8 1, uvarint target end offset before the batch, uvarint next source offset after it,
 *   then for each run: uvarint first source offset, uvarint record count
 *
 * An entry without runs means that all earlier batches have arrived.
 *
 * With --preserve-offsets, a batch's entry starts with u8 2. It has one run with all offsets that the batch
 * covers, including those without a record, so the map is the identity. */
#ifndef GM_CTL_MIGRATE_KAFKA_OFFSET_MAP_H
#define GM_CTL_MIGRATE_KAFKA_OFFSET_MAP_H

#include <stdbool.h>

#include "base/buf.h"

struct offset_map {         /* zero-initialised */
    struct buf runs;        /* confirmed runs, ascending on both sides */
    int64_t source, target; /* the next offsets after the runs */
    struct buf pending;     /* entries at `target` whose batches may have arrived, each an lslice */
    bool begun;             /* at least one entry was applied */
    bool preserved;         /* the last confirmed batch was sent with --preserve-offsets */
    int64_t source_start;   /* where the first run began, if the target never had records; else 0 */
};

void offset_map_fini(struct offset_map *l);

/* The runs of a batch under construction. */
struct offset_map_draft { /* zero-initialised */
    struct buf runs;
    int64_t first, count; /* the last run, not yet in `runs` */
    bool preserved;
};
void offset_map_draft_add(struct offset_map_draft *d, int64_t source_offset);
/* Appends the entry to `out`, and frees the draft. */
void offset_map_draft_finish(struct offset_map_draft *d, const struct offset_map *l, int64_t source_next,
                             struct buf *out);

/* Applies the next journal entry. Returns false if it is corrupt or an earlier one is missing. */
bool offset_map_apply(struct offset_map *l, struct slice entry);
/* Resolves pending entries from the target's end offset. Returns false if no entry accounts for `end`. */
bool offset_map_resolve(struct offset_map *l, int64_t end);
/* Adds the runs of a migration in the opposite direction. */
void offset_map_add_reverse(struct offset_map *l, const struct offset_map *reverse);

/* Returns the target offset of the first record at or after `source_offset`, or the target's end if there is
 * none. */
int64_t offset_map_translate(const struct offset_map *l, int64_t source_offset);
bool offset_map_shifts_records(const struct offset_map *l);
bool offset_map_keeps_offsets(const struct offset_map *l); /* of the records and of the end */

#endif
