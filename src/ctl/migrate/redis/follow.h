/* `gomsgctl import redis` and `export redis`: keys move between this cluster and a running Redis. One thread. */
#ifndef GM_CTL_MIGRATE_REDIS_FOLLOW_H
#define GM_CTL_MIGRATE_REDIS_FOLLOW_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

int follow_main(const struct ctl_line *l, const struct verb *v); /* the exit code */

#endif
