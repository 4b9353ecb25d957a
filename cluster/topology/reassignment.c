/* Stores requested replica assignments; see reassignment.h. The setting "replicas.<partition>" has two sets,
 * each a u8 count and be32 nodes. */
#include "cluster/topology/reassignment.h"

#include <stdio.h>

#include "base/check.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/placement.h"

#define PREFIX "replicas."

enum { FACTOR_DEFAULT = 3, NAME_SIZE = 24 };

static bool count_node(const struct topo_node *n, void *count)
{
    *(unsigned *)count += n->state != TOPO_NODE_JOINING && !topo_node_leaves(n);
    return true;
}

unsigned topo_effective_factor(const struct topology *v, unsigned asked)
{
    unsigned nodes = 0;

    topo_each_node(v, count_node, &nodes);
    return MIN_OF(MAX_OF(nodes, 1u), asked != 0 ? asked : (unsigned)FACTOR_DEFAULT);
}

bool topo_factor_is_below(const struct topology *v, int64_t replicas)
{
    return MIN_OF(replicas, (int64_t)v->nodes.count) > topo_effective_factor(v, v->replication_factor);
}

bool topo_factor_is_below_min_insync(const struct topology *v, const struct topo_topic *t)
{
    return topo_topic_own_factor(v, t) == 0 &&
           topo_factor_is_below(v, topo_topic_number(t, "min.insync.replicas", 1));
}

static const char *setting_of(uint32_t partition, char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, PREFIX "%u", partition);
    return name;
}

void topo_read_nodes(struct reader *r, struct topo_replica_set *set)
{
    set->count = 0;
    for (unsigned n = reader_u8(r); n > 0; n--)
        (void)topo_set_add(set, reader_be32(r));
}

void topo_put_nodes(struct buf *out, const struct topo_replica_set *set)
{
    buf_put_u8(out, set->count);
    for (unsigned i = 0; i < set->count; i++)
        buf_put_be32(out, set->nodes[i]);
}

bool topo_reassignment_get(const struct topology *v, uint32_t partition, unsigned factor,
                           struct topo_reassignment *ret)
{
    char name[NAME_SIZE];
    struct slice value = v->configs.count == 0 ? SLICE_NONE : topo_config(v, setting_of(partition, name));
    const struct topo_partition *p = topo_partition_at(v, partition);
    struct reader r;

    if (value.data == NULL)
        return false;
    if (p != NULL && topo_partition_factor(v, p) != 0)
        factor = p->factor;
    r = reader_of(value);
    topo_read_nodes(&r, &ret->replicas);
    topo_read_nodes(&r, &ret->origin);
    for (unsigned i = 0; i < ret->replicas.count; i++) {
        const struct topo_node *n = topo_node_find(v, ret->replicas.nodes[i]);

        if (n == NULL || topo_node_leaves(n))
            return false;
    }
    return !r.bad && ret->replicas.count == factor;
}

bool topo_set_same_order(const struct topo_replica_set *a, const struct topo_replica_set *b)
{
    return a->count == b->count && memcmp(a->nodes, b->nodes, a->count * sizeof(a->nodes[0])) == 0;
}

bool topo_reassignment_is_met(const struct topo_reassignment *w, const struct topo_partition *p)
{
    struct topo_replica_set replicas = topo_replicas(p);

    return p->adding_count == 0 && topo_set_same_order(&replicas, &w->replicas);
}

void topo_cmd_reassignment(struct buf *out, uint32_t partition, const struct topo_reassignment *w)
{
    char name[NAME_SIZE];
    struct buf value = {0};

    topo_put_nodes(&value, &w->replicas);
    topo_put_nodes(&value, &w->origin);
    topo_cmd_config_put(out, slice_str(setting_of(partition, name)), buf_slice(&value));
    buf_fini(&value);
}

void topo_cmd_reassignment_end(struct buf *out, uint32_t partition)
{
    char name[NAME_SIZE];

    topo_cmd_config_delete(out, slice_str(setting_of(partition, name)));
}

uint32_t topo_reassignment_partition(struct slice setting)
{
    int64_t index;

    if (!slice_begins_with(setting, SLICE_LIT(PREFIX)) ||
        !slice_to_i64(slice_of(setting.data + strlen(PREFIX), setting.len - strlen(PREFIX)), &index))
        return UINT32_MAX;
    return (uint32_t)index;
}
