/* What a partition provides for a split (src/server/split/split.h). Effects have the encoding of a snapshot
 * block. A *foreign* key is a copy of a key whose slot belongs to another partition. */
#ifndef GM_PARTITION_SLOT_SPLIT_H
#define GM_PARTITION_SLOT_SPLIT_H

#include "partition/cache_mode.h"
#include "partition/partition.h"
#include "partition/pause.h"

/* ---- any thread ---- */

/* While a partition may have foreign keys, it neither evicts keys nor deletes expired ones. */
enum foreign_keys {
    FOREIGN_KEYS_NONE,
    FOREIGN_KEYS_IN_SOURCE,
    FOREIGN_KEYS_IN_TARGET, /* its keys do not count against kv.maxmemory yet */
};
void partition_set_foreign_keys(struct partition *p, enum foreign_keys state);
bool partition_has_foreign_keys(const struct partition *p);
bool partition_key_is_foreign(const struct partition *p, struct slice key);
/* See topo_slots.offset_base. */
void partitions_set_offset_base(struct partitions *ps, uint64_t base);
uint64_t partitions_offset_base(const struct partitions *ps);
void split_put_effect(struct buf *out, const struct effect *e);
void split_put_internal_field(struct buf *out, struct slice key, struct slice field, struct slice value);

/* ---- on the source's leader; not on a worker ---- */

/* Keeps a copy of all further key effects, up to `bytes_max` at a time. 0 ends it. */
void partition_record_effects(struct partition *p, uint64_t bytes_max);
/* Moves the recorded effects to *ret. ERR_LIMIT: some were dropped. */
int partition_take_effects(struct partition *p, struct buf *ret);
/* Writes an image that the recorded effects continue from byte `ret->start` on. Call it through
 * partitions_between_snapshots. */
int partition_export_recorded(struct partition *p, struct resync_image *ret);
/* Parks all commands on keys. False: a script or transaction is running. */
bool partition_pause_keys(struct partition *p);
void partition_resume_keys(struct partition *p);
void partition_wake_paused(struct partition *p); /* they park again unless the leadership has ended */

/* ---- on the target's leader ---- */

int partition_delete_all_keys(struct partition_guard *g);

#endif
