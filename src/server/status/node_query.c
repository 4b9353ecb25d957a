/* Sends queries to other nodes and responds to theirs. Responses are built on a dedicated thread, because
 * they wait for workers and partitions. That thread also opens the queues that a report had no time for, and
 * samples counters for rates. Console writes wait for commits, and clients wait for key transfers, so
 * each of these has its own queue and thread. */
#include "server/status/node_query.h"

#include <semaphore.h>

#include "base/clock.h"
#include "base/service_thread.h"
#include "cluster/rpc/broadcast.h"
#include "protocols/amqp/stats/client_list.h"
#include "server/status/kafka_groups.h"
#include "server/status/status.h"

enum { TIMEOUT_MS = 1000, QUERIES_MAX = 64, READY_POLL_US = 500000 };
/* A write that was queued for too long is dropped, so that it does not start after its sender's timeout. */
enum { WRITE_QUEUED_MS = 4000, WRITE_TIMEOUT_MS = WRITE_QUEUED_MS + NODE_QUERY_WRITE_MS + TIMEOUT_MS };

struct query_queue {
    struct mutex lock;
    struct list queries GUARDED_BY(lock);
    unsigned waiting GUARDED_BY(lock);
    struct service_thread thread;
};

struct node_queries {
    struct server *server;
    struct bus *bus; /* NULL: a standalone node */
    node_query_fn *handlers[API_QUESTIONS];
    struct query_queue reports, writes, transfers;
    bool opens;                /* atomic: a report left queues unopened */
    struct api_notes *sampler; /* owned */
    uint64_t sample_due_us;    /* reports thread only */
};

struct question {
    struct list node;
    struct bus *bus;
    struct bus_request *request;
    struct buf bytes, answer;
    uint64_t expires_us;
    int err;
};

static bool is_write(struct slice query)
{
    return query.len != 0 && query.data[0] == API_QUERY_CONSOLE_WRITE;
}

static struct worker *data_worker(const struct server *s)
{
    return workers_extra(s->workers, 1);
}

struct api_notes *api_notes_of(const struct server *s)
{
    return s->queries->sampler;
}

/* ---- responding ---- */

void node_query_put_json(struct buf *out, json_t *answer)
{
    size_t len = json_dumpb(answer, NULL, 0, JSON_COMPACT);

    buf_advance(out, json_dumpb(answer, (char *)buf_reserve(out, len), len, JSON_COMPACT));
    json_decref(answer);
}

void node_queries_open_queues(struct node_queries *a)
{
    __atomic_store_n(&a->opens, true, __ATOMIC_RELAXED);
    (void)service_thread_wake(&a->reports.thread);
}

static int report_counts(struct server *s, struct reader *question, struct buf *out)
{
    if (api_counts_report(s, question, out))
        node_queries_open_queues(s->queries);
    return 0;
}

static int report_clients(struct server *s, struct reader *question, struct buf *out)
{
    enum amqp_client_list_depth depth = reader_u8(question);
    struct slice name = reader_lslice(question), user = reader_lslice(question);

    if (question->bad)
        return ERR_MALFORMED;
    amqp_client_list_take(s->amqp, &(struct amqp_conn_filter){.name = name, .user = user}, depth, out);
    return 0;
}

static int close_clients(struct server *s, struct reader *question, struct buf *out)
{
    struct slice name = reader_lslice(question), user = reader_lslice(question);

    if (question->bad)
        return ERR_MALFORMED;
    buf_put_uvarint(out,
                    amqp_client_list_close(s->amqp, &(struct amqp_conn_filter){.name = name, .user = user},
                                           reader_lslice(question)));
    return 0;
}

static int report_node(struct server *s, struct reader *question, struct buf *out)
{
    (void)question;
    node_query_put_json(out, api_node_facts(s));
    return 0;
}

static int report_exchanges(struct server *s, struct reader *question, struct buf *out)
{
    (void)question;
    api_notes_of_flows(s->queries->sampler, s, out);
    return 0;
}

static int report(struct node_queries *a, struct slice question, struct buf *out)
{
    struct reader r = reader_of(question);
    unsigned kind = reader_u8(&r);

    if (r.bad)
        return ERR_MALFORMED;
    if (kind >= API_QUESTIONS || a->handlers[kind] == NULL)
        return ERR_UNSUPPORTED;
    return a->handlers[kind](a->server, &r, out);
}

static void reply(struct worker *w, void *arg)
{
    struct question *q = arg;

    (void)w;
    bus_reply(q->bus, q->request, q->err, buf_slice(&q->answer));
}

