/* Findings about AMQP publishers, queues and the outbox. */
#include "partition/standby.h"
#include "protocols/amqp/stats/client_list.h"
#include "server/findings/private.h"

enum { OUTBOX_SLOW_S = 5 };

/* Does not count clients without the connection.blocked capability. */
static unsigned count_blocked(struct server *s)
{
    struct api_reports reports;
    struct buf query = {0};
    unsigned blocked = 0;

    buf_put_u8(&query, API_QUERY_CLIENTS);
    buf_put_u8(&query, AMQP_CLIENT_LIST_CONNECTIONS);
    buf_put_lslice(&query, SLICE_NONE);
    buf_put_lslice(&query, SLICE_NONE);
    api_query_nodes(s, &query, &reports);
    for (unsigned i = 0; i < reports.count; i++) {
        struct reader r = reader_of(buf_slice(&reports.of[i].bytes));
        struct amqp_client_list_record record;
        struct amqp_connection_info c;

        while (amqp_client_list_next(&r, &record)) {
            amqp_client_list_connection(record.bytes, &c);
            blocked += c.blocked != 0;
        }
    }
    api_reports_fini(&reports);
    return blocked;
}

/* A node with a full disk that leads nothing still forwards publishes (amqp/alarm.c). */
static const char *blocking_cause(const json_t *n)
{
    bool leads = node_stats_number(n, "leads") != 0;

    if (leads && node_stats_flag(n, "disk_full"))
        return "are blocked: {nodes} {is|are} low on disk";
    if (leads && has_exhausted(n, ENGINE_QUEUES, ENGINE_DISK))
        return "are blocked: the disk budget of queues is exhausted on {nodes}";
    if (!node_stats_flag(n, "queue_memory_alarm"))
        return NULL;
    return node_stats_flag(n, "memory_short")
               ? "whose messages stay in memory are blocked: {nodes} {is|are} low on memory"
               : "are blocked: the memory budget of queues is exhausted on {nodes}";
}

/* Uses the finding about an exhausted budget, if the list has it. */
static struct finding *report_blocked(struct diagnosis *q, json_t *n, const char *cause)
{
    for (uint32_t i = 0; i < q->count; i++)
        if (q->findings[i].kind != FINDING_PUBLISHERS_BLOCKED && strstr(q->findings[i].text, cause) != NULL)
            return &q->findings[i];
    return finding_add_node(q, n, FINDING_PUBLISHERS_BLOCKED, LEVEL_BAD,
                            "they resume automatically when there is room; see gomsgctl why",
                            "AMQP publishers %s", cause);
}

void diagnose_publishers(struct diagnosis *q)
{
    unsigned blocked = q->is_periodic ? 0 : count_blocked(q->server);
    struct finding *f = NULL;
    json_t *n;
    size_t i;

    if (!q->has_majority)
        f = finding_add(q, FINDING_PUBLISHERS_BLOCKED, LEVEL_BAD,
                        "they resume automatically when it reaches a majority",
                        "AMQP publishers are blocked: this node is cut off");
    json_array_foreach (q->nodes, i, n)
        if (q->has_majority && blocking_cause(n) != NULL)
            f = report_blocked(q, n, blocking_cause(n));
    if (f != NULL)
        finding_add_detail(f, "connections notified: %u", blocked);
    else if (blocked != 0)
        finding_add(q, FINDING_PUBLISHERS_BLOCKED, LEVEL_WARN, "try again: the cause may just have ended",
                    "AMQP connections that are blocked: %u", blocked);
}

static double backlog_score(const struct api_count *c)
{
    return c->stream || (c->consumers != 0 && c->now.ready < BACKLOG) ? 0 : (double)c->now.ready;
}

static void explain_queue(struct diagnosis *q, const json_t *queue)
{
    long long ready = node_stats_number(queue, "ready"), in = node_stats_number(queue, "in"),
              out = node_stats_number(queue, "out");
    char what[600];

    snprintf(what, sizeof(what), "queue %s of virtual host %s has %lld ready", node_stats_text(queue, "name"),
             node_stats_text(queue, "vhost"), ready);
    if (node_stats_number(queue, "consumers") == 0 && out == 0)
        finding_add(q, FINDING_QUEUE_BACKLOG, ready < BACKLOG ? LEVEL_NOTE : LEVEL_WARN,
                    "start a consumer, or limit the queue's length with a policy", "%s and no consumer",
                    what);
    else if (json_is_null(json_object_get(queue, "out")))
        finding_add(q, FINDING_QUEUE_BACKLOG, LEVEL_NOTE,
                    "try again in a few seconds, when its rates are known", "%s", what);
    else if (out == 0)
        finding_add(q, FINDING_QUEUE_STUCK, LEVEL_WARN, ADVICE_QUEUE_STUCK,
                    "%s; its consumers hold %lld and acknowledge none", what,
                    node_stats_number(queue, "unacked"));
    else if (in >= out)
        finding_add(q, FINDING_QUEUE_BACKLOG, LEVEL_WARN, "add consumers, or raise their prefetch",
                    "%s; %lld messages per second arrive and %lld leave", what, in, out);
    else
        finding_add(q, FINDING_QUEUE_BACKLOG, LEVEL_NOTE, "wait, or add consumers",
                    "%s, and will be empty in about %lld s", what, ready / (out - in));
}

