/* `gomsgctl import`: loads the keys of an RDB file into this server or cluster. Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_RDB_IMPORT_H
#define GM_CTL_MIGRATE_REDIS_RDB_IMPORT_H

#include "ctl/migrate/redis/key_writer.h"
#include "ctl/verbs.h"

struct import_file {
    const char *name;   /* borrowed */
    struct slice bytes; /* mapped until the process exits */
};
/* These print the error before returning false. */
bool import_map(int fd, const char *name,
                struct import_file *ret);       /* takes fd, which may be -1 with errno set */
bool import_check(const struct import_file *f); /* verifies checksum and version */
bool import_send(struct loader *m, const struct import_file *f); /* true if the whole file was read */

int import_rdb_main(const struct ctl_line *l, const struct verb *v); /* returns the exit code */

#endif
