/* AMQP transactions with RabbitMQ's semantics. A transactional channel buffers publishes and acks until
 * tx.commit. tx.rollback drops the publishes and makes the deliveries unacked again.
 *
 * A commit publishes first and acks last, so a failure never removes a message without the publishes that
 * depend on it:
 *
 *   TX_OPEN        validates every message and checks that each local queue would accept its share.
 *                  Any error closes the channel with nothing done
 *   TX_PUBLISHING  publishes are in flight, also to remote queues. Input is paused until all have
 *                  reached ack level quorum
 *   TX_PUBLISHED   if one failed, the channel closes and its unacked messages are requeued. Otherwise
 *                  the acks are applied, and commit-ok follows once they are committed
 *
 * If only one local queue is involved, publishes and acks form one batch in its log, which is atomic across a
 * crash. Different queues have no common log. If one fails during a commit (another node refuses, a leader
 * dies), only some publishes may remain. RabbitMQ does the same and calls it a partial tx completion. */
#include "base/memory_budget.h"
#include "base/err.h"
#include "base/map.h"
#include "base/mem.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/tx.h"

int amqp_on_tx_select(struct amqp_channel *ch, const struct amqp_tx_select *m)
{
    (void)m;
    if (ch->confirming)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "cannot switch from confirm to tx mode");
    if (ch->tx == NULL)
        ch->tx = mem_zalloc(sizeof(*ch->tx));
    amqp_put_tx_select_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_tx_select_ok){});
    return 0;
}

/* The messages for one queue that is led here. */
struct tx_need {
    struct map_slot slot; /* the queue's id */
    struct queue_bodies bodies;
    bool commit; /* they have to reach level quorum */
};

/* A commit is one batch, whose arrays grow by doubling. Nothing is reserved, so a commit rechecks after a
 * wait. */
static bool batch_fits(uint64_t messages, uint64_t copies)
{
    uint64_t bytes = 2 * (messages * sizeof(struct amqp_publish) + copies * sizeof(struct amqp_op));

    return bytes < BUDGET_LARGE || budget_limit() == 0 || budget_used() + bytes <= budget_limit();
}

/* Fills *ret with struct tx_need. Sets *ret_remote if some messages may go elsewhere.
 * Returns false after failing the channel if a message is invalid. */
static bool collect_needs(struct amqp_channel *ch, struct map *ret, bool *ret_remote)
{
    struct amqp_tx *tx = ch->tx;
    uint64_t copies = 0;

    tx->local_copies = 0;
    for (uint32_t i = 0; i < tx->publish_count; i++) {
        struct amqp_route *temporary;
        bool persistent;
        const struct amqp_route *route = amqp_content_route(ch, &tx->publishes[i], &persistent, &temporary);

        if (route == NULL)
            return false;
        *ret_remote |= route->by_chance; /* it is routed again when it is published */
        for (uint32_t k = 0; k < route->count; k++) {
            const struct amqp_target *t = &route->targets[k];
            struct tx_need *need;

            if (t->stream || amqp_is_remote(ch->session->aw, t->partition, t->home, t->queue_id)) {
                *ret_remote = true;
                continue;
            }
            need = map_insert(ret, t->queue_id, sizeof(*need));
            queue_bodies_add(&need->bodies, tx->publishes[i].body.len);
            need->commit |= persistent && t->durable;
            tx->local_copies++;
        }
        copies += route->count;
        amqp_route_free(temporary);
        if (!batch_fits(i + 1, copies)) {
            ch->session->method = AMQP_ID_tx_commit;
            amqp_fail(ch, AMQP_PRECONDITION_FAILED, "there is no memory for the transaction");
            return false;
        }
    }
    return true;
}

/* Checks whether a queue would accept these messages. Returns 0, AMQP_AGAIN or an error. */
static int check_queue(struct amqp_session *s, const struct topo_queue *tq, const struct tx_need *need)
{
    struct partition_guard g;
    struct queue *q;
    int err = amqp_session_enter_queue(s, tq, &g);

    if (err == ERR_PARKED)
        return AMQP_AGAIN;
    if (err < 0)
        return amqp_is_role_error(s->aw, err) ? 0 : err; /* the leader moved; it will be forwarded */
    q = amqp_queue_enter(s, partition_queues(g.p), tq->id, &err);
    if (q != NULL)
        err =
            need->commit && !partition_quorum_ok(g.p) ? ERR_NO_REPLICAS : queue_would_take(q, &need->bodies);
    (void)partition_leave(&g);
    return err == ERR_NOT_FOUND ? 0 : err;
}

