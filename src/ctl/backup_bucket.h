/* Backups in an S3 bucket. Below the prefix:
 *
 *     manifests/SEQUENCE-TIME   one for each backup, written after its pieces
 *     pieces/NAME[.PART]        as in a backup directory, in parts of 8 MiB; backups share them
 *     keep                      the last value of --keep
 *     locks/KIND-RANDOM         a gomsgctl that is uploading or pruning
 *
 * Not every service has conditional writes, so a process writes its lock and then lists the others. Pruning is
 * skipped while another process uploads, and an upload does not start while another one prunes. */
#ifndef GM_CTL_BACKUP_BUCKET_H
#define GM_CTL_BACKUP_BUCKET_H

#include "cluster/backup/directory.h"

bool backup_is_in_bucket(const char *location);
/* For a new backup, after which the newest `keep` remain; 0: as many as before. */
int bucket_open_for_backup(const char *url, uint32_t keep, struct buf *why, struct backup_folder **ret);
/* `name` selects a backup; NULL: the newest. */
int bucket_open_for_reading(const char *url, const char *name, struct buf *why, struct backup_folder **ret);

/* `m` is NULL if the manifest cannot be used, and `error` says why. */
typedef void bucket_backup_fn(const char *name, const struct manifest *m, const char *error, void *arg);
int bucket_each_backup(const char *url, bucket_backup_fn *fn, void *arg, struct buf *why); /* oldest first */

#endif
