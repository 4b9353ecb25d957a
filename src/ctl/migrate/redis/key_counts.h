/* Counts migrated keys by type, and function libraries. Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_KEY_COUNTS_H
#define GM_CTL_MIGRATE_REDIS_KEY_COUNTS_H

#include <jansson.h>

#include "rdb/rdb.h"

struct tally { /* zero-initialised */
    uint64_t kinds[RDB_KINDS], libraries;
};

uint64_t tally_keys(const struct tally *t);   /* of all kinds */
json_t *tally_to_json(const struct tally *t); /* an object; owned */

#endif
