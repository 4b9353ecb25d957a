/* The objects of one directory of a bucket, in memory. */
#ifndef GM_S3_BUCKET_LISTING_H
#define GM_S3_BUCKET_LISTING_H

#include "s3/s3.h"

enum { BUCKET_NAME_BYTES = 80, BUCKET_KEY_BYTES = 96 };

struct listed_object {
    char name[BUCKET_NAME_BYTES];
    uint64_t bytes;
    int64_t modified_s;
};

struct bucket_listing {
    struct listed_object *items; /* owned; by name */
    size_t count, cap;
};

/* Lists the names that match `pattern`, in which 9 stands for any digit; NULL: all. Free ret->items even after an
 * error. */
int bucket_list(struct s3 *s3, const char *directory, const char *pattern, struct bucket_listing *ret,
                struct buf *why);
const struct listed_object *bucket_listing_find(const struct bucket_listing *l, const char *name);
int bucket_delete(struct s3 *s3, const char *directory, const struct listed_object *o, struct buf *why);

#endif
