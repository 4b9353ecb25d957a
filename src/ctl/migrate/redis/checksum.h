/* Checksums of keys in a Redis and here, from what both answer to ordinary reading commands. One thread. */
#ifndef GM_CTL_MIGRATE_REDIS_CHECKSUM_H
#define GM_CTL_MIGRATE_REDIS_CHECKSUM_H

#include "ctl/migrate/redis/loader.h"

enum { CHECKSUM_KEYS_MAX = 200 };

struct redisContext;

struct checksum_key {
    struct slice name;    /* borrowed */
    uint64_t there, here; /* 0: no such key; both, too, for one that differs as it expires */
};

/* The arguments are borrowed; the last two name the sides in messages. */
struct checksum *checksum_new(struct loader *m, const char *address, const char *target);
void checksum_free(struct checksum *s);
/* Sets the sums of up to CHECKSUM_KEYS_MAX keys, which it may reorder. `redis` has `db` selected. False: they
 * could not be read, which was said. */
bool checksum_keys(struct checksum *s, struct redisContext *redis, uint32_t db, struct checksum_key *keys,
                   size_t n);

#endif
