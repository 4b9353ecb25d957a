/* Locks on the backups in a bucket. Not every service has conditional writes, so a process writes its lock and then
 * lists the others. Nothing is overwritten, and no deletion has to succeed:
 *
 *     locks/KIND-RANDOM.SEQUENCE   a lock, valid for ten minutes; a thread renews it by writing the next one
 *     locks/KIND-RANDOM.released   ends a lock that could not be deleted
 *
 * The holder of a prune lock deletes the expired objects. One thread uses a lock. */
#ifndef GM_S3_BUCKET_LOCK_H
#define GM_S3_BUCKET_LOCK_H

#include "s3/s3.h"

enum bucket_lock_kind { LOCK_UPLOAD = 1, LOCK_PRUNE = 2, LOCK_READ = 4 };

struct bucket_lock;

/* Sends no request. Both arguments are borrowed; `url` is for messages. */
struct bucket_lock *bucket_lock_new(struct s3 *s3, const char *url, enum bucket_lock_kind kind);
void bucket_lock_free(struct bucket_lock *l); /* releases it; NULL is fine */

/* Writes or renews the lock. ERR_IN_USE: there is also one of the kinds in `conflicting`. */
int bucket_lock_acquire(struct bucket_lock *l, unsigned conflicting, struct buf *why);
/* ERR_TIMEOUT: others may have seen it expired since it was acquired, or may soon. */
int bucket_lock_verify(const struct bucket_lock *l, struct buf *why);

#endif
