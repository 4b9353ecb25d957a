/* What only a node itself knows: the counts of the queues that it leads, its clients, its condition.
 * The node that was asked by HTTP puts one question to all that are not fenced, itself included.
 *
 *   question                                         answer
 *   API_QUERY_COUNTS   ids (uvarints); none: all       queue_counts.c
 *   API_QUERY_CLIENTS   depth u8, name, user (lslices)  protocols/amqp/stats/client_list.h
 *   API_QUERY_CLOSE    name, user, reason (lslices)    how many (uvarint)
 *   API_QUERY_NODE                                     JSON: node_info.c
 *   API_QUERY_EXCHANGES                                    exchange_stats.c
 *   API_QUERY_GROUPS   kafka_groups.c                        protocols/kafka/coordinator/group_offsets_report.h
 *   API_QUERY_NODE_STATS                               JSON: node_stats.c
 *   API_QUERY_SINKS    server/topic_to_keys/sink_admin.c        the same
 *   API_QUERY_LAYOUT   server/redis_mode/private.h         the same
 *   API_QUERY_SPLIT    server/split/private.h              the same
 *   API_QUERY_HISTORY  sample_history.h                the same
 *   API_QUERY_LISTING  server/cluster_listing.c        JSON
 *   API_QUERY_CONSOLE  console.h                       JSON
 *   API_QUERY_SHOVELS  server/shovel/manager.c         JSON
 *   API_QUERY_POPS     server/pops/private.h           the same
 *   API_QUERY_POP_OUTCOMES  server/pops/ask_origin.c   the same; its handler must not block
 *   API_QUERY_CONSOLE_WRITE  console_write.c           the same */
#ifndef GM_SERVER_STATUS_NODE_QUERY_H
#define GM_SERVER_STATUS_NODE_QUERY_H

#include "server/common/context.h"

enum api_query {
    API_QUERY_COUNTS = 1,
    API_QUERY_CLIENTS,
    API_QUERY_CLOSE,
    API_QUERY_NODE,
    API_QUERY_EXCHANGES,
    API_QUERY_GROUPS,
    API_QUERY_NODE_STATS,
    API_QUERY_CONSOLE,
    API_QUERY_SINKS,
    API_QUERY_LAYOUT,
    API_QUERY_SPLIT,
    API_QUERY_HISTORY,
    API_QUERY_LISTING,
    API_QUERY_CONSOLE_WRITE,
    API_QUERY_SHOVELS,
    API_QUERY_POPS,
    API_QUERY_POP_OUTCOMES,
    API_QUESTIONS
};

enum { NODE_QUERY_WRITE_MS = 10000 }; /* how long the handler of API_QUERY_CONSOLE_WRITE may take */

/* Appends this node's answer; the reader is positioned after the query type. It may block. */
typedef int node_query_fn(struct server *s, struct reader *question, struct buf *out);
void node_query_put_json(struct buf *out, json_t *answer); /* takes it */

/* On the main thread. Create it and register the handlers of other folders before bus_start. Stop it
 * after the last request, while the workers and the bus run; free it after they stop. NULL is fine. */
struct node_queries *node_queries_new(struct server *s);
void node_queries_register(struct node_queries *a, enum api_query kind, node_query_fn *handler);
void node_queries_stop(struct node_queries *a);
void node_queries_free(struct node_queries *a);
/* Opens, in the background, the queues that a report had no time for. Any thread. */
void node_queries_open_queues(struct node_queries *a);

struct api_reports {
    struct api_report {
        uint32_t node;
        bool answered;
        struct buf bytes;
    } * of; /* owned */
    unsigned count;
    bool whole; /* all have answered */
};

/* Waits at most a second for the other nodes, except for a write. Frees the query buffer. */
void api_query_nodes(struct server *s, struct buf *question, struct api_reports *ret);
/* The same for one node; other nodes' reports have `answered` false. */
void api_query_node(struct server *s, uint32_t node, struct buf *question, struct api_reports *ret);
/* For a series of queries, to one node or with 0 to all. It skips the nodes in `silent` and adds those that
 * do not respond, so that the series waits for each only once. */
void api_query_responsive(struct server *s, uint32_t node, struct buf *silent, struct buf *question,
                          struct api_reports *ret);
void api_reports_fini(struct api_reports *reports);

#endif
