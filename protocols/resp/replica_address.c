#include "protocols/resp/replica_address.h"

#include <stdio.h>

#include "base/err.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/slot_map.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/transaction.h"

const char *replica_offset_setting(uint32_t node, char name[REPLICA_SETTING_MAX])
{
    snprintf(name, REPLICA_SETTING_MAX, "replica_port_offset.%u", node);
    return name;
}

const struct conn_ops *replica_conn_ops(const struct resp_front *f)
{
    return &f->replica_ops;
}

void replica_address_enable(struct resp_front *f, uint16_t offset)
{
    __atomic_store_n(&f->replica_port_offset, offset, __ATOMIC_RELAXED);
}

/* ---- who replicates whom ---- */

static uint16_t offset_of(const struct topology *v, uint32_t node)
{
    char name[REPLICA_SETTING_MAX];
    int64_t offset;

    return slice_to_i64(topo_config(v, replica_offset_setting(node, name)), &offset) ? (uint16_t)offset : 0;
}

/* The preceding leader has the next lower id; for the lowest, the highest. The ISR is ignored, so that a
 * lagging replica does not change its master. */
static uint32_t choose_master(const struct topology *v, uint32_t node)
{
    uint32_t preceding = 0, own = 0, fewest_replicas = UINT32_MAX;

    for (uint32_t slot = 0; slot < SLOT_COUNT; slot = topo_slot_run_end(v, slot)) {
        const struct topo_partition *p = topo_partition_at(v, topo_slot_owner(v, slot));

        if (p == NULL)
            return 0;
        fewest_replicas = MIN_OF(fewest_replicas, (uint32_t)p->replica_count);
        if (p->leader == node)
            own = node;
        else if (p->leader != 0 && (preceding == 0 || node - p->leader < node - preceding))
            preceding = p->leader;
    }
    if (fewest_replicas < 2)
        return 0;
    return fewest_replicas >= v->nodes.count ? preceding : own;
}

uint32_t replica_master_of(const struct topology *v, const struct topo_node *n)
{
    uint32_t master;

    if (n == NULL || !cluster_node_is_up(n) || offset_of(v, n->id) == 0)
        return 0;
    master = choose_master(v, n->id);
    for (uint32_t slot = 0; master != 0 && slot < SLOT_COUNT; slot = topo_slot_run_end(v, slot)) {
        const struct topo_partition *p = topo_partition_at(v, topo_slot_owner(v, slot));

        if (p != NULL && p->leader == master && !topo_is_insync(p, n->id))
            return 0;
    }
    return master;
}

uint32_t replica_own_master(const struct session *s)
{
    struct resp_worker *w = s->w;
    const struct topology *v = topology_view(w->front->o.topology);

    if (w->replica_master_index != v->index) {
        w->replica_master = replica_master_of(v, topo_node_find(v, topology_node_id(w->front->o.topology)));
        w->replica_master_index = v->index;
    }
    return w->replica_master;
}

bool replica_node_address(struct session *s, const struct topo_node *n, char *host, size_t size,
                          uint16_t *ret_port)
{
    if (!cluster_node_address(s, n, host, size, ret_port))
        return false;
    if (cluster_has_slots(s->w->front))
        *ret_port += offset_of(topology_view(s->w->front->o.topology), n->id);
    return true;
}

/* ---- commands ---- */

bool replica_covers(const struct session *s, uint32_t partition)
{
    const struct resp_front *f = s->w->front;
    const struct topo_partition *p = topo_partition_at(topology_view(f->o.topology), partition);

    return p != NULL && p->leader != 0 && p->leader == replica_own_master(s) &&
           partition_has_slots(partitions_get(f->o.partitions, partition));
}

bool replica_refuse_unlisted(struct exec *x)
{
    if (replica_own_master(x->s) != 0)
        return false;
    reply_error(&x->r, "MASTERDOWN This address is not an in-sync replica of any master at the moment");
    return true;
}

static bool refuse_keys(struct exec *x, const struct command_keys *keys)
{
    uint32_t slot;

    if (!cluster_common_slot(x, keys, &slot))
        return true;
    if (x->s->readonly && (x->cmd->flags & CMD_READONLY) &&
        replica_covers(x->s, partitions_index_of_slot(x->w->front->o.partitions, slot)))
        return false;
    cluster_redirect(x, slot);
    return true;
}

static bool uses_all_partitions(const struct exec *x)
{
    if (x->cmd->id == COMMAND_EXEC)
        return (transaction_flags(x->s) & CMD_SPAN) != 0;
    return (x->cmd->flags & (CMD_SPAN | CMD_LOADING)) == CMD_SPAN;
}

bool replica_refuse(struct exec *x)
{
    struct command_keys keys;

    if (!replica_address_is_enabled(x->w->front)) {
        reply_error(&x->r, "MASTERDOWN This replica address is disabled");
        conn_close_soon(x->s->c, ERR_CLOSED);
        return true;
    }
    if (command_keys(x->cmd, x->argv, x->argc, &keys))
        return refuse_keys(x, &keys);
    if (primary_command_writes(x) || x->cmd->id == COMMAND_SYNC) {
        reply_error(&x->r, PRIMARY_READONLY_ERROR);
        return true;
    }
    return uses_all_partitions(x) && replica_refuse_unlisted(x);
}
