/* The keys whose writes a replica of PRIMARY_PARTITION has received but not applied. Reads wait for them.
 * Keys share entries by hash: a key may be reported as pending because of another. */
#ifndef GM_PARTITION_PENDING_WRITES_H
#define GM_PARTITION_PENDING_WRITES_H

#include "base/buf.h"

struct partition;

/* After a successful partition_append_replica. */
void partition_note_pending_writes(struct partition *p, struct slice batches);
/* The same without looking at the batches, for a replica that has no readers yet. */
void partition_note_all_keys_pending(struct partition *p);
/* Any thread. What partition_applied must reach to include the received writes of `key`; 0 if it has. */
int64_t partition_pending_write_end(const struct partition *p, struct slice key);

#endif
