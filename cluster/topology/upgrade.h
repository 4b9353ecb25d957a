/* Migrates the topology of an earlier release (rule 10, feature levels).
 *
 * The level. This build serves only from FEATURE_LEVEL_MIN on. The controller of an older cluster raises the
 * level with UPGRADE before any node enters. It does not wait for absent nodes, which can return only with this
 * build. No other build may receive the command, so the bus refuses all of them in such a cluster.
 *
 * The defaults. Before STORED_DEFAULTS_LEVEL, some defaults depended on the level at which a cluster was formed
 * (`defaults_level`). Those that affect only capacity or order become the settings `default.<option>` when the
 * cluster reaches that level. A standby has its source's settings, so it migrates when it is promoted.
 * The functions below give the same answers before and after that migration. */
#ifndef GM_TOPOLOGY_UPGRADE_H
#define GM_TOPOLOGY_UPGRADE_H

#include "cluster/topology/topology.h"

struct topo_state;

static inline bool topo_awaits_upgrade(const struct topology *v)
{
    return v->total_partitions != 0 && v->level < FEATURE_LEVEL_MIN;
}

/* Raises the level, whatever the nodes have registered. */
void topo_cmd_upgrade(struct buf *out, uint32_t level);

/* Runs the migration of the defaults if it is due. Called after every change of the state. */
void topo_migrate_defaults(struct topo_state *s);

/* Calls `fn` for each option that can have a stored default. `value.data` is NULL if it has none. */
void topo_each_stored_default(const struct topology *v,
                              void (*fn)(const char *option, struct slice value, void *arg), void *arg);

/* Whether this principal's Kafka ACLs may belong to a user that was deleted before deletions were recorded. */
bool topo_user_may_be_deleted(const struct topology *v, struct slice user);

#endif
