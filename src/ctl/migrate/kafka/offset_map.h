/* Which offset of the source became which offset of the target, for one topic partition. Pure.
 *
 * The target gives out offsets without gaps; the source has gaps where records expired, were compacted or
 * aborted, and where markers stand. So the offset map is a list of runs.
 *
 * Before a batch is sent, an entry about it is appended to the journal, a topic at the target. A batch arrives
 * whole or not at all, so the target's end tells whether that of the last entry did. An entry is
 *
 *   u8 1, uvarint the target's end before the batch, uvarint the source's next offset after it,
 *   then for each run: uvarint its first offset at the source, uvarint its records
 *
 * An entry without runs says that all in front of it has arrived. */
#ifndef GM_CTL_MIGRATE_KAFKA_OFFSET_MAP_H
#define GM_CTL_MIGRATE_KAFKA_OFFSET_MAP_H

#include <stdbool.h>

#include "base/buf.h"

struct offset_map {         /* zero-initialised */
    struct buf runs;        /* of what has arrived, ascending on both sides */
    int64_t source, target; /* the next offsets behind them */
    struct buf doubts;      /* entries at `target` whose batches may have arrived, each an lslice */
    bool begun;             /* there has been an entry */
};

void offset_map_fini(struct offset_map *l);

/* The runs of a batch that is being made. */
struct offset_map_draft { /* zero-initialised */
    struct buf runs;
    int64_t first, count; /* of the last, which is not in `runs` yet */
};
void offset_map_draft_add(struct offset_map_draft *d, int64_t source_offset);
/* Appends the entry to `out`, and frees the draft. */
void offset_map_draft_finish(struct offset_map_draft *d, const struct offset_map *l, int64_t source_next,
                             struct buf *out);

/* Takes the next entry of the journal. False: it is damaged, or one in front of it is missing. */
bool offset_map_note(struct offset_map *l, struct slice entry);
/* The target ends at `end`. False: no entry explains that. */
bool offset_map_settle(struct offset_map *l, int64_t end);
/* Adds what was copied the other way, by the offset map of that. */
void offset_map_add_reverse(struct offset_map *l, const struct offset_map *reverse);

/* The target's offset of the first record from `source_offset` on; behind the last, the target's end. */
int64_t offset_map_translate(const struct offset_map *l, int64_t source_offset);
bool offset_map_keeps_offsets(const struct offset_map *l);

#endif
