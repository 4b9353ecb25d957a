/* The link's worker holds the partition locks during a pause, because it never waits for anything that needs
 * them. */
#include "partition/backup_pause.h"
#include "server/link/private.h"

enum { PAUSE_MAX_MS = 1000 };

struct node_request {
    struct link_query query;
    struct mail mail;
    struct bg_job sync;
    struct links *links;
    struct bus_request *req;
    struct buf payload;
    uint64_t topology_index; /* on arrival */
    uint8_t step;
};

static void respond(struct node_request *n, int err, struct slice response)
{
    struct links *l = n->links;

    bus_reply(l->bus, n->req, err, response);
    buf_fini(&n->query.ready);
    buf_fini(&n->query.result);
    buf_fini(&n->payload);
    mem_free(n);
    __atomic_sub_fetch(&l->running, 1, __ATOMIC_SEQ_CST);
}

/* NULL: it was refused. */
static struct node_request *accept_request(struct links *l, struct bus_request *req, struct slice payload,
                                           uint8_t last_step)
{
    struct node_request *n = mem_zalloc(sizeof(*n));
    struct reader in;

    __atomic_add_fetch(&l->running, 1, __ATOMIC_SEQ_CST);
    n->links = l;
    n->req = req;
    buf_put_slice(&n->payload, payload);
    in = reader_of(buf_slice(&n->payload));
    n->step = reader_u8(&in);
    n->query.role = (enum link_role)reader_u8(&in);
    n->query.point = reader_be64(&in);
    n->query.ends = reader_slice(&in, reader_left(&in));
    if (n->query.point == 0 || n->step > last_step)
        respond(n, ERR_MALFORMED, SLICE_NONE);
    else if (__atomic_load_n(&l->stopping, __ATOMIC_SEQ_CST) ||
             __atomic_load_n(&l->replication, __ATOMIC_ACQUIRE) == NULL)
        respond(n, ERR_CLOSED, SLICE_NONE);
    else
        return n;
    return NULL;
}

/* ---- queries ---- */

static void send_answer(struct link_query *q)
{
    struct node_request *n = CONTAINER_OF(q, struct node_request, query);
    struct buf out = {0};

    buf_put_be64(&out, n->topology_index);
    buf_put_be64(&out, topology_view(n->links->server->topology)->index);
    buf_put_u8(&out, q->unreachable);
    buf_put_u8(&out, q->gaps);
    buf_put_be64(&out, q->missing_bytes);
    buf_put_lslice(&out, slice_str(q->problem));
    buf_put_lslice(&out, buf_slice(&q->ready));
    buf_put_slice(&out, buf_slice(&q->result));
    respond(n, 0, buf_slice(&out));
    buf_fini(&out);
}

static void sync_logs(struct bg_job *job)
{
    struct node_request *n = CONTAINER_OF(job, struct node_request, sync);

    if (log_store_sync(n->links->server->logs) != 0)
        buf_clear(&n->query.ready);
}

static void logs_synced(struct bg_job *job)
{
    send_answer(&CONTAINER_OF(job, struct node_request, sync)->query);
}

/* A power failure must not bring truncated records back. While a partition is not ready, the query will be
 * repeated, and an fsync would be wasted. */
static void sync_and_answer(struct link_query *q)
{
    struct node_request *n = CONTAINER_OF(q, struct node_request, query);

    if (q->ready.len / sizeof(uint32_t) < topology_view(n->links->server->topology)->total_partitions) {
        buf_clear(&q->ready);
        send_answer(q);
        return;
    }
    n->sync = (struct bg_job){.run = sync_logs, .done = logs_synced, .reply_to = n->links->worker};
    bg_submit(n->links->server->workers, BG_TRANSFER, &n->sync);
}

static void handle_query(void *links, const struct bus_peer *from, struct bus_request *req,
                         struct slice payload)
{
    struct node_request *n = accept_request(links, req, payload, LINK_CHECK_CLEARED);

