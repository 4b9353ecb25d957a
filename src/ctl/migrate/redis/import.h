/* `gomsgctl import`: the keys of a Redis become keys of this server or cluster. One thread. */
#ifndef GM_CTL_MIGRATE_REDIS_IMPORT_H
#define GM_CTL_MIGRATE_REDIS_IMPORT_H

#include "ctl/migrate/redis/loader.h"

struct import_file {
    const char *name;   /* borrowed */
    struct slice bytes; /* mapped, to the end of the process */
};
/* Of these, false: it was said why. */
bool import_map(int fd, const char *name,
                struct import_file *ret);       /* takes fd, which may be -1 with errno set */
bool import_check(const struct import_file *f); /* that it is whole, and of a known version */
bool import_send(struct loader *m, const struct import_file *f); /* and was all of it read */

/* argv behind "import rdb": a file, and --replace. Returns the exit code. */
int import_rdb_main(const struct ctl_options *o, int argc, char *const *argv);

#endif
