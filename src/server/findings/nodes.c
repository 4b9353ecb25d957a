/* Findings about nodes and the network between them. */
#include "cluster/bus/bus.h"
#include "server/findings/private.h"

#define NO_MAJORITY "writes and consumers are not served here: this node reaches no majority of the cluster"

static bool is_in_state(const json_t *node, const char *state)
{
    return strcmp(node_stats_text(node, "state"), state) == 0;
}

void diagnose_reach(struct diagnosis *q)
{
    struct topology_group group;
    json_t *n;
    size_t i;

    topology_group_get(q->server->topology, &group);
    if (server_is_clustered(q->server) && group.phase == TOPOLOGY_FORMING)
        finding_add(q, FINDING_NOT_READY, LEVEL_BAD,
                    "nothing can be written before this node is in a cluster", "%s", group.text);
    else if (!q->has_majority)
        finding_add_detail(finding_add(q, FINDING_NO_MAJORITY, LEVEL_BAD, ADVICE_NO_MAJORITY, NO_MAJORITY),
                           "the state of partitions, queues and groups is unknown");
    json_array_foreach (q->nodes, i, n)
        if (is_in_state(n, "silent"))
            finding_add_node(q, n, FINDING_NODE_UNREACHABLE, LEVEL_WARN, ADVICE_UNREACHABLE,
                             "other problems may be unknown: {nodes} {is|are} unreachable");
}

static void check_state(struct diagnosis *q, json_t *n)
{
    char advice[160];

    snprintf(advice, sizeof(advice), is_in_state(n, "leaving") ? ADVICE_LEAVING : ADVICE_DRAINED,
             (unsigned)node_stats_number(n, "node"));
    if (is_in_state(n, "away"))
        finding_add_node(q, n, FINDING_NODE_DOWN, LEVEL_BAD, ADVICE_NODE_DOWN,
                         "clients must use other nodes: {nodes} {is|are} down");
    else if (is_in_state(n, "leaving"))
        finding_add_node(q, n, FINDING_NODE_DRAINED, LEVEL_NOTE, advice,
                         "{nodes} is being drained, and then leaves the cluster permanently");
    else if (node_stats_flag(n, "is_drained"))
        finding_add_node(q, n, FINDING_NODE_DRAINED, LEVEL_NOTE, advice, "{nodes} is drained");
    if (node_stats_flag(n, "clock_off"))
        finding_add_node(q, n, FINDING_CLOCK_SKEW, LEVEL_BAD, ADVICE_CLOCK,
                         "fewer nodes can lead: the clock of {nodes} is off by more than 10 s");
}

static void report_cut(struct diagnosis *q, json_t *from, long long to)
{
    if (to != 0)
        finding_add_node(q, from, FINDING_NETWORK_CUT, LEVEL_BAD, ADVICE_NETWORK_CUT,
                         "replication and forwarded requests stall: {nodes} {has|have} no connection to node "
                         "%lld, though both are running",
                         to);
}

void diagnose_nodes(struct diagnosis *q)
{
    json_t *cuts = q->server->ops->network_cuts(q->server), *n, *cut;
    size_t i, k;

    json_array_foreach (q->nodes, i, n) {
        report_cut(q, n, node_stats_cut_from(q->nodes, n));
        json_array_foreach (cuts, k, cut)
            if (json_equal(json_array_get(cut, 0), json_object_get(n, "node")))
                report_cut(q, n, json_integer_value(json_array_get(cut, 1)));
        check_state(q, n);
    }
    json_decref(cuts);
}

/* A node with a new disk at a member's address does not count: that member may be lost. */
static bool has_refusal(struct server *s)
{
    struct bus_peer_info peers[64];
    unsigned count = s->bus == NULL ? 0 : bus_peers(s->bus, peers, ARRAY_LEN(peers));

    for (unsigned i = 0; i < count && i < ARRAY_LEN(peers); i++)
        if (peers[i].refused[0] != '\0' && !peers[i].wrong_node)
            return true;
    return false;
}

void diagnose_startup(struct diagnosis *q)
{
    struct server *s = q->server;
    json_t *health = s->ops->cluster_health(s, 0, NULL, NULL), *reason;
    struct topology_group group;
    size_t i;

    finding_add(q, FINDING_NOT_READY, LEVEL_BAD,
                has_refusal(s) ? "a connection between nodes is refused; see gomsgctl doctor"
                               : "wait; follow the progress with gomsgctl status",
                "this node is %s and serves no clients; partitions recovered: %u", s->ops->state_text(s),
                __atomic_load_n(&s->recovered, __ATOMIC_RELAXED));
    json_array_foreach (json_object_get(health, "reasons"), i, reason)
        finding_add(q, FINDING_NOT_READY, LEVEL_BAD,
                    "check the connections to the other nodes with gomsgctl doctor", "%s",
                    json_string_value(reason));
    topology_group_get(s->topology, &group);
    if (server_is_clustered(s) && group.phase != TOPOLOGY_FORMING && group.leader == 0 && !has_refusal(s))
        finding_add(q, FINDING_NO_MAJORITY, LEVEL_BAD, ADVICE_NO_MAJORITY, NO_MAJORITY);
    json_decref(health);
}