struct queue_walk {
    struct diagnosis *q;
    unsigned stuck;
};

/* A backlog has its own finding. One long job in an otherwise empty queue delays nothing. */
static void check_consumers(const struct topo_queue *queue, const struct api_count *c, void *arg)
{
    struct queue_walk *walk = arg;
    uint64_t progress = c->now.events[AMQP_EVENT_ACK] + c->now.events[AMQP_EVENT_DELIVER_NO_ACK];
    int64_t ms;

    if (c->consumers == 0 || c->now.unacked == 0 || c->now.ready + c->now.unacked <= c->consumers ||
        backlog_score(c) != 0)
        return;
    ms = progress_stalled_ms(walk->q->server, FINDING_QUEUE_STUCK, queue->name, queue->id, (int64_t)progress);
    if (ms >= stall_limit_ms(walk->q->server) && walk->stuck++ < NAMED_MAX)
        finding_add(walk->q, FINDING_QUEUE_STUCK, LEVEL_WARN, ADVICE_QUEUE_STUCK,
                    "queue %.*s of virtual host %.*s is stuck with %llu ready: its consumers hold %llu and "
                    "have acknowledged none for %lld s",
                    (int)queue->name.len, (const char *)queue->name.data, (int)queue->vhost.len,
                    (const char *)queue->vhost.data, (unsigned long long)c->now.ready,
                    (unsigned long long)c->now.unacked, (long long)ms / 1000);
}

static void check_progress(struct diagnosis *q, const struct api_counts *counts)
{
    const struct topology *v = topology_pin(q->server->topology);
    struct api_totals sum = {0};

    api_counts_each(counts, v, SLICE_NONE, check_consumers, &(struct queue_walk){.q = q});
    api_counts_add(counts, v, SLICE_NONE, &sum);
    topology_unpin(q->server->topology);
    if (sum.unknown != 0)
        finding_add_detail(finding_add(q, FINDING_QUEUES_UNKNOWN, LEVEL_NOTE, "see gomsgctl queue list",
                                       "the backlog of some queues is unknown"),
                           "queues without a count: %llu", (unsigned long long)sum.unknown);
}

void diagnose_queues(struct diagnosis *q)
{
    struct api_counts counts;
    json_t *queues, *queue;
    size_t i;

    if (!q->has_majority ||
        partitions_are_standby(q->server->partitions)) /* its consumers are on the source */
        return;
    diagnose_pops(q);
    api_counts_ask(q->server, NULL, 0, &counts);
    check_progress(q, &counts);
    queues = server_heaviest_queues(q->server, &counts, backlog_score, NAMED_MAX + 1);
    json_array_foreach (queues, i, queue) {
        if (i < NAMED_MAX)
            explain_queue(q, queue);
        else
            finding_add(q, FINDING_QUEUE_BACKLOG, LEVEL_NOTE, "see gomsgctl queue list",
                        "further queues have messages waiting");
    }
    json_decref(queues);
    api_counts_fini(&counts);
}

void diagnose_outbox(struct diagnosis *q)
{
    const char *advice = "check whether the target is full or has no leader; see gomsgctl outbox list";
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        const json_t *outbox = json_object_get(n, "outbox"), *worst = json_object_get(outbox, "worst");
        bool full = node_stats_number(outbox, "full") != 0;

        if (full || node_stats_number(worst, "age") >= OUTBOX_SLOW_S)
            finding_add(q, FINDING_OUTBOX, full ? LEVEL_BAD : LEVEL_WARN, advice,
                        "the outbox for %s %s %s on node %lld; waiting there: %lld, for %lld s",
                        node_stats_text(worst, "kind"), node_stats_text(worst, "target"),
                        full ? "is full" : "is behind", node_stats_number(n, "node"),
                        node_stats_number(worst, "waiting"), node_stats_number(worst, "age"));
    }
}