/* False: no question is waiting. */
static bool answer_next(struct node_queries *a, struct query_queue *queue)
{
    struct question *q = NULL;

    mutex_lock(&queue->lock);
    if (queue->waiting != 0) {
        q = CONTAINER_OF(list_pop_front(&queue->queries), struct question, node);
        queue->waiting--;
    }
    mutex_unlock(&queue->lock);
    if (q == NULL)
        return false;
    if (service_thread_is_stopping(&queue->thread) || clock_mono_us() > q->expires_us)
        q->err = ERR_CLOSED;
    else
        q->err = report(a, buf_slice(&q->bytes), &q->answer);
    worker_run(data_worker(a->server), reply, q);
    buf_fini(&q->bytes);
    buf_fini(&q->answer);
    mem_free(q);
    return true;
}

/* Returns when the next one is due. */
static uint64_t sample_if_due(struct node_queries *a)
{
    if (clock_mono_us() >= a->sample_due_us) {
        bool ready = __atomic_load_n(&a->server->state, __ATOMIC_ACQUIRE) == SERVER_READY;
        uint64_t rest_us = ready ? api_notes_take(a->sampler, a->server) : READY_POLL_US;

        a->sample_due_us = clock_mono_us() + rest_us;
    }
    return a->sample_due_us;
}

static uint64_t step(void *arg)
{
    struct node_queries *a = arg;
    uint64_t due_us = sample_if_due(a);
    struct buf unused = {0};

    if (answer_next(a, &a->reports))
        return SERVICE_AGAIN;
    if (__atomic_exchange_n(&a->opens, false, __ATOMIC_RELAXED))
        (void)report(a, slice_of(&(uint8_t){API_QUERY_COUNTS}, 1), &unused);
    buf_fini(&unused);
    return due_us;
}

static uint64_t write_step(void *arg)
{
    struct node_queries *a = arg;

    return answer_next(a, &a->writes) ? SERVICE_AGAIN : SERVICE_IDLE;
}

static uint64_t transfer_step(void *arg)
{
    struct node_queries *a = arg;

    return answer_next(a, &a->transfers) ? SERVICE_AGAIN : SERVICE_IDLE;
}

static struct query_queue *queue_for(struct node_queries *a, struct slice query)
{
    if (query.len != 0 && (query.data[0] == API_QUERY_LAYOUT || query.data[0] == API_QUERY_SPLIT))
        return &a->transfers;
    return is_write(query) ? &a->writes : &a->reports;
}

static void answer_at_once(struct node_queries *a, struct bus_request *request, struct slice query)
{
    struct buf answer = {0};
    int err = report(a, query, &answer);

    bus_reply(a->bus, request, err, buf_slice(&answer));
    buf_fini(&answer);
}

static void on_query(void *arg, const struct bus_peer *from, struct bus_request *request,
                     struct slice payload)
{
    struct node_queries *a = arg;
    struct query_queue *queue = queue_for(a, payload);
    struct question *q = NULL;

    (void)from;
    if (request == NULL)
        return;
    if (payload.len != 0 && payload.data[0] == API_QUERY_POP_OUTCOMES) { /* also while the node stops */
        answer_at_once(a, request, payload);
        return;
    }
    mutex_lock(&queue->lock);
    if (!service_thread_is_stopping(&queue->thread) && queue->waiting < QUERIES_MAX &&
        __atomic_load_n(&a->server->state, __ATOMIC_ACQUIRE) == SERVER_READY) {
        q = mem_zalloc(sizeof(*q));
        q->bus = a->bus;
        q->request = request;
        q->expires_us = is_write(payload) ? clock_mono_us() + WRITE_QUEUED_MS * UINT64_C(1000) : UINT64_MAX;
        buf_put_slice(&q->bytes, payload);
        list_push_back(&queue->queries, &q->node);
        queue->waiting++;
        (void)service_thread_wake(&queue->thread);
    }
    mutex_unlock(&queue->lock);
    if (q == NULL)
        bus_reply(a->bus, request, ERR_BUSY, SLICE_NONE);
}

static void query_queue_init(struct node_queries *a, struct query_queue *queue, const char *name,
                             service_step_fn *fn)
{
    mutex_init(&queue->lock);
    list_init(&queue->queries);
    service_thread_init(&queue->thread, name, fn, a);
}

static void query_queue_stop(struct node_queries *a, struct query_queue *queue)
{
    service_thread_stop(&queue->thread);
    while (answer_next(a, queue))
        continue;
}

static void query_queue_fini(struct query_queue *queue)
{
    service_thread_fini(&queue->thread);
    mutex_fini(&queue->lock);
}

struct node_queries *node_queries_new(struct server *s)
{
    struct node_queries *a = mem_zalloc(sizeof(*a));