    (void)from;
    if (n == NULL)
        return;
    n->topology_index = topology_view(n->links->server->topology)->index;
    n->query.kind = (enum link_query_kind)n->step;
    n->query.done = n->step == LINK_CHECK_TRUNCATED ? sync_and_answer : send_answer;
    if (n->step != LINK_CHECK_CLEARED)
        replication_link_query(n->links->replication, &n->query);
    else if (link_node_is_cleared(n->links))
        send_answer(&n->query);
    else
        respond(n, ERR_AGAIN, SLICE_NONE);
}

/* ---- the pause ---- */

static uint32_t index_count(const struct buf *indexes)
{
    return (uint32_t)(indexes->len / sizeof(uint32_t));
}

void link_end_pause(struct links *l)
{
    if (l->pause.point == 0)
        return;
    l->pause.point = 0;
    io_timer_stop(l->worker, &l->pause.timer);
    partitions_unquiesce(l->server->partitions, (const uint32_t *)l->pause.partitions.data,
                         index_count(&l->pause.partitions));
}

static void pause_expired(struct worker *w, struct io_timer *t)
{
    (void)w;
    link_end_pause(CONTAINER_OF(t, struct links, pause.timer));
}

static void list_writable(struct partitions *ps, struct buf *out)
{
    buf_clear(out);
    for (uint32_t i = 0; i < partitions_count(ps); i++)
        if (partition_role(partitions_get(ps, i)) >= PARTITION_LEADER)
            buf_put(out, &i, sizeof(i));
}

static int begin_pause(struct links *l, const struct link_query *q)
{
    struct buf *indexes = &l->pause.partitions;
    struct reader in = reader_of(q->ends);
    uint32_t limit_ms = reader_be32(&in);

    link_end_pause(l);
    list_writable(l->server->partitions, indexes);
    if (limit_ms > PAUSE_MAX_MS || !partitions_quiesce(l->server->partitions, (const uint32_t *)indexes->data,
                                                       index_count(indexes), limit_ms / 2))
        return ERR_BUSY;
    CHECK(l->pause.point == 0 && q->point != 0); /* link_end_pause releases the locks only then */
    l->pause.point = q->point;
    io_timer_start(l->worker, &l->pause.timer, limit_ms, 0);
    return 0;
}

/* A partition that opened during the pause was not paused. */
static int finish_pause(struct links *l)
{
    struct buf writable = {0};
    bool same;

    list_writable(l->server->partitions, &writable);
    same = slice_eq(buf_slice(&writable), buf_slice(&l->pause.partitions));
    link_end_pause(l);
    buf_fini(&writable);
    return same ? 0 : ERR_NOT_LEADER;
}

static void run_pause_step(struct worker *w, struct mail *m)
{
    struct node_request *n = CONTAINER_OF(m, struct node_request, mail);
    struct links *l = n->links;

    (void)w;
    if (n->step == PAUSE_BEGIN)
        respond(n, begin_pause(l, &n->query), SLICE_NONE);
    else
        respond(n, l->pause.point == n->query.point ? finish_pause(l) : ERR_TIMEOUT, SLICE_NONE);
}

/* PAUSE_END fails if the pause had expired, so PAUSE_MARK need not check. */
static void handle_pause(void *links, const struct bus_peer *from, struct bus_request *req,
                         struct slice payload)
{
    struct node_request *n = accept_request(links, req, payload, PAUSE_END);

    (void)from;
    if (n == NULL)
        return;
    if (n->step == PAUSE_MARK) {
        n->query.kind = LINK_MARK_ENDS;
        n->query.done = send_answer;
        replication_link_query(n->links->replication, &n->query);
    } else {
        n->mail.deliver = run_pause_step;
        worker_post(n->links->worker, &n->mail);
    }
}

void link_serve_nodes(struct links *l)
{
    io_timer_init(&l->pause.timer, pause_expired);
    bus_handle(l->bus, BUS_LINK_QUERY, handle_query, l);
    bus_handle(l->bus, BUS_LINK_PAUSE, handle_pause, l);
}
