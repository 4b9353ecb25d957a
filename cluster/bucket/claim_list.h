/* Lists, reads, writes and removes the claims in a bucket. The requests block. Errors are described in `why`.
 *
 * All times are those of the service, so that a wrong clock on a node shortens no grace period. */
#ifndef GM_CLUSTER_BUCKET_CLAIM_LIST_H
#define GM_CLUSTER_BUCKET_CLAIM_LIST_H

#include "cluster/bucket/claim.h"
#include "s3/s3.h"

struct claim {
    struct claim_name name;
    int64_t written_s;
    int64_t ends_s;  /* through a later one; INT64_MAX: none names it */
    int64_t named_s; /* when that one was written */
    bool removed;
};

struct claims {
    struct claim *items; /* owned; by token */
    size_t count, cap;
    int64_t now_s; /* when the newest one was written */
};

/* Replaces *all. Call claims_fini even after an error. */
int claims_list(struct s3 *s3, struct claims *all, struct buf *why);
void claims_fini(struct claims *all);
struct claim *claims_find(const struct claims *all, uint64_t token); /* NULL: none, or it was removed */

static inline bool claim_is_in_force(const struct claims *all, const struct claim *c)
{
    return !c->removed && c->ends_s > all->now_s;
}

static inline int64_t claim_due_s(const struct claim *tombstone)
{
    return tombstone->written_s + tombstone->name.grace_s;
}

/* *ret_entries points into `body`. ERR_CORRUPT, or the error of the request. */
int claim_read(struct s3 *s3, const struct claim_name *n, struct buf *body, struct slice *ret_entries,
               struct buf *why);
int claim_write(struct s3 *s3, const struct claim_name *n, struct slice entries, struct buf *why);
/* Ends the claim with that token after `grace_s`. */
int claim_release(struct s3 *s3, const uint8_t cluster_id[16], uint64_t token, uint32_t grace_s,
                  struct buf *why);
int claim_remove(struct s3 *s3, struct claim *c, struct buf *why);
/* Removes those that have ended. It stops at the first refusal, which a bucket with a retention period gives. */
void claims_remove_ended(struct s3 *s3, struct claims *all);

#endif