    a->server = s;
    a->sampler = api_notes_new();
    a->bus = s->bus;
    node_queries_register(a, API_QUERY_COUNTS, report_counts);
    node_queries_register(a, API_QUERY_CLIENTS, report_clients);
    node_queries_register(a, API_QUERY_CLOSE, close_clients);
    node_queries_register(a, API_QUERY_NODE, report_node);
    node_queries_register(a, API_QUERY_EXCHANGES, report_exchanges);
    node_queries_register(a, API_QUERY_GROUPS, server_groups_report);
    node_queries_register(a, API_QUERY_HISTORY, api_history_report);
    query_queue_init(a, &a->reports, "reports", step);
    query_queue_init(a, &a->writes, "console-writes", write_step);
    query_queue_init(a, &a->transfers, "key-transfer", transfer_step);
    CHECK(service_thread_wake(&a->reports.thread));
    if (a->bus != NULL)
        bus_handle(a->bus, BUS_REPORT, on_query, a);
    return a;
}

void node_queries_register(struct node_queries *a, enum api_query kind, node_query_fn *handler)
{
    CHECK(a->handlers[kind] == NULL);
    a->handlers[kind] = handler;
}

void node_queries_stop(struct node_queries *a)
{
    if (a == NULL)
        return;
    query_queue_stop(a, &a->transfers);
    query_queue_stop(a, &a->writes);
    query_queue_stop(a, &a->reports);
}

void node_queries_free(struct node_queries *a)
{
    if (a == NULL)
        return;
    api_notes_free(a->sampler);
    query_queue_fini(&a->transfers);
    query_queue_fini(&a->writes);
    query_queue_fini(&a->reports);
    mem_free(a);
}

/* ---- querying ---- */

struct query {
    struct broadcast broadcast;
    sem_t done;
};

static void query_done(struct broadcast *b)
{
    sem_post(&CONTAINER_OF(b, struct query, broadcast)->done);
}

static void query_send(struct worker *w, void *broadcast)
{
    (void)broadcast_send(broadcast, w);
}

struct recipients {
    struct broadcast *broadcast;
    const struct buf *silent;
    uint32_t self, only;
};

static bool add_recipient(const struct topo_node *n, void *arg)
{
    const struct recipients *to = arg;
    bool wanted = n->id != to->self && n->state != TOPO_NODE_FENCED && (to->only == 0 || to->only == n->id);

    for (struct reader r = reader_of(buf_slice(to->silent)); wanted && reader_left(&r) != 0;)
        wanted = reader_be32(&r) != n->id;
    if (wanted)
        broadcast_add(to->broadcast, n);
    return true;
}

void api_query_responsive(struct server *s, uint32_t node, struct buf *silent, struct buf *question,
                          struct api_reports *ret)
{
    struct query q = {
        .broadcast = {.bus = s->queries->bus,
                      .type = BUS_REPORT,
                      .request = *question,
                      .timeout_ms = is_write(buf_slice(question)) ? WRITE_TIMEOUT_MS : TIMEOUT_MS,
                      .done = query_done}};
    struct broadcast *b = &q.broadcast;
    uint32_t self = topology_node_id(s->topology);
    const struct topology *v = topology_pin(s->topology);

    *question = (struct buf){0};
    if (b->bus != NULL)
        topo_each_node(v, add_recipient, &(struct recipients){b, silent, self, node});
    topology_unpin(s->topology);
    *ret = (struct api_reports){.of = mem_calloc(b->count + 1, sizeof(*ret->of)), .count = b->count + 1};
    ret->of[0].node = self;
    CHECK(sem_init(&q.done, 0, 0) == 0);
    if (b->count != 0)
        worker_run(data_worker(s), query_send, b);
    if (node == 0 || node == self)
        ret->whole = ret->of[0].answered = report(s->queries, buf_slice(&b->request), &ret->of[0].bytes) == 0;
    while (b->count != 0 && sem_wait(&q.done) < 0)
        continue;
    for (unsigned i = 0; i < b->count; i++) {
        struct broadcast_target *t = &b->targets[i];

        ret->of[i + 1] = (struct api_report){t->node_id, t->answered, t->reply};
        if (!t->answered)
            buf_put_be32(silent, t->node_id);
        t->reply = (struct buf){0};
    }
    ret->whole = ret->whole && silent->len == 0;
    sem_destroy(&q.done);
    broadcast_fini(b);
}

void api_query_node(struct server *s, uint32_t node, struct buf *question, struct api_reports *ret)
{
    struct buf silent = {0};

    api_query_responsive(s, node, &silent, question, ret);
    buf_fini(&silent);
}

void api_query_nodes(struct server *s, struct buf *question, struct api_reports *ret)
{
    api_query_node(s, 0, question, ret);
}

void api_reports_fini(struct api_reports *reports)
{
    for (unsigned i = 0; i < reports->count; i++)
        buf_fini(&reports->of[i].bytes);
    mem_free(reports->of);
}
