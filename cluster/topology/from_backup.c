/* Converts a backup's topology into that of a new cluster; see from_backup.h. */
#include "cluster/topology/from_backup.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/raft/raft_log.h"
#include "cluster/topology/acl/queue_sources.h"
#include "cluster/topology/form_plan.h"
#include "cluster/topology/owned_parameter.h"
#include "cluster/topology/placement.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/settings.h"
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
        be32_put(key, n->id);
        topo_map_remove(s, &s->v.nodes, slice_of(key, sizeof(key)));
        topo_retire_object(s, (void *)n);
    }
}

/* What one node has been given of one class of partitions. */
struct node_load {
    uint32_t replicas, leaders;
};

/* Takes the nodes with the fewest replicas. The first node that it looks at varies, so that the partitions of a
 * leader have different followers. */
static struct topo_replica_set choose_replicas(struct node_load *loads, unsigned nodes, unsigned factor,
                                               uint32_t turn, uint32_t first_id)
{
    struct topo_replica_set set = {0};

    while (set.count < factor) {
        struct node_load *best = NULL;

        for (unsigned i = 0; i < nodes; i++) {
            unsigned at = (i + turn + turn / nodes * set.count) % nodes;
            struct node_load *l = &loads[at];

            if (topo_set_has(&set, first_id + at))
                continue;
            if (best == NULL ||
                (set.count == 0 && l->leaders != best->leaders ? l->leaders < best->leaders
                                                               : l->replicas < best->replicas))
                best = l;
        }
        CHECK(best != NULL);
        best->replicas++;
        best->leaders += set.count == 0;
        topo_set_add(&set, first_id + (uint32_t)(best - loads));
    }
    return set;
}

/* Balances each use of partitions by itself, as the controller does. */
static void place_all(struct topo_state *s, uint32_t first_id, unsigned nodes)
{
    struct node_load loads[TOPO_USE_FREE + 1][RESTORE_NODES_MAX] = {0};
    struct topo_partition_edit e = {0};

    topo_partition_edit_begin(&e, NULL, s->v.total_partitions);
    for (uint32_t i = 0; i < s->v.total_partitions; i++) {
        const struct topo_partition *old = topo_partition_at(&s->v, i);
        struct topo_partition p = {.index = i, .epoch = (old == NULL ? 1 : old->epoch) + 1, .version = 1};
        struct topo_replica_set set;
        unsigned factor;

        if (old != NULL) {
            p.use = old->use;
            p.factor = old->factor;
        }
        factor = topo_effective_factor(&s->v, p.factor != 0 ? p.factor : s->v.replication_factor);
        set = choose_replicas(loads[p.use == TOPO_USE_POOLED ? TOPO_USE_DEDICATED : p.use], nodes,
                              MIN_OF(factor, (unsigned)TOPO_FACTOR_MAX), i, first_id);
        topo_partition_pack(
            &p, &(struct topo_partition_change){.leader = set.nodes[0], .replicas = set, .insync = set});
        topo_partition_edit_put(&e, &p);
    }
    topo_partition_table_free(s->v.partitions);
    s->v.partitions = e.table;
}

static void add_nodes(struct topo_state *s, const struct restore_part *part, struct identity *ret)
{
    for (unsigned i = 0; i < part->count; i++) {
        char *name = part->count == 1 ? mem_strdup("") : mem_printf("restored-%u-of-%u", i + 1, part->count);
        struct topo_node n = {.id = s->v.next_node_id,
                              .name = slice_str(name),
                              .rack = SLICE_LIT(""),
                              .level = s->v.level,
                              .state = TOPO_NODE_ACTIVE};

        memcpy(n.uuid, part->cluster_id, sizeof(n.uuid));
        n.uuid[0] ^= (uint8_t)(i + 1);
        topo_insert_node(s, &n);
        if (i == part->index) {
            ret->node_id = n.id;
            memcpy(ret->node_uuid, n.uuid, sizeof(n.uuid));
        }
        mem_free(name);
    }
}

static bool is_transient(const struct topo_queue *q, const void *arg)
{
    (void)arg;
    return q->exclusive || !q->durable;
}

void topo_from_backup_part(struct topo_state *s, const struct restore_part *part, struct identity *ret)
{
    const struct topology before = s->v; /* retired objects stay readable */
    uint32_t level = topo_awaits_upgrade(&s->v) ? EFFECT_LEVEL_MAX : s->v.level;
    /* Never reuse a node id of the old cluster. Queues identify gateway batches by node and epoch (rule 16,
     * forwarded publishes), and would treat those of a new node 1 as duplicates. */
    uint32_t first_id = s->v.next_node_id;

    CHECK(part->index < part->count && part->count <= RESTORE_NODES_MAX);
    s->v.level = level;
    *ret = (struct identity){.level = level, .formed = true};
    memcpy(ret->cluster_id, part->cluster_id, sizeof(ret->cluster_id));
    memcpy(s->v.cluster_id, part->cluster_id, sizeof(ret->cluster_id));
    s->v.next_producer_id += PRODUCER_IDS_SKIPPED;
    topo_defaults_share(s);
    topo_remove_settings_at_restore(s);
    remove_nodes(s);
    add_nodes(s, part, ret);
    place_all(s, first_id, part->count);
    topo_remove_queues(s, is_transient, NULL);
    topo_remove_transient_exchanges(s);
    topo_forget_link(s);
    topo_note_former_sources(s, &before);
    topo_migrate_defaults(s);
    topo_mark_parameters_restored(s);
    topo_state_clear_changes(s);
}

void topo_from_backup(struct topo_state *s, struct identity *ret)
{
    struct restore_part whole = {.count = 1};

    rand_secure(whole.cluster_id, sizeof(whole.cluster_id));
    topo_from_backup_part(s, &whole, ret);
}

struct member_list {
    struct raft_member members[RESTORE_NODES_MAX];
    size_t count, voters;
};

/* A member has no address until it has registered. */
static bool add_member(const struct topo_node *n, void *list)
{
    struct member_list *l = list;
    struct raft_member *m = &l->members[l->count];

    CHECK(l->count < RESTORE_NODES_MAX);
    *m = (struct raft_member){.node.id = n->id, .voter = l->count < l->voters, .address = SLICE_LIT("")};
    memcpy(m->node.uuid, n->uuid, sizeof(n->uuid));
    l->count++;
    return true;
}

int topo_from_backup_write(const struct topology *v, const struct identity *id, const char *dir)
{
    struct member_list all = {.voters = form_voters(v->nodes.count)};
    struct raft_node self = {.id = id->node_id};
    struct buf config = {0}, payload = {0};
    struct raft_log_loaded loaded = {0};
    struct raft_log *log = NULL;
    int err = raft_log_load(dir, &log, &loaded);

    if (err != 0)
        return err;
    memcpy(self.uuid, id->node_uuid, sizeof(self.uuid));
    topo_each_node(v, add_member, &all);
    raft_config_encode(all.members, all.count, &config);
    topo_state_encode(v, &payload);
    err = raft_log_vote(log, 1, &self);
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
