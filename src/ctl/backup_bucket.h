/* Backups in an S3 bucket. Below the prefix:
 *
 *     manifests/SEQUENCE-TIME   one for each backup, written after its pieces
 *     pieces/NAME[.PART]        as in a backup directory, in parts of 8 MiB; backups share them
 *     keep                      the last value of --keep
 *     keep-changes/SEQUENCE-N   later values, once the bucket has refused to overwrite `keep`
 *     remote/                   in a copy, the objects, manifests and claims of tiered topics
 *     locks/                    the processes that are uploading, pruning or reading (s3/bucket_lock.h)
 *
 * A backup needs no overwrite and no deletion to succeed. Pruning is skipped while another process uploads or reads,
 * and an upload does not start while another one prunes. */
#ifndef GM_CTL_BACKUP_BUCKET_H
#define GM_CTL_BACKUP_BUCKET_H

#include "cluster/backup/directory.h"

struct map;
struct s3;

enum { BUCKET_KEEP_MAX = 100000 };

bool backup_is_in_bucket(const char *location);
/* With the s3 options of the environment. */
int bucket_open_client(const char *name, const char *prefix, struct buf *why, struct s3 **ret);
/* For a new backup, after which the newest `keep` remain; 0: as many as before. */
int bucket_open_for_backup(const char *url, uint32_t keep, struct buf *why, struct backup_folder **ret);
/* Runs at the end of a prune, while no other process uploads or reads. `kept` has the tokens of the backups' claims. */
typedef int bucket_pruned_fn(void *arg, const struct map *kept, struct buf *why);
/* As bucket_open_for_backup, for backup copy, whose variables GOMSG_S3_DESTINATION_* take precedence. */
int bucket_open_for_copy(const char *url, uint32_t keep, bucket_pruned_fn *fn, void *arg, struct buf *why,
                         struct backup_folder **ret);
int bucket_open_copied_records(const char *url, struct buf *why, struct s3 **ret, uint32_t *ret_grace_s);
/* Where a copy has its remote records. Both results are owned. */
void bucket_of_copied_records(const char *url, char **ret_name, char **ret_prefix);
/* `name` selects a backup; NULL: the newest. A reader that cannot write its lock gets ERR_AGAIN from the folder if
 * its backup is pruned meanwhile. */
int bucket_open_for_reading(const char *url, const char *name, struct buf *why, struct backup_folder **ret);

/* `m` is NULL if the manifest cannot be used, and `error` says why. */
typedef void bucket_backup_fn(const char *name, const struct manifest *m, const char *error, void *arg);
int bucket_each_backup(const char *url, bucket_backup_fn *fn, void *arg, struct buf *why); /* oldest first */

#endif
