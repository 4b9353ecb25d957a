/* A client for one prefix of an S3 bucket. It contacts only the configured endpoints and follows no redirect.
 *
 * Requests block, so no worker may make them; any other threads may, concurrently. Each is retried until its
 * deadline. Keys are relative to the prefix. An error is described in `why`, and is one of:
 *
 *     ERR_TIMEOUT     the service was unreachable or failing; the outcome is unknown
 *     ERR_NOT_FOUND   the object does not exist
 *     ERR_ACCESS      the bucket, the credentials, the permissions or the clock are wrong
 *     ERR_MALFORMED   the response is not what was requested
 *     ERR_CANCELLED   s3_cancel was called
 *
 * There are no multipart uploads, because abandoned parts are billed but not listed. Callers split large data. */
#ifndef GM_S3_S3_H
#define GM_S3_S3_H

#include "base/buf.h"

struct config;
struct s3;

/* Uses the s3 options other than the bucket and the prefix. Sends no request. Main thread. ERR_INVALID. */
int s3_open(const struct config *config, const char *bucket, const char *prefix, struct buf *why,
            struct s3 **ret);
/* Running and later requests fail. */
void s3_cancel(struct s3 *s);
void s3_close(struct s3 *s); /* NULL is fine */

/* Limits the uploads of all clients in this process; 0: no limit. Any thread. A body above 64 KiB waits for its
 * turn before it is sent, which does not count against its deadline. */
void s3_set_upload_rate(uint64_t bytes_per_s);

/* The service verifies the body's checksum. A bucket that forbids overwrites refuses a retry if the first attempt
 * has arrived; that is a success. */
int s3_put(struct s3 *s, const char *key, struct slice body, struct buf *why);
/* The same, but it also succeeds if the bucket refuses to replace an older object with the same content. */
int s3_put_or_keep(struct s3 *s, const char *key, struct slice body, struct buf *why);
/* Replaces `out` with exactly `len` bytes from `pos`. */
int s3_get(struct s3 *s, const char *key, uint64_t pos, size_t len, struct buf *out, struct buf *why);
/* Replaces `out` with the whole object. ERR_MALFORMED if that is longer than `max`. */
int s3_get_all(struct s3 *s, const char *key, size_t max, struct buf *out, struct buf *why);
int s3_delete(struct s3 *s, const char *key, struct buf *why); /* a missing object is no error */

struct s3_entry {
    const char *name; /* without the directory; that of a subdirectory ends with a slash */
    uint64_t bytes;
    int64_t modified_s; /* by the service's clock */
};
typedef void s3_entry_fn(const struct s3_entry *e, void *arg);
/* Lists the objects and subdirectories of `directory`, which ends with a slash. `fn` may make requests. */
int s3_list(struct s3 *s, const char *directory, s3_entry_fn *fn, void *arg, struct buf *why);

/* Lists `directory`, with a short deadline. `writes`: it also writes, reads and deletes a small object there.
 * That one object stays if the bucket forbids overwrites and deletions. */
int s3_probe(struct s3 *s, const char *directory, bool writes, struct buf *why);

/* For keys: terminates the buffer without changing its length. */
const char *s3_text(struct buf *b);

#endif
