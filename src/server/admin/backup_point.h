/* This node's share of a backup's cut: the logs of the partitions that it leads, kept up to their ends of
 * one moment. cluster/backup/steps.h has the order of the calls. One background thread at a time; an error
 * comes with its reason in `why`. */
#ifndef GM_SERVER_ADMIN_BACKUP_POINT_H
#define GM_SERVER_ADMIN_BACKUP_POINT_H

#include "log/pin.h"
#include "server/common/context.h"

struct backup_cut;

int backup_cut_new(struct server *s, uint64_t name, struct buf *why, struct backup_cut **ret);
void backup_cut_free(struct backup_cut *c); /* not while it holds; NULL is fine */
/* Catches up with the logs and the topology. The last call, made while the partitions are held, is the cut;
 * those before leave little for it to do. */
int backup_cut_advance(struct backup_cut *c, struct buf *why);
bool backup_cut_hold(struct backup_cut *c, uint32_t timeout_ms);
void backup_cut_let_go(struct backup_cut *c); /* also beside another call */
/* Waits until the cut is committed, and appends its manifest. *ret_index: of its topology. */
int backup_cut_finish(struct backup_cut *c, struct buf *why, struct buf *out, uint64_t *ret_index);
/* After that. True: this kept file is damaged. A segment's log is suspect now; a snapshot or checkpoint is
 * written again, if memory has it. */
bool backup_cut_check(const struct backup_cut *c, uint64_t file);
const struct log_keep *backup_cut_files(const struct backup_cut *c);

#endif
