/* Closes channels: removes consumers, requeues unacked deliveries and reports exceptions. Also delays
 * synchronous replies until acks are committed. */
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/deliver.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/remote.h"
#include "queue/deletion.h"
#include "protocols/amqp/reply.h"
#include "protocols/amqp/tx.h"

void amqp_channel_free(struct amqp_channel *ch)
{
    CHECK(ch->drained);
    amqp_channel_unlink(ch);
    amqp_content_drop(ch);
    amqp_tx_free(ch);
    amqp_unacked_fini(&ch->unacked);
    for (size_t k = 0; k < ARRAY_LEN(ch->routes); k++)
        amqp_route_free(ch->routes[k]);
    mem_free(ch->sources);
    mem_free((void *)ch->last_queue.data);
    mem_free(ch->failure);
    mem_free(ch);
}

/* Unacked deliveries, grouped by source and ordered by delivery tag. */
struct unsettled {
    struct queue_handle *handles; /* owned; NULL: there are none */
    size_t *ends;                 /* owned; by source */
};

static uint32_t local_unacked(const struct amqp_source *src)
{
    return src->used && src->attachment == NULL ? src->outstanding : 0;
}

static void put_by_source(const struct amqp_channel *ch, const struct queue_handle *h,
                          struct queue_handle *handles, size_t *ends, size_t count)
{
    if (local_unacked(&ch->sources[h->consumer]) == 0)
        return; /* already requeued, or left to its leader */
    CHECK(ends[h->consumer] < count);
    handles[ends[h->consumer]++] = *h;
}

/* One pass for all: a channel may have thousands of sources. */
static struct unsettled unsettled_by_source(const struct amqp_channel *ch)
{
    const struct amqp_unacked *u = &ch->unacked;
    struct queue_handle *handles;
    size_t *ends, count = 0, at = 0;

    if (amqp_unacked_count(u) == 0)
        return (struct unsettled){0};
    ends = mem_alloc(ch->source_cap * sizeof(*ends));
    for (uint32_t i = 0; i < ch->source_cap; i++) {
        ends[i] = count;
        count += local_unacked(&ch->sources[i]);
    }
    handles = mem_alloc((count + 1) * sizeof(*handles));
    for (uint32_t i = u->old_first; i < u->old_count; i++)
        put_by_source(ch, &u->old[i].handle, handles, ends, count);
    for (uint64_t tag = u->base; tag < u->next; tag++) {
        const struct queue_handle *h = &u->ring[tag & (u->cap - 1)];

        if (h->offset_flags != UINT64_MAX)
            put_by_source(ch, h, handles, ends, count);
    }
    for (uint32_t i = 0; i < ch->source_cap; i++) {
        at += local_unacked(&ch->sources[i]);
        CHECK(ends[i] == at);
    }
    return (struct unsettled){handles, ends};
}

/* Requeues all unacked deliveries of one source. `p` is locked, or NULL if the partition has failed. */
static void requeue_source(struct amqp_channel *ch, uint32_t source, const struct unsettled *u,
                           struct partition *p)
{
    struct amqp_source *src = &ch->sources[source];
    uint32_t n = local_unacked(src);
    struct queue *q;

    if (n == 0)
        return;
    CHECK(u->handles != NULL);
    q = p == NULL ? NULL : queue_find(partition_queues(p), src->queue_id);
    /* After an intervening leader change, all unacked messages are already requeued. */
    if (q != NULL && src->opened == queue_opened(q))
        queue_settle(q, NULL, QUEUE_REQUEUE, u->handles + u->ends[source] - n, n);
    src->outstanding = 0;
    src->used = false;
}

static int requeue_rest(struct amqp_channel *ch, const struct unsettled *u)
{
    for (uint32_t i = 0; i < ch->source_cap; i++) {
        struct partition_guard g;
        int err;

        if (local_unacked(&ch->sources[i]) == 0)
            continue;
        err = amqp_session_enter_upkeep(ch->session, ch->sources[i].partition, &g);
        if (err == ERR_PARKED)
            return err;
        requeue_source(ch, i, u, err == 0 ? g.p : NULL);
        if (err == 0)
            (void)partition_leave(&g);
    }
    return 0;
}

/* Later output (close-ok) waits until the remote queues have requeued everything, unless they have no
 * leader. */
