#include "server/common/lost_partitions.h"

#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"

enum { NAMED_TOPICS_MAX = 100, PEERS_MAX = 64 };

bool partition_has_no_live_replica(const struct topology *v, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(v, partition);

    if (p == NULL || p->leader != 0)
        return false;
    for (unsigned i = 0; i < p->replica_count; i++)
        if (topo_node_alive(topo_node_find(v, p->members[i])))
            return false;
    return true;
}

/* ---- their topics ---- */

struct topic_search {
    const bool *partitions;
    json_t *names;
};

static bool collect_topic(const struct topo_topic *t, void *arg)
{
    const struct topic_search *search = arg;
    uint32_t i = 0;

    while (i < t->partitions && !search->partitions[topo_topic_home(t, i)])
        i++;
    if (i < t->partitions)
        json_object_setn_new(search->names, (const char *)t->name.data, t->name.len, json_true());
    return true;
}

void topic_names_collect_marked(const struct topology *v, const bool *partitions, json_t *names)
{
    topo_each_topic(v, collect_topic, &(struct topic_search){partitions, names});
}

void topic_names_collect(const struct topology *v, partition_filter *matches, json_t *names)
{
    bool *partitions = mem_calloc(v->total_partitions + 1, sizeof(*partitions));

    for (uint32_t i = 0; i < v->total_partitions; i++)
        partitions[i] = matches(v, i);
    topic_names_collect_marked(v, partitions, names);
    mem_free(partitions);
}

void topic_names_put(json_t *names, const char *prefix, struct buf *out)
{
    size_t count = 0;
    const char *name;
    json_t *unused;

    json_object_foreach (names, name, unused)
        if (count++ < NAMED_TOPICS_MAX)
            buf_printf(out, "%s%s", count == 1 ? prefix : ", ", name);
    if (count > NAMED_TOPICS_MAX)
        buf_printf(out, " and %zu more", count - NAMED_TOPICS_MAX);
}

/* ---- starting empty ---- */

static bool has_connected_replica(struct server *s, const struct topo_partition *p)
{
    struct bus_peer_info peers[PEERS_MAX];
    unsigned count = bus_peers(s->bus, peers, PEERS_MAX);
    struct topo_replica_set replicas = topo_replicas(p);

    for (unsigned i = 0; i < count && i < PEERS_MAX; i++)
        if (peers[i].control_up && topo_set_has(&replicas, peers[i].said_id))
            return true;
    return topo_set_has(&replicas, topology_node_id(s->topology));
}

bool partition_is_lost(struct server *s, const struct topology *v, uint32_t partition)
{
    return partition_has_no_live_replica(v, partition) && s->bus != NULL &&
           !has_connected_replica(s, topo_partition_at(v, partition));
}

static bool add_active_node(const struct topo_node *n, void *ids)
{
    if (n->state == TOPO_NODE_ACTIVE)
        buf_put_be32(ids, n->id);
    return true;
}

/* A replica that was being added has a partial copy, and one that was just reassigned away an old one. */
static uint32_t choose_node(const struct topology *v, const struct topo_partition *p, const struct buf *nodes)
{
    struct topo_replica_set candidates[2] = {topo_adding(p)};
    struct topo_reassignment last;

    if (topo_reassignment_get(v, p->index, p->replica_count, &last))
        candidates[1] = last.origin;
    for (const struct topo_replica_set *set = candidates; set < candidates + ARRAY_LEN(candidates); set++)
        for (unsigned i = 0; i < set->count; i++)
            if (topo_node_alive(topo_node_find(v, set->nodes[i])))
                return set->nodes[i];
    return be32_get(nodes->data + p->index % (nodes->len / 4) * 4);
}

/* The controller adds the other replicas and balances them. */
static void put_empty_replica(const struct topo_partition *p, uint32_t node, struct buf *changes)
{
    const struct topo_replica_set only = {.count = 1, .nodes = {node}};
    const struct topo_partition_change c = {.index = p->index,
                                            .version = p->version,
                                            .leader = node,
                                            .unclean = true,
                                            .replicas = only,
                                            .insync = only};

    buf_put(changes, &c, sizeof(c));
}

uint32_t lost_partitions_start_empty(struct server *s, uint32_t partition, bool unless_connected)
{
    const struct topology *v = topology_pin(s->topology);
    struct topology_proposal proposal = {0};
    struct buf nodes = {0}, changes = {0};
    const struct topo_partition *p;
    uint32_t count = 0;

    topo_each_node(v, add_active_node, &nodes);
    for (uint32_t i = 0; nodes.len != 0 && (p = topo_partition_at(v, i)) != NULL; i++) {
        if ((partition != UINT32_MAX && partition != i) || !partition_has_no_live_replica(v, i) ||
            (unless_connected && has_connected_replica(s, p)))
            continue;
        put_empty_replica(p, choose_node(v, p, &nodes), &changes);
        count++;
    }
    topology_unpin(s->topology);
    if (count != 0) {
        topo_cmd_partition_change(&proposal.command, topology_node_id(s->topology),
                                  (const void *)changes.data, count);
        if (topology_propose_wait(s->topology, &proposal) != 0)
            count = (uint32_t)proposal.id; /* each change succeeds or fails on its own */
        diag_warn("partitions without a running replica start empty", "partitions=%u", count);
    }
    buf_fini(&proposal.command);
    buf_fini(&changes);
    buf_fini(&nodes);
    return count;
}
