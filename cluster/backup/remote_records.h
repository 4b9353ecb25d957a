/* What a backup knows of the records that tiered topics have in their bucket. manifest.remote is:
 *
 *     lslice bucket | lslice prefix | be64 token of the backup's claim
 *     for each entry of backup_remote_entries: lslice rows of its objects (cluster/bucket/object_manifest.h)
 *
 * Backups below TIER_CLAIMS_LEVEL have only the states in their topology. Errors are described in `why`. */
#ifndef GM_CLUSTER_BACKUP_REMOTE_RECORDS_H
#define GM_CLUSTER_BACKUP_REMOTE_RECORDS_H

#include "cluster/backup/manifest.h"
#include "cluster/bucket/claim.h"
#include "cluster/bucket/read_objects.h"

/* In a copy (remote_copy.h), the records are below the backup's own prefix, wherever that is. */
#define BACKUP_OWN_BUCKET "."
#define BACKUP_OWN_PREFIX "remote"

struct backup_remote {
    struct slice bucket, prefix; /* the bucket's name is empty if the backup does not have it */
    uint64_t token;              /* 0: no claim */
    struct slice rows;
};
struct backup_remote backup_remote_of(const struct manifest *m);

static inline bool backup_has_own_records(const struct manifest *m)
{
    return slice_eq(backup_remote_of(m).bucket, SLICE_LIT(BACKUP_OWN_BUCKET));
}

/* Appends a claim_entry for each topic partition with remote records. Its range has those that the backup's log
 * lacks. Returns 0, ERR_CORRUPT, or ERR_AGAIN if a state ends before its log starts. */
int backup_remote_entries(const struct manifest *m, struct buf *ret, struct buf *why);

/* Checks that the bucket has the entry's records, in the objects that `rows` names. Call catalog_fini only after a
 * success. */
int backup_load_catalog(struct s3 *s3, const struct claim_entry *e, struct slice rows, struct catalog *ret,
                        struct buf *why);

struct remote_reading {
    struct s3 *s3;
    bool downloads;    /* otherwise only the listing is compared */
    uint64_t topic_id; /* 0: all topics and partitions */
    uint32_t index;
    object_batches_fn *fn; /* may be NULL */
    void *arg;
};
/* Checks that the bucket has the records that the backup refers to, in the objects that it names. */
int backup_read_remote(const struct manifest *m, const struct remote_reading *how, struct buf *why);

#endif
