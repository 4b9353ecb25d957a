/* Reads the remote records of tiered topics that a backup refers to. The backup names their bucket and prefix;
 * GOMSG_S3_BUCKET and GOMSG_S3_PREFIX replace them, except in a copy, which has the records itself. */
#ifndef GM_CTL_BACKUP_REMOTE_H
#define GM_CTL_BACKUP_REMOTE_H

#include "cluster/backup/remote_records.h"

/* Both results are owned. The name is empty if it is unknown. */
void backup_locate_tiered(const struct manifest *m, char **ret_bucket, char **ret_prefix);
/* ERR_UNSUPPORTED: the backup is an older one, and no variable names the bucket. */
int backup_open_tiered(const struct manifest *m, struct buf *why, struct s3 **ret);
/* As these and backup_read_remote. A backup without remote records needs no bucket. */
int backup_read_tiered(const struct manifest *m, struct remote_reading how, struct buf *why);

#endif
