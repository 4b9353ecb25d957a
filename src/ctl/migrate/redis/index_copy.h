/* Recreates the search indexes and aliases of an import's source on the target. Single-threaded.
 *
 * As with keys, the replication stream only shows that something changed, and the current state is read from
 * the source. A change therefore takes effect once, even if several masters or a resync repeat it. */
#ifndef GM_CTL_MIGRATE_REDIS_INDEX_COPY_H
#define GM_CTL_MIGRATE_REDIS_INDEX_COPY_H

#include <jansson.h>

#include "ctl/command_line.h"
#include "ctl/migrate/redis/name_set.h"

struct index_copy {
    json_t *indexes;         /* owned; the definitions that the target has from the source, by name */
    json_t *aliases;         /* owned; the same for aliases, with their index names */
    struct names candidates; /* names that may be aliases, for sources without FT.ALIASLIST */
    struct names printed;    /* messages */
    bool has_rdb_names;      /* the candidates include those of the source's RDB file */
    bool incomplete;         /* after the last index_copy_sync */
};

void index_copy_init(struct index_copy *c);
void index_copy_fini(struct index_copy *c);
/* Prints what cannot be copied and sets `incomplete`. The next call tries it again. */
void index_copy_sync(struct index_copy *c, const struct ctl_options *const *sources, size_t count,
                     const struct ctl_options *target);
/* For exports: prints the names of the server's indexes, if it has any. */
void index_warn_not_exported(const struct ctl_options *o);

#endif
