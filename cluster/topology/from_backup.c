/* Converts a backup's topology into that of a new cluster; see from_backup.h. */
#include "cluster/topology/from_backup.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/raft/raft_log.h"
#include "cluster/topology/owned_parameter.h"
#include "cluster/topology/empty_replicas.h"
#include "cluster/topology/power_loss.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/upgrade.h"
#include "log/effect.h"

/* The old cluster kept issuing producer ids after the backup, and those producers may connect to the new
 * one. */
#define PRODUCER_IDS_SKIPPED ((int64_t)1 << 40)

static bool first_node(const struct topo_node *n, void *ret)
{
    *(const struct topo_node **)ret = n;
    return false;
}

static void remove_nodes(struct topo_state *s)
{
    while (s->v.nodes.count != 0) {
        const struct topo_node *n = NULL;
        uint8_t key[4];

        topo_each_node(&s->v, first_node, &n);
        topo_defaults_forget(s, n->id);
        topo_power_loss_forget(s, n->id);
        topo_empty_replicas_forget(s, n->id);
        be32_put(key, n->id);
        topo_map_remove(s, &s->v.nodes, slice_of(key, sizeof(key)));
        topo_retire_object(s, (void *)n);
    }
}

static void place_all(struct topo_state *s, uint32_t node)
{
    const struct topo_replica_set only = {.count = 1, .nodes = {node}};
    const struct topo_partition_change here = {.leader = node, .replicas = only, .insync = only};
    struct topo_partition_edit e = {0};

    topo_partition_edit_begin(&e, NULL, s->v.total_partitions);
    for (uint32_t i = 0; i < s->v.total_partitions; i++) {
        const struct topo_partition *old = topo_partition_at(&s->v, i);
        struct topo_partition p = {.index = i, .epoch = (old == NULL ? 1 : old->epoch) + 1, .version = 1};

        if (old != NULL) {
            p.use = old->use;
            p.factor = old->factor;
        }
        topo_partition_pack(&p, &here);
        topo_partition_edit_put(&e, &p);
    }
    topo_partition_table_free(s->v.partitions);
    s->v.partitions = e.table;
}

static bool is_transient(const struct topo_queue *q, const void *arg)
{
    (void)arg;
    return q->exclusive || !q->durable;
}

void topo_from_backup(struct topo_state *s, struct identity *ret)
{
    uint32_t level = topo_awaits_upgrade(&s->v) ? EFFECT_LEVEL_MAX : s->v.level;
    /* Never reuse a node id of the old cluster. Queues identify gateway batches by node and epoch (rule 16,
     * forwarded publishes), and would treat those of a new node 1 as duplicates. */
    struct topo_node self = {.id = s->v.next_node_id,
                             .name = SLICE_LIT(""),
                             .rack = SLICE_LIT(""),
                             .level = level,
                             .state = TOPO_NODE_ACTIVE};

    s->v.level = level;
    *ret = (struct identity){.level = level, .formed = true, .node_id = self.id};
    rand_secure(ret->cluster_id, sizeof(ret->cluster_id));
    rand_secure(ret->node_uuid, sizeof(ret->node_uuid));
    memcpy(s->v.cluster_id, ret->cluster_id, sizeof(ret->cluster_id));
    memcpy(self.uuid, ret->node_uuid, sizeof(self.uuid));
    s->v.next_producer_id += PRODUCER_IDS_SKIPPED;
    topo_defaults_share(s);
    remove_nodes(s);
    topo_insert_node(s, &self);
    place_all(s, self.id);
    topo_remove_queues(s, is_transient, NULL);
    topo_remove_transient_exchanges(s);
    topo_forget_link(s);
    topo_migrate_defaults(s);
    topo_mark_parameters_restored(s);
    topo_state_clear_changes(s);
}

int topo_from_backup_write(const struct topology *v, const struct identity *id, const char *dir)
{
    struct raft_member self = {.node = {.id = id->node_id}, .voter = true, .address = SLICE_LIT("")};
    struct buf config = {0}, payload = {0};
    struct raft_log_loaded loaded = {0};
    struct raft_log *log = NULL;
    int err = raft_log_load(dir, &log, &loaded);

    if (err != 0)
        return err;
    memcpy(self.node.uuid, id->node_uuid, sizeof(self.node.uuid));
    raft_config_encode(&self, 1, &config);
    topo_state_encode(v, &payload);
    err = raft_log_vote(log, 1, &self.node);
    if (err == 0)
        err = raft_log_install(log,
                               &(struct raft_snapshot){.index = v->index,
                                                       .term = 1,
                                                       .config = buf_slice(&config),
                                                       .size = payload.len,
                                                       .crc = crc32c(0, payload.data, payload.len)},
                               buf_slice(&payload));
    raft_log_loaded_fini(&loaded);
    raft_log_close(log);
    buf_fini(&config);
    buf_fini(&payload);
    return err;
}