/* The id of the only queue that the transaction touches, if this node leads it; otherwise 0. */
static uint64_t only_queue(const struct amqp_channel *ch, const struct map *needs)
{
    uint64_t id;

    if (needs->count != 1)
        return 0;
    id = map_key(map_next(needs, NULL));
    for (uint32_t i = 0; i < ch->tx->settle_count; i++) {
        const struct amqp_source *src = &ch->sources[ch->tx->settles[i].handle.consumer];

        if (src->queue_id != id || src->attachment != NULL)
            return 0;
    }
    return id;
}

/* Returns AMQP_AGAIN, or 0 if the checks passed or the channel was failed. */
static int precheck(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct map needs = {0};
    bool remote = false;
    int err = 0;

    if (ch->tx->publish_count != 0 && !partitions_view_is_current(s->front->o.partitions))
        return amqp_block_for_view(s, true);
    if (collect_needs(ch, &needs, &remote)) {
        const struct tx_need *need = NULL;

        s->method = AMQP_ID_tx_commit;
        ch->tx->whole = remote ? 0 : only_queue(ch, &needs);
        while (err == 0 && (need = map_next(&needs, need)) != NULL) {
            const struct topo_queue *tq = topo_queue_by_id(amqp_session_view(s), map_key(&need->slot));
            char text[AMQP_RS_MAX];

            err = tq == NULL ? 0 : check_queue(s, tq, need);
            if (err == ERR_NOMEM)
                err = amqp_block_with_content(s, 0) ? AMQP_AGAIN : err;
            else if (amqp_may_block(s, err))
                err = amqp_block(s, err);
            if (err < 0) {
                s->method = AMQP_ID_tx_commit;
                amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%s refuses the transaction: %s",
                          amqp_rs(text, AMQP_QUEUE, tq->name, tq->vhost), err_text(err));
            }
        }
    }
    map_fini(&needs);
    return err == AMQP_AGAIN ? AMQP_AGAIN : 0;
}

static bool is_open(const struct amqp_channel *ch)
{
    return ch->state == AMQP_CHANNEL_OPEN && ch->session->state == AMQP_RUNNING;
}

static void publish(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct amqp_tx *tx = ch->tx;

    amqp_batch_get(s)->transaction = ch;
    amqp_batch_get(s)->whole = tx->whole;
    amqp_batch_reserve(amqp_batch_get(s), tx->local_copies);
    tx->stage = TX_PUBLISHING;
    for (uint32_t i = 0; i < tx->publish_count && is_open(ch); i++) {
        ch->content = tx->publishes[i];
        tx->publishes[i].held = (struct buf){0};
        amqp_content_publish(ch);
    }
    amqp_tx_drop_publishes(ch);
    for (uint32_t i = 0; i < tx->settle_count && tx->whole != 0 && is_open(ch); i++)
        amqp_batch_settle(ch, tx->settles[i].how, &tx->settles[i].handle);
    s->method = AMQP_ID_tx_commit;
}

/* Called again after each wait; resumes at the current stage. */
int amqp_on_tx_commit(struct amqp_channel *ch, const struct amqp_tx_commit *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_tx *tx = ch->tx;
    uint32_t settles;

    (void)m;
    if (tx == NULL)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "channel is not transactional");
    if (tx->stage == TX_OPEN && tx->publish_count != 0) {
        if (precheck(ch) == AMQP_AGAIN)
            return AMQP_AGAIN;
        if (!is_open(ch))
            return 0;
        publish(ch);
        if (amqp_batch_flush(s) == ERR_PARKED)
            return AMQP_AGAIN;
    }
    if (tx->stage == TX_PUBLISHING) {
        s->tx_waits = true;
        return AMQP_AGAIN;
    }
    if (tx->stage == TX_PUBLISHED && tx->err != 0)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "partial tx completion: %s", err_text(tx->err));
    settles = tx->settle_count;
    tx->settle_count = 0;
    for (uint32_t i = 0; i < settles; i++)
        amqp_batch_settle(ch, tx->settles[i].how, &tx->settles[i].handle);
    if (amqp_batch_flush(s) == ERR_PARKED || amqp_channel_settle_acks(ch) == AMQP_AGAIN)
        return AMQP_AGAIN;
    tx->stage = TX_OPEN;
    if (is_open(ch))
        amqp_put_tx_commit_ok(conn_out(s->conn), ch->number, &(struct amqp_tx_commit_ok){});
    return 0;
}

int amqp_on_tx_rollback(struct amqp_channel *ch, const struct amqp_tx_rollback *m)
{
    (void)m;
    if (ch->tx == NULL)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "channel is not transactional");
    amqp_tx_rollback(ch);
    amqp_put_tx_rollback_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_tx_rollback_ok){});
    return 0;
}
