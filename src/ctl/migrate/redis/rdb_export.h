/* `gomsgctl export`: writes the keys of this server or cluster to an RDB file. Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_RDB_EXPORT_H
#define GM_CTL_MIGRATE_REDIS_RDB_EXPORT_H

#include "ctl/command_line.h"

/* Returns the exit code. */
int export_rdb_main(const struct ctl_options *o, const char *file);

#endif
