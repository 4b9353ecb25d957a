/* Lists the keys and function libraries of a Redis server with ordinary commands, for sources that forbid
 * replication. Both functions print the error before returning false. Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_SOURCE_SCAN_H
#define GM_CTL_MIGRATE_REDIS_SOURCE_SCAN_H

#include "ctl/migrate/redis/key_writer.h"

struct redisContext;

/* Gets the keys of one SCAN reply. A key may come more than once. False stops the scan. */
typedef bool source_page_fn(void *arg, const struct names *keys);

/* Scans all databases on a connection of its own. */
bool source_scan_keys(const struct ctl_options *source, source_page_fn *fn, void *arg);
/* If the source refuses FUNCTION LIST, warns, and counts the libraries as skipped if INFO shows any. */
bool source_copy_libraries(const struct ctl_options *source, struct redisContext *c, struct loader *to);

#endif
