/* Findings about partitions and pauses. */
#include "cluster/topology/empty_replicas.h"
#include "cluster/topology/partition.h"
#include "server/common/lost_partitions.h"
#include "server/findings/private.h"

static void report_corruption(void *diagnosis, const char *what)
{
    struct diagnosis *q = diagnosis;

    if (q->count < 50)
        finding_add(q, FINDING_CORRUPT_DATA, LEVEL_BAD, ADVICE_CORRUPT, "%s", what);
}

static void check_node(struct diagnosis *q, json_t *n)
{
    long long corrupt = json_integer_value(node_fact(n, "corrupt_replicas"));
    json_t *pause;
    size_t i;

    if (corrupt != 0)
        finding_add_figure(finding_add_node(q, n, FINDING_CORRUPT_REPLICA, LEVEL_BAD, ADVICE_CORRUPT_REPLICA,
                                            "some data has fewer copies: replicas on {nodes} are corrupt"),
                           "has %lld", corrupt);
    if (node_stats_flag(n, "paused"))
        finding_add_node(q, n, FINDING_PAUSED, LEVEL_WARN, "CLIENT UNPAUSE on that node ends it",
                         "Redis clients of {nodes} are paused by CLIENT PAUSE");
    json_array_foreach (json_object_get(n, "pauses"), i, pause)
        finding_add_node(q, n, FINDING_PAUSED, LEVEL_WARN, "it resumes when that ends",
                         "%s on {nodes} is paused by %s",
                         node_stats_flag(pause, "blocks_clients") ? "access to keys" : "key expiry",
                         node_stats_text(pause, "reason"));
}

static void report_awaited_keys(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    const struct topo_partition *p;
    unsigned named = 0;

    for (uint32_t i = 0; named < NAMED_MAX && (p = topo_partition_at(v, i)) != NULL; i++) {
        struct topo_replica_set awaited = topo_awaited_for_keys(v, p);

        if (awaited.count == 0)
            continue;
        named++;
        finding_add(
            q, FINDING_PARTITIONS_OFFLINE, LEVEL_BAD,
            "resume or reconnect that node; the partition continues without its keys once the node "
            "is stopped or has been down for cluster.replace_after",
            "some keys are unavailable: partition %u waits for node %u, which may still have the cached keys",
            i, awaited.nodes[0]);
    }
    topology_unpin(q->server->topology);
}

static void report_lost_partitions(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    json_t *topics = json_object();
    bool *is_lost = mem_calloc(v->total_partitions + 1, sizeof(*is_lost));
    unsigned lost = 0, general = 0;

    for (uint32_t i = 0; i < v->total_partitions; i++) {
        is_lost[i] = partition_is_lost(q->server, v, i);
        if (is_lost[i]) {
            lost++;
            general += topo_partition_is_general(v, i);
        }
    }
    if (lost != 0 && q->has_majority) {
        struct finding *f =
            finding_add(q, FINDING_PARTITIONS_OFFLINE, LEVEL_BAD, ADVICE_NO_REPLICA,
                        "some data is unavailable: %u partitions have no running replica", lost);

        if (general != 0)
            finding_add_detail(f, "%u of them hold keys, queues and groups", general);
        topic_names_collect_marked(v, is_lost, topics);
        topic_names_put(topics, "; affected topics: ", &f->details);
    }
    topology_unpin(q->server->topology);
    json_decref(topics);
    mem_free(is_lost);
}

void diagnose_partitions(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    uint32_t offline = 0, too_few = 0, behind = 0;
    const struct topo_partition *p;

    /* Without a majority the topology is stale. */
    for (uint32_t i = 0; q->has_majority && (p = topo_partition_at(v, i)) != NULL; i++) {
        offline += p->leader == 0;
        too_few += p->leader != 0 && topo_insync(p).count < topo_partition_min_insync(v, p);
        behind += p->leader != 0 && topo_insync(p).count < p->replica_count;
    }
    if (offline != 0)
        finding_add(q, FINDING_PARTITIONS_OFFLINE, LEVEL_BAD, ADVICE_NO_LEADER,
                    "some data is unavailable: %u partitions have no leader", offline);
    if (too_few != 0)
        finding_add(q, FINDING_FEW_IN_SYNC, LEVEL_BAD, ADVICE_FEW_IN_SYNC,
                    "quorum writes are refused: %u partitions have fewer than min_insync replicas in sync",
                    too_few);
    if (behind != 0)
        finding_add(q, FINDING_OUT_OF_SYNC, LEVEL_WARN,
                    "they catch up automatically when their nodes are back; see gomsgctl partition list",
                    "some data has fewer copies: %u partitions lack a replica", behind);
    (void)server_damage(q->server, v, report_corruption, q);
    topology_unpin(q->server->topology);
}

void diagnose_writes(struct diagnosis *q)
{
    json_t *n;
    size_t i;

    report_awaited_keys(q);
    report_lost_partitions(q);
    diagnose_partitions(q);
    json_array_foreach (q->nodes, i, n)
        check_node(q, n);
}
