/* --database and --source-database: copies one database of the source into one database of the target.
 * Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_DATABASE_MAP_H
#define GM_CTL_MIGRATE_REDIS_DATABASE_MAP_H

#include "ctl/client/redis_cluster.h"

enum { DATABASE_UNSET = -1, DATABASE_TARGET_MAX = 255 };

struct database_map {
    int target;        /* DATABASE_UNSET: every database keeps its index */
    int source;        /* unless the user chose it: the first that is seen to have a key */
    bool skips_others; /* the user chose the source */
};

#define DATABASE_MAP_NONE ((struct database_map){.target = DATABASE_UNSET, .source = DATABASE_UNSET})

static inline bool database_map_is_set(const struct database_map *map)
{
    return map->target != DATABASE_UNSET;
}

/* Whether the keys of this source database are copied. */
static inline bool database_map_includes(const struct database_map *map, uint32_t db)
{
    return !database_map_is_set(map) || (int64_t)db == map->source;
}

static inline uint32_t database_map_target(const struct database_map *map, uint32_t db)
{
    return database_map_is_set(map) ? (uint32_t)map->target : db;
}

/* Call after the options were parsed. --source-database alone keeps the index. */
void database_map_complete(struct database_map *map);

/* These print the error before returning false. */
bool database_map_check_target(const struct database_map *map, struct nodes *target);
/* Notes that a source database has keys. Fails if they would be mixed with those of another. */
bool database_map_note(struct database_map *map, uint32_t db);
bool database_map_note_file(struct database_map *map, struct slice rdb);
bool database_map_note_info(struct database_map *map, const char *keyspace); /* the reply to INFO keyspace */

#endif
