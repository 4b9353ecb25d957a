#include "ctl/migrate/redis/database_map.h"

#include <hiredis/hiredis.h>
#include <stdlib.h>

#include "base/clock.h"
#include "ctl/client/admin_client.h"
#include "rdb/rdb.h"

void database_map_complete(struct database_map *map)
{
    map->skips_others = map->source != DATABASE_UNSET;
    if (!database_map_is_set(map))
        map->target = map->source;
}

/* Writes are pipelined behind SELECT. If it failed, they would reach another database. */
static bool can_select(void *index, const struct ctl_options *leader)
{
    int code;
    redisContext *c = client_connect(leader, false, &code);
    redisReply *r = c == NULL ? NULL : redisCommand(c, "SELECT %d", *(const int *)index);
    bool ok = r != NULL && r->type == REDIS_REPLY_STATUS;

    if (c != NULL && !ok)
        fprintf(stderr,
                "gomsgctl: database %d cannot be selected here (%s); check resp.databases, "
                "resp.cluster_databases, and whether the user or the listener is bound to another database\n",
                *(const int *)index, r != NULL && r->str != NULL ? r->str : c->errstr);
    freeReplyObject(r);
    redisFree(c);
    return ok;
}

bool database_map_check_target(const struct database_map *map, struct nodes *target)
{
    int index = map->target;

    return index <= 0 || (nodes_databases(target) != 0 && nodes_each_leader(target, can_select, &index));
}

bool database_map_note(struct database_map *map, uint32_t db)
{
    if (database_map_is_set(map) && map->source == DATABASE_UNSET)
        map->source = (int)db;
    if (map->skips_others || database_map_includes(map, db))
        return true;
    fprintf(stderr,
            "gomsgctl: the source has keys in databases %d and %u, which would collide in database %d; "
            "import each into its own with --source-database\n",
            map->source, db, map->target);
    return false;
}

bool database_map_note_file(struct database_map *map, struct slice rdb)
{
    int64_t now_ms = clock_wall_ms();
    struct rdb_file file;
    struct rdb_item item;
    bool ok = true;

    if (!database_map_is_set(map) || map->skips_others)
        return true;
    if (rdb_file_open(&file, rdb) == 0)
        while (ok && rdb_file_next(&file, &item) == 1)
            if (item.what == RDB_KEY && (item.expire_at_ms == 0 || item.expire_at_ms > now_ms))
                ok = database_map_note(map, item.db);
    rdb_file_close(&file);
    return ok;
}

bool database_map_note_info(struct database_map *map, const char *keyspace)
{
    for (const char *at = strstr(keyspace, "\ndb"); at != NULL; at = strstr(at + 1, "\ndb"))
        if (!database_map_note(map, (uint32_t)strtoul(at + strlen("\ndb"), NULL, 10)))
            return false;
    return true;
}
