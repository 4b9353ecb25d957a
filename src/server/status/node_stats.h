/* How the nodes are, for gomsgctl top, stat, why and check. Counters are told as they stand; the
 * reader makes rates of two answers. On a thread that may block, while the server is ready. */
#ifndef GM_SERVER_STATUS_NODE_STATS_H
#define GM_SERVER_STATUS_NODE_STATS_H

#include "server/status/node_query.h"

/* A row for each node: "node", "name" and "state", which is "away" (fenced), "silent", "leaving" (for
 * good), "drained" or "active". Those that answered have "uptime_ms" and all else that node_stats.c gathers.
 * Owned. */
json_t *server_node_stats(struct server *s);
json_t *server_own_node_stats(struct server *s); /* this node's row, without name and state */
void server_node_stats_report(struct server *s, struct buf *out); /* the answer to API_ASK_NODE_STATS */

/* The ids of the nodes that count as alive, and to which this one has no connection. Owned; any
 * thread. */
json_t *server_unreached(struct server *s);
/* Of the rows of server_node_stats: a node that answered, though `row`'s does not reach it; 0: none. */
long long node_stats_cut_from(const json_t *nodes, const json_t *row);

/* The `most` queues of the greatest weight above 0, the greatest first: "vhost", "name", "ready",
 * "unacked", "consumers", and "in" and "out" a second, null until they are known. Owned. */
typedef double node_stats_weigh_fn(const struct api_count *count);
json_t *server_heaviest_queues(struct server *s, const struct api_counts *counts, node_stats_weigh_fn *weigh,
                               unsigned most);
/* Of the answer of server_groups, the `most` groups with the greatest lag. Owned. */
json_t *server_laggards(const json_t *survey, unsigned most);

static inline long long node_stats_number(const json_t *row, const char *key)
{
    return json_integer_value(json_object_get(row, key));
}
static inline bool node_stats_flag(const json_t *row, const char *key)
{
    return json_is_true(json_object_get(row, key));
}
static inline const char *node_stats_text(const json_t *row, const char *key)
{
    const char *text = json_string_value(json_object_get(row, key));

    return text == NULL ? "" : text;
}

admin_handler admin_top; /* node_stats.c */
admin_handler admin_why; /* admin_why.c */
/* admin_check.c */
admin_handler admin_check_alive, admin_check_ready, admin_check_in_service, admin_check_healthy;
admin_handler admin_check_alarms, admin_check_local_alarms, admin_check_quorum_critical;
admin_handler admin_check_data, admin_check_listener, admin_check_lag, admin_check_backlog;

#endif