static void drain_remote(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct amqp_round *round = NULL;

    for (uint32_t i = 0; i < ch->source_cap; i++) {
        struct amqp_source *src = &ch->sources[i];
        struct amqp_attachment *a = src->attachment;
        bool wait;

        if (!src->used || a == NULL)
            continue;
        wait = s->conn != NULL && amqp_remote_is_led(a);
        amqp_remote_source_end(ch, (uint16_t)i);
        src->outstanding = 0;
        src->used = src->dirty = false;
        if (!wait)
            continue;
        if (round == NULL)
            round = amqp_round_new(s);
        amqp_remote_wait(a, round);
    }
    if (round == NULL)
        return;
    log_hold_begin(&round->hold);
    amqp_round_submit(round, false);
}

bool amqp_may_end_remote_queue(const struct amqp_consumer *c)
{
    const struct amqp_channel *ch = c->channel;
    const struct topo_queue *tq =
        topo_queue_by_id(amqp_session_view(ch->session), ch->sources[c->source].queue_id);

    return tq != NULL && tq->auto_delete && amqp_remote_is_led(c->remote);
}

/* Removes a consumer and requeues its messages under one lock hold; otherwise the next consumer could start
 * after them. */
static int end_local_consumers(struct amqp_channel *ch, const struct unsettled *u, bool by_client)
{
    struct amqp_session *s = ch->session;

    LIST_FOREACH_SAFE (n, &ch->consumers) {
        struct amqp_consumer *c = LIST_ENTRY(n, struct amqp_consumer, node);
        uint16_t source = c->source;
        struct partition_guard g;
        struct queue *q;
        int err;

        if (c->remote != NULL)
            continue;
        err = amqp_session_enter_upkeep(s, c->partition, &g);
        if (err == ERR_PARKED)
            return err;
        if (err < 0) { /* a failed partition delivers nothing, and its messages are on disk */
            amqp_consumer_abandon(c);
            continue;
        }
        q = c->qc.queue;
        amqp_consumer_detach(c, worker_wall_ms(s->aw->worker));
        if (by_client && q != NULL && queue_join_deletion(q))
            s->ended_queue = queue_id(q);
        requeue_source(ch, source, u, g.p);
        (void)partition_leave(&g);
    }
    return 0;
}

/* Must not wait between this and drain_remote, or the leaders would see the cancel without the requeue. */
static void end_remote_consumers(struct amqp_channel *ch, bool by_client)
{
    LIST_FOREACH_SAFE (n, &ch->consumers) {
        struct amqp_consumer *c = LIST_ENTRY(n, struct amqp_consumer, node);

        if (by_client && amqp_may_end_remote_queue(c))
            ch->sources[c->source].dirty = true; /* kept for drain_remote, which waits */
        amqp_remote_consumer_end(c);
    }
}

int amqp_channel_drain(struct amqp_channel *ch)
{
    bool by_client = ch->state == AMQP_CHANNEL_OPEN; /* no close-ok follows a failure */
    struct unsettled u;
    int err;

    ch->state = AMQP_CHANNEL_CLOSING;
    amqp_tx_rollback(ch);
    amqp_reply_free(ch);
    u = unsettled_by_source(ch);
    err = end_local_consumers(ch, &u, by_client);
    if (err == 0) {
        end_remote_consumers(ch, by_client);
        drain_remote(ch);
        err = requeue_rest(ch, &u);
    }
    mem_free(u.handles);
    mem_free(u.ends);
    ch->drained = err == 0;
    return err;
}

int amqp_await_deletion(struct amqp_session *s, uint64_t queue_id)
{
    const struct topology *v = amqp_session_view(s);
    const struct topo_queue *q = topo_queue_by_id(v, queue_id);
    struct amqp_wait *w = amqp_session_wait(s);

    buf_clear(&w->proposal.command);
    /* It may be in use at another leader when the proposal arrives. */
    if (s->front->o.bus != NULL && q != NULL && !q->exclusive)
        topo_cmd_guard_leader(&w->proposal.command, v, q->partition, topology_node_id(s->front->o.topology));
    topo_cmd_queue_delete(&w->proposal.command, queue_id);
    return amqp_propose(s);
}

/* Waiting for the last deletion suffices, since the others were proposed earlier. */
int amqp_await_ended_queues(struct amqp_session *s)
{
    uint64_t id = s->ended_queue;

    s->ended_queue = 0;
    return id != 0 && topo_queue_by_id(amqp_session_view(s), id) != NULL ? amqp_await_deletion(s, id) : 0;
}

/* Whether the acks made while this node led the queue are final, despite a leader change since. */
static bool is_final(struct amqp_session *s, const struct amqp_source *src)
{
    struct partition *p = partitions_get(s->front->o.partitions, src->partition);

    return src->settled_end == 0 ||
           (partition_role(p) != PARTITION_NONE &&
            queue_is_committed(partition_queues(p), src->queue_id, src->settled_epoch, src->settled_end));
}

