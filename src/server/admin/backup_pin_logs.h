/* This node's part of a backup point: pins the logs of the partitions it leads, up to their end offsets at
 * one instant. See cluster/backup/protocol.h for the call order. Use from one background thread at a time.
 * Errors append a reason to `why`. */
#ifndef GM_SERVER_ADMIN_BACKUP_PIN_LOGS_H
#define GM_SERVER_ADMIN_BACKUP_PIN_LOGS_H

#include "log/backup_pin.h"
#include "server/common/context.h"

struct backup_point;

int backup_point_new(struct server *s, uint64_t name, struct buf *why, struct backup_point **ret);
void backup_point_free(struct backup_point *c); /* not while paused; accepts NULL */
/* Catches up with the logs and the topology. The last call, made while the partitions are paused, fixes the
 * backup point; earlier calls keep that one short. */
int backup_point_advance(struct backup_point *c, struct buf *why);
bool backup_point_pause(struct backup_point *c, uint32_t timeout_ms);
void backup_point_resume(struct backup_point *c); /* may run concurrently with other calls */
/* Waits until the backup point is committed, and appends its manifest. *ret_index is its topology index. */
int backup_point_finish(struct backup_point *c, struct buf *why, struct buf *out, uint64_t *ret_index);
/* Call after finishing. Returns true if the pinned file is corrupt. For a segment, the log is marked suspect;
 * a snapshot or checkpoint is rewritten if its state is in memory. */
bool backup_point_check(const struct backup_point *c, uint64_t file);
const struct log_pins *backup_point_files(const struct backup_point *c);

#endif
