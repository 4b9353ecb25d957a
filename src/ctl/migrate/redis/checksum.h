/* Computes checksums of keys on a migration's source and target, using ordinary read commands.
 * Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_CHECKSUM_H
#define GM_CTL_MIGRATE_REDIS_CHECKSUM_H

#include "ctl/migrate/redis/key_writer.h"

enum { CHECKSUM_KEYS_MAX = 200 };

struct redisContext;

struct checksum_key {
    struct slice name;       /* borrowed */
    uint64_t source, target; /* 0: no such key; both 0 if an expiring key differs */
};

/* The arguments are borrowed; the last two name the sides in messages. */
struct checksum *checksum_new(struct loader *m, const char *address, const char *target);
void checksum_free(struct checksum *s);
/* Computes the checksums of up to CHECKSUM_KEYS_MAX keys, and may reorder them. `redis` must have `db`
 * selected. Prints the error on failure. */
bool checksum_keys(struct checksum *s, struct redisContext *redis, uint32_t db, struct checksum_key *keys,
                   size_t n);

#endif
