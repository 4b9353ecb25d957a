/* Replaces the requests of the S3 client with a bucket in memory that refuses overwrites. */
#ifndef GM_TESTS_UNIT_BACKUP_MEMORY_BUCKET_H
#define GM_TESTS_UNIT_BACKUP_MEMORY_BUCKET_H

#include "s3/s3.h"

extern struct memory_bucket {
    int64_t now_s, retention_s; /* younger objects cannot be deleted */
    uint64_t requests, bytes;   /* a listing counts one request for each 1000 names */
} memory_bucket;

size_t memory_bucket_count(const char *prefix);
void memory_bucket_clear(void);

#endif
