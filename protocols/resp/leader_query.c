#include "protocols/resp/leader_query.h"

#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/remote_scan.h"

enum { TIMEOUT_MS = 500 };

struct leader_query {
    struct bus_call call;
    struct session *s; /* borrowed */
    bool is_running;   /* the session's input is paused */
    bool is_answered;
    int err;
    struct buf request, response;
};

/* ---- the leader ---- */

/* On a data worker, which must not wait for a partition. The asker repeats a refused query. */
static void answer(void *front, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct resp_front *f = front;
    struct reader request = reader_of(payload);
    uint32_t index = reader_be32(&request);
    struct buf page = {0}, response = {0};
    struct partition *p = NULL;
    int32_t epoch = 0;
    int err = request.bad || index >= partitions_count(f->o.partitions) ? ERR_MALFORMED : 0;

    (void)from;
    if (r == NULL)
        return;
    if (err == 0) {
        p = partitions_get(f->o.partitions, index);
        epoch = partition_epoch(p);
        err = cluster_leads(f, index) ? 0 : ERR_NOT_LEADER;
    }
    if (err == 0 && reader_left(&request) != 0)
        err = remote_scan_serve(p, &request, &page);
    if (err == 0) {
        buf_put_be32(&response, (uint32_t)epoch);
        buf_put_be64(&response, (uint64_t)log_end(partition_main_log(p)));
        buf_put_be64(&response, (uint64_t)log_hw(partition_main_log(p)));
        buf_put_slice(&response, buf_slice(&page));
        if (!cluster_leads(f, index) || partition_epoch(p) != epoch || !partitions_lease_ok(f->o.partitions))
            err = ERR_NOT_LEADER;
    }
    bus_reply(f->bus, r, err, err == 0 ? buf_slice(&response) : SLICE_NONE);
    buf_fini(&page);
    buf_fini(&response);
}

void leader_queries_start(struct resp_front *f, struct bus *bus)
{
    f->bus = bus;
    bus_handle(bus, BUS_LEADER_QUERY, answer, f);
}

/* ---- the asker ---- */

bool leader_queries_are_possible(const struct resp_worker *w)
{
    return w->front->bus != NULL && !w->bus_is_closing &&
           topology_view(w->front->o.topology)->level >= LEADER_QUERY_LEVEL;
}

static void answered(struct bus_call *call, int err, struct slice payload)
{
    struct leader_query *q = CONTAINER_OF(call, struct leader_query, call);

    q->is_running = false;
    q->is_answered = true;
    q->err = err;
    buf_clear(&q->response);
    buf_put_slice(&q->response, payload);
    conn_resume_input(q->s->c);
}

static int take_answer(struct leader_query *q, struct leader_answer *ret)
{
    struct reader r = reader_of(buf_slice(&q->response));

    q->is_answered = false;
    ret->epoch = (int32_t)reader_be32(&r);
    ret->end = (int64_t)reader_be64(&r);
    ret->high_watermark = (int64_t)reader_be64(&r);
    ret->page = reader_slice(&r, reader_left(&r));
    return q->err != 0 ? q->err : r.bad ? ERR_MALFORMED : 0;
}

int leader_query(struct exec *x, uint32_t partition, struct slice page_request, struct leader_answer *ret)
{
    struct resp_front *f = x->w->front;
    const struct topo_partition *p = topo_partition_at(topology_view(f->o.topology), partition);
    struct leader_query *q = x->s->query;
    struct buf request = {0};

    if (q == NULL)
        q = x->s->query = mem_zalloc(sizeof(*q));
    CHECK(!q->is_running);
    buf_put_be32(&request, partition);
    buf_put_slice(&request, page_request);
    /* The repeated command may have stopped earlier, and then the answer is for another question. */
    q->is_answered &= slice_eq(buf_slice(&request), buf_slice(&q->request));
    buf_fini(&q->request);
    q->request = request;
    if (q->is_answered)
        return take_answer(q, ret);
    if (!leader_queries_are_possible(x->w) || p == NULL || p->leader == 0 ||
        p->leader == topology_node_id(f->o.topology))
        return ERR_NO_LEADER;
    q->s = x->s;
    q->is_running = true;
    q->call = (struct bus_call){.worker = x->w->worker, .done = answered};
    bus_call(f->bus, p->leader, BUS_LEADER_QUERY, buf_slice(&request), TIMEOUT_MS, &q->call);
    conn_pause_input(x->s->c);
    x->outcome = EXEC_PARKED;
    return ERR_PARKED;
}

void leader_query_forget(struct session *s)
{
    struct leader_query *q = s->query;

    if (q == NULL)
        return;
    if (q->is_running)
        bus_call_cancel(&q->call);
    buf_fini(&q->request);
    buf_fini(&q->response);
    mem_free(q);
    s->query = NULL;
}

static void cancel_query(struct conn *c, void *worker)
{
    struct session *s = session_of(c);
    struct leader_query *q = s == NULL ? NULL : s->query;

    (void)worker;
    if (q == NULL || !q->is_running)
        return;
    bus_call_cancel(&q->call);
    answered(&q->call, ERR_CANCELLED, SLICE_NONE);
}

void leader_queries_stop(struct resp_worker *w)
{
    w->bus_is_closing = true;
    worker_each_conn(w->worker, cancel_query, w);
}
