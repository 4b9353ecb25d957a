/* `gomsgctl import redis` and `export redis`: live migration of keys between this cluster and a running
 * Redis. Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_LIVE_MIGRATE_H
#define GM_CTL_MIGRATE_REDIS_LIVE_MIGRATE_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

int live_migrate_main(const struct ctl_line *l, const struct verb *v); /* returns the exit code */

#endif
