/* Per-node statistics and message counters for the console's charts. Their cost is independent of the number
 * of keys and queues. The CONSOLE_STATS and CONSOLE_HISTORY queries have no fields. */
#include "metrics/metrics.h"
#include "server/api/console.h"
#include "server/status/node_history.h"

static void put(json_t *stats, const char *name, uint64_t number)
{
    json_object_set_new(stats, name, json_integer((json_int_t)number));
}

json_t *console_report_stats(struct server *s, struct reader *query)
{
    json_t *stats = server_own_node_stats(s), *amqp = api_notes_of_node(api_notes_of(s), s);

    (void)query;
    put(stats, "records_in", metrics_read(METRIC_STREAM_MESSAGES_IN));
    put(stats, "bytes_in", metrics_read(METRIC_STREAM_BYTES_IN));
    put(stats, "bytes_out", metrics_read(METRIC_STREAM_BYTES_OUT));
    put(stats, "published", (uint64_t)node_stats_number(amqp, "publish"));
    put(stats, "delivered", (uint64_t)node_stats_number(amqp, "deliver_get"));
    json_decref(amqp);
    return stats;
}

void api_console_pulse(struct api_request *r)
{
    const struct topology *v;
    struct buf query;
    json_t *nodes, *answer;
    bool whole;

    if (!console_require_verb(r, "status"))
        return;
    query = console_query(CONSOLE_STATS);
    nodes = console_query_all(r->server, &query, &whole);
    answer = json_pack("{s:o, s:b}", "nodes", nodes, "whole", whole);
    v = api_pin(r);
    put(answer, "topics", v->topics.count);
    put(answer, "queues", v->queues.count);
    api_unpin(r);
    api_reply(r, 200, answer);
}

json_t *console_report_history(struct server *s, struct reader *query)
{
    (void)query;
    return json_pack("{s:o}", "samples", node_history_json(api_notes_node_history(api_notes_of(s))));
}

void api_console_history(struct api_request *r)
{
    struct buf query;
    json_t *nodes;
    bool whole;

    if (!console_require_verb(r, "status"))
        return;
    query = console_query(CONSOLE_HISTORY);
    nodes = console_query_all(r->server, &query, &whole);
    whole &= json_array_size(nodes) >= api_pin(r)->nodes.count; /* fenced nodes are not queried */
    api_unpin(r);
    api_reply(r, 200, json_pack("{s:o, s:b}", "nodes", nodes, "whole", whole));
}
