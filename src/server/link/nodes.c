#include <stdio.h>

#include "cluster/rpc/broadcast.h"
#include "server/link/private.h"

enum { QUERY_TIMEOUT_MS = 2000 };

/* One broadcast for each step; the step is the first byte of the request. */
struct rounds {
    struct broadcast all;
    struct links *links;
    enum bus_type type;
    struct buf request;
    uint8_t last_step;
    uint32_t timeout_ms;
    bool with_fenced;
    uint32_t failed_node; /* 0: none */
    bool finished;        /* under the lock */
};

static void send_round(struct worker *w, void *rounds);

static void round_done(struct broadcast *b)
{
    struct rounds *r = CONTAINER_OF(b, struct rounds, all);
    struct links *l = r->links;

    for (unsigned i = 0; i < b->count && r->failed_node == 0; i++)
        if (!b->targets[i].answered)
            r->failed_node = b->targets[i].node_id;
    if (r->request.data[0] < r->last_step) {
        r->request.data[0] = r->failed_node != 0 ? r->last_step : r->request.data[0] + 1;
        broadcast_fini(b);
        send_round(l->worker, r);
        return;
    }
    mutex_lock(&l->lock);
    r->finished = true;
    pthread_cond_broadcast(&l->finished);
    mutex_unlock(&l->lock);
}

static bool add_node(const struct topo_node *n, void *rounds)
{
    struct rounds *r = rounds;

    if (r->with_fenced || n->state == TOPO_NODE_ACTIVE || n->state == TOPO_NODE_DRAINING)
        broadcast_add(&r->all, n);
    return true;
}

static void send_round(struct worker *w, void *rounds)
{
    struct rounds *r = rounds;
    struct server *s = r->links->server;

    r->all =
        (struct broadcast){.bus = s->bus, .type = r->type, .timeout_ms = r->timeout_ms, .done = round_done};
    buf_put_slice(&r->all.request, buf_slice(&r->request));
    topo_each_node(topology_view(s->topology), add_node, r);
    if (!broadcast_send(&r->all, w))
        round_done(&r->all);
}

static void run_rounds(struct links *l, struct rounds *r)
{
    r->links = l;
    worker_run(l->worker, send_round, r);
    mutex_lock(&l->lock);
    while (!r->finished)
        pthread_cond_wait(&l->finished, &l->lock.m);
    mutex_unlock(&l->lock);
    buf_fini(&r->request);
}

static void put_header(struct buf *out, uint8_t step, enum link_role role, uint64_t point)
{
    buf_put_u8(out, step);
    buf_put_u8(out, (uint8_t)role);
    buf_put_be64(out, point);
}

int link_mark_point(struct links *l, enum link_role role, uint64_t point, uint32_t pause_ms, struct buf *why)
{
    struct rounds r = {.type = BUS_LINK_PAUSE, .last_step = PAUSE_END, .timeout_ms = 2 * pause_ms};

    put_header(&r.request, PAUSE_BEGIN, role, point);
    buf_put_be32(&r.request, pause_ms);
    run_rounds(l, &r);
    broadcast_fini(&r.all);
    if (r.failed_node != 0)
        return link_fail(why, ERR_AGAIN, "node %u of the source is busy, down or has no cluster.link_listen",
                         r.failed_node);
    return 0;
}

/* ---- queries ---- */

struct tally {
    uint32_t partitions;
    unsigned *ready; /* owned: the number of nodes, by partition */
    struct buf unsorted;
};

static void add_answer(struct slice answer, struct tally *t, struct node_answers *sum)
{
    struct reader in = reader_of(answer), ready;
    uint64_t before = reader_be64(&in), after = reader_be64(&in);
    struct slice problem;

    if (in.bad)
        return;
    sum->answered++;
    sum->oldest_index = MIN_OF(sum->oldest_index, before);
    sum->newest_index = MAX_OF(sum->newest_index, after);
    sum->unreachable |= reader_u8(&in) != 0;
    sum->gaps |= reader_u8(&in);
    sum->missing_bytes += reader_be64(&in);
    problem = reader_lslice(&in);
    if (problem.len != 0)
        link_copy_text(sum->problem, sizeof(sum->problem), problem);
    for (ready = reader_of(reader_lslice(&in)); reader_left(&ready) >= 4;) {
        uint32_t partition = reader_be32(&ready);

        if (partition < t->partitions)
            t->ready[partition]++;
    }
    buf_put_slice(&t->unsorted, reader_slice(&in, reader_left(&in)));
}

static uint32_t count_partitions(struct server *s, struct node_answers *answers)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t count = v->total_partitions;

    for (uint32_t i = 0; i < count; i++)
        if (topo_partition_at(v, i) == NULL || topo_partition_at(v, i)->leader == 0)
            snprintf(answers->problem, sizeof(answers->problem), "partition %u has no leader", i);
    topology_unpin(s->topology);
    return count;
}

static bool is_ready_where_led(struct server *s, const struct tally *t)
{
    const struct topology *v = topology_pin(s->topology);
    bool ready = v->partitions != NULL;

    for (uint32_t i = 0; ready && i < t->partitions; i++)
        ready = t->ready[i] == 1 || topo_partition_at(v, i)->leader == 0;
    topology_unpin(s->topology);
    return ready;
}

void link_query_nodes(struct links *l, const struct link_query *q, struct node_answers *answers)
{
    bool all_replicas = q->kind == LINK_CHECK_ROLE || q->kind == LINK_CHECK_TRUNCATED;
    struct rounds r = {
        .type = BUS_LINK_QUERY, .timeout_ms = QUERY_TIMEOUT_MS, .with_fenced = q->kind == LINK_CHECK_ROLE};
    struct tally t = {0};

    buf_fini(&answers->result);
    *answers = (struct node_answers){.complete = true, .oldest_index = UINT64_MAX};
    put_header(&r.request, (uint8_t)q->kind, q->role, q->point);
    buf_put_slice(&r.request, q->ends);
    run_rounds(l, &r);
    t.partitions = count_partitions(l->server, answers);
    t.ready = mem_calloc(t.partitions, sizeof(*t.ready));
    for (unsigned i = 0; i < r.all.count; i++)
        add_answer(buf_slice(&r.all.targets[i].reply), &t, answers);
    for (uint32_t i = 0; i < t.partitions; i++)
        answers->complete &= t.ready[i] == (all_replicas ? r.all.count : 1);
    answers->complete_where_led = is_ready_where_led(l->server, &t);
    if (r.failed_node != 0)
        snprintf(answers->problem, sizeof(answers->problem), "node %u is down or has no cluster.link_listen",
                 r.failed_node);
    sorted_pairs_sort(buf_slice(&t.unsorted), &answers->result);
    buf_fini(&t.unsorted);
    mem_free(t.ready);
    broadcast_fini(&r.all);
}