int amqp_channel_settle_acks(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct amqp_round *round;
    bool waits;

    if (ch->dirty_sources == 0)
        return 0;
    round = amqp_round_new(s);
    for (uint32_t i = 0; i < ch->source_cap; i++) {
        struct amqp_source *src = &ch->sources[i];
        struct partition_guard g;
        struct queue *q;
        int err;

        if (!src->dirty || !src->durable)
            continue;
        /* If the outcome of the acks is unknown, close the connection instead of replying. */
        if (src->attachment != NULL) {
            if (round->err == 0 && !is_final(s, src))
                round->err = ERR_NOT_LEADER;
            amqp_remote_wait(src->attachment, round);
            continue;
        }
        err = amqp_session_enter(s, src->partition, &g);
        if (err == ERR_PARKED) {
            amqp_round_discard(round);
            return AMQP_AGAIN;
        }
        if (amqp_is_role_error(s->aw, err) && round->err == 0 && !is_final(s, src))
            round->err = err;
        if (err < 0)
            continue;
        q = queue_find(partition_queues(g.p), src->queue_id);
        /* Leadership was lost and regained, so the earlier acks may have been truncated. */
        if (GM_UNLIKELY(s->front->o.bus != NULL && !src->home &&
                        (q == NULL || src->opened != queue_opened(q)) &&
                        topo_queue_by_id(amqp_session_view(s), src->queue_id) != NULL)) {
            if (round->err == 0 && !is_final(s, src))
                round->err = ERR_NOT_LEADER;
        } else if (q != NULL) {
            if (queue_owes_settles(q) && round->err == 0)
                round->err = queue_failed(q) != 0 ? queue_failed(q) : ERR_NOSPACE;
            log_commit_add(&round->hold.commit, queue_log(q), log_end(queue_log(q)));
        }
        (void)partition_leave(&g);
    }
    for (uint32_t i = 0; i < ch->source_cap; i++) {
        if (ch->sources[i].dirty) {
            ch->sources[i].dirty = false;
            ch->sources[i].settled_end = 0;
            amqp_source_release(ch, (uint16_t)i);
        }
    }
    ch->dirty_sources = 0;
    waits = !log_commit_arm(&round->hold.commit);
    if (waits || round->remote_left != 0 || round->err != 0)
        log_hold_begin(&round->hold);
    amqp_round_submit(round, waits);
    return 0;
}

static void end_channel(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct amqp_failure *f = ch->failure;

    ch->failure = NULL;
    amqp_content_drop(ch);
    /* Work done before the error stays in effect. Pending confirms are not sent. */
    if (amqp_batch_flush(s) == 0)
        (void)amqp_channel_drain(ch);
    if (s->conn != NULL)
        amqp_put_channel_close(conn_out(s->conn), ch->number,
                               &(struct amqp_channel_close){f->code, slice_of(f->text, f->len),
                                                            (uint16_t)(f->method >> 16),
                                                            (uint16_t)f->method});
    mem_free(f);
}

static void end_connection(struct amqp_session *s)
{
    struct amqp_failure *f = s->failure;

    s->failure = NULL;
    if (s->conn != NULL)
        amqp_put_connection_close(conn_out(s->conn), 0,
                                  &(struct amqp_connection_close){f->code, slice_of(f->text, f->len),
                                                                  (uint16_t)(f->method >> 16),
                                                                  (uint16_t)f->method});
    mem_free(f);
    if (amqp_batch_flush(s) == 0)
        (void)amqp_channels_drain(s);
}

int amqp_channels_drain(struct amqp_session *s)
{
    for (uint32_t i = 0; i < s->channel_count; i++) {
        struct amqp_channel *ch = s->channels[i];

        if (ch->drained || (ch->state == AMQP_CHANNEL_OPEN && s->state < AMQP_CLOSING))
            continue;
        if (amqp_channel_drain(ch) == ERR_PARKED)
            return ERR_PARKED;
    }
    return 0;
}

/* Flushing may make more channels fail, so repeat until none is left. */
void amqp_failures_flush(struct amqp_session *s)
{
    while (list_linked(&s->failing)) {
        list_remove(&s->failing);
        for (uint32_t i = 0; i < s->channel_count; i++) {
            if (s->channels[i]->failure != NULL && s->failure == NULL)
                end_channel(s->channels[i]);
        }
        if (s->failure != NULL)
            end_connection(s);
    }
}
