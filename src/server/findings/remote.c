/* Findings about the standby cluster and the bucket. */
#include "cluster/topology/cluster_link.h"
#include "server/common/lost_partitions.h"
#include "server/findings/private.h"
#include "server/link/link.h"
#include "server/shovel/shovel.h"

static void report_held_shovels(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    const char *reason =
        shovels_are_defined(v) || links_are_outdated(v) ? links_hold_reason(q->server, v) : NULL;

    topology_unpin(q->server->topology);
    if (reason != NULL)
        finding_add(q, FINDING_LINK, LEVEL_WARN, "", "shovels and federation links are %s", reason);
}

static void report_topics_behind(struct diagnosis *q)
{
    json_t *topics = json_object();

    topic_names_collect(topology_pin(q->server->topology), link_partition_is_behind, topics);
    topology_unpin(q->server->topology);
    if (json_object_size(topics) != 0) {
        struct finding *f =
            finding_add(q, FINDING_LINK, LEVEL_WARN, "on the source, see gomsgctl why writes",
                        "the recovery point may lack records of partitions that are offline on the source");

        topic_names_put(topics, "; affected topics: ", &f->details);
    }
    json_decref(topics);
}

void diagnose_link(struct diagnosis *q)
{
    json_t *rows = admin_link_list(q->server, 0, NULL, NULL);
    const char *name = "", *role = "source", *state = "following", *problem = "";
    json_int_t lag_us = -1, lag_bytes = 0;
    struct cluster_link link;

    topo_cluster_link(topology_pin(q->server->topology), &link);
    topology_unpin(q->server->topology);
    (void)json_unpack(rows, "[{s:s, s:s, s:s, s:s, s?I, s?I}]", "name", &name, "role", &role, "state", &state,
                      "problem", &problem, "lag_us", &lag_us, "lag_bytes", &lag_bytes);
    if (link_is_replaced(&link))
        finding_add(
            q, FINDING_LINK, LEVEL_WARN,
            "use the other cluster; if this cluster is production, run gomsgctl link release; a later "
            "rejoin discards what it then accepts",
            "this cluster refuses writes and AMQP connections, and its shovels are held because the "
            "other cluster was promoted");
    else if (strcmp(role, "source") != 0)
        finding_add(q, FINDING_LINK, LEVEL_NOTE, ADVICE_STANDBY,
                    "this cluster is a standby, and refuses writes and AMQP connections");
    else
        report_held_shovels(q);
    report_topics_behind(q);
    if (strcmp(state, "following") != 0 && (strcmp(state, "lagging") != 0 || problem[0] != '\0'))
        finding_add(q, FINDING_LINK, LEVEL_WARN, problem[0] != '\0' ? "" : ADVICE_LINK_LAG,
                    "link %s is %s%s%s", name, state, problem[0] != '\0' ? ": " : "", problem);
    if (lag_us >= 0 && strcmp(state, "interrupted") == 0) /* the source's log ends are unknown */
        finding_add(q, FINDING_STANDBY_LAG, LEVEL_WARN, "", "the standby is %.1f s behind",
                    (double)lag_us / 1e6);
    else if (lag_us >= 0)
        finding_add(q, FINDING_STANDBY_LAG, lag_us / 1000 > LINK_LAG_WARNING_MS ? LEVEL_WARN : LEVEL_OK,
                    lag_us / 1000 > LINK_LAG_WARNING_MS ? ADVICE_LINK_LAG : "",
                    "the standby is %.1f s and about %lld bytes behind", (double)lag_us / 1e6,
                    (long long)lag_bytes);
    json_decref(rows);
}

void diagnose_bucket(struct diagnosis *q)
{
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        const char *failure = json_string_value(node_fact(n, "bucket_failure"));

        if (failure != NULL)
            finding_add_figure(finding_add_node(q, n, FINDING_BUCKET, LEVEL_WARN, ADVICE_BUCKET,
                                                "uploads and reads of old records wait: requests to the "
                                                "bucket have just failed on {nodes}"),
                               "reports: %s", failure);
    }
}
