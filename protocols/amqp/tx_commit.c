/* Class tx, in RabbitMQ's meaning: publishes and settlements of a transactional channel are kept until
 * tx.commit; tx.rollback forgets the publishes and makes the deliveries unsettled again.
 *
 * A commit publishes first and settles last, so that no failure takes a message away without what was to
 * follow from it:
 *
 *   TX_OPEN        every message is checked, and every queue led here asked whether it would take its share.
 * Whatever is wrong ends the channel with nothing done TX_PUBLISHING  the publishes are under way, to queues
 * of other nodes, too; the connection's input waits until all are at level quorum TX_PUBLISHED   one failed:
 * the channel ends, what it held is ready again; else the settlements follow, and commit-ok when they are
 * committed
 *
 * When all of it concerns one queue that is led here, publishes and settlements are one batch in that queue's
 * log: a crash leaves all or nothing. Several queues have no common log. When one of them fails in the middle
 * of a commit (another node refuses, a leader dies), some publishes may stay without the rest, as in
 * RabbitMQ, which calls it a partial tx completion, too. */
#include <stdlib.h>

#include "base/budget.h"
#include "base/err.h"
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

/* One message for one queue that is led here. */
struct tx_need {
    uint64_t queue_id;
    size_t size;
    bool commit; /* it has to reach level quorum */
};

static int compare_needs(const void *a, const void *b)
{
    const struct tx_need *x = a, *y = b;

    return x->queue_id < y->queue_id ? -1 : x->queue_id > y->queue_id;
}

/* A commit is one batch, whose arrays grow by doubling. Nothing is claimed: a commit that has waited asks again. */
static bool batch_fits(uint64_t messages, uint64_t copies)
{
    uint64_t bytes = 2 * (messages * sizeof(struct amqp_publish) + copies * sizeof(struct amqp_op));

    return bytes < BUDGET_LARGE || budget_limit() == 0 || budget_used() + bytes <= budget_limit();
}

/* Sorted by queue, in *ret, a buf of struct tx_need; *ret_far: some may go elsewhere. False: a message is
 * wrong, and the channel was failed. */
static bool collect_needs(struct amqp_channel *ch, struct buf *ret, bool *ret_far)
{
    struct amqp_tx *tx = ch->tx;
    uint64_t copies = 0;

    for (uint32_t i = 0; i < tx->publish_count; i++) {
        struct amqp_route *temporary;
        bool persistent;
        const struct amqp_route *route = amqp_content_route(ch, &tx->publishes[i], &persistent, &temporary);

        if (route == NULL)
            return false;
        *ret_far |= route->by_chance; /* it is routed again when it is published */
        for (uint32_t k = 0; k < route->count; k++) {
            const struct amqp_target *t = &route->targets[k];
            struct tx_need need = {t->queue_id, tx->publishes[i].body.len, persistent && t->durable};

            if (t->stream || amqp_is_remote(ch->session->aw, t->partition, t->home, t->queue_id))
                *ret_far = true;
            else
                buf_put(ret, &need, sizeof(need));
        }
        copies += route->count;
        amqp_route_free(temporary);
        if (!batch_fits(i + 1, copies)) {
            ch->session->method = AMQP_ID_tx_commit;
            amqp_fail(ch, AMQP_PRECONDITION_FAILED, "there is no memory for the transaction");
            return false;
        }
    }
    if (ret->len != 0)
        qsort(ret->data, ret->len / sizeof(struct tx_need), sizeof(struct tx_need), compare_needs);
    return true;
}

/* Whether a queue would take these. 0, AMQP_AGAIN, or the error. */
static int ask_queue(struct amqp_session *s, const struct topo_queue *tq, const struct tx_need *needs,
                     size_t n)
{
    struct partition_guard g;
    struct queue *q;
    struct queue_bodies bodies = {0};
    bool commit = false;
    int err = amqp_session_enter_queue(s, tq, &g);

    if (err == ERR_PARKED)
        return AMQP_AGAIN;
    if (err < 0)
        return amqp_is_role_error(s->aw, err) ? 0 : err; /* led elsewhere since: it will be forwarded */
    for (size_t i = 0; i < n; i++) {
        queue_bodies_add(&bodies, needs[i].size);
        commit |= needs[i].commit;
    }
    q = amqp_queue_enter(s, partition_queues(g.p), tq->id, &err);
    if (q != NULL)
        err = commit && !partition_quorum_ok(g.p) ? ERR_NO_REPLICAS : queue_would_take(q, &bodies);
    (void)partition_leave(&g);
    return err == ERR_NOT_FOUND ? 0 : err;
}

/* The only queue that is published to and settled in, when it is led here; 0: there are others. */
static uint64_t only_queue(const struct amqp_channel *ch, const struct tx_need *needs, size_t n)
{
    if (n == 0 || needs[0].queue_id != needs[n - 1].queue_id)
        return 0;
    for (uint32_t i = 0; i < ch->tx->settle_count; i++) {
        const struct amqp_source *src = &ch->sources[ch->tx->settles[i].handle.consumer];

        if (src->queue_id != needs[0].queue_id || src->attachment != NULL)
            return 0;
    }
    return needs[0].queue_id;
}

/* 0: all is well, or the channel was failed; AMQP_AGAIN. */
static int look_first(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    struct buf needs = {0};
    bool far = false;
    int err = 0;

    if (collect_needs(ch, &needs, &far)) {
        const struct tx_need *all = (const struct tx_need *)needs.data;
        size_t n = needs.len / sizeof(*all);

        ch->tx->whole = far ? 0 : only_queue(ch, all, n);
        for (size_t i = 0, k; i < n && err == 0; i = k) {
            const struct topo_queue *tq = topo_queue_by_id(amqp_session_view(s), all[i].queue_id);
            char text[AMQP_RS_MAX];

            for (k = i + 1; k < n && all[k].queue_id == all[i].queue_id; k++)
                ;
            err = tq == NULL ? 0 : ask_queue(s, tq, &all[i], k - i);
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
    buf_fini(&needs);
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

/* Runs again after each wait and goes on with the stage that was reached. */
int amqp_on_tx_commit(struct amqp_channel *ch, const struct amqp_tx_commit *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_tx *tx = ch->tx;
    uint32_t settles;

    (void)m;
    if (tx == NULL)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "channel is not transactional");
    if (tx->stage == TX_OPEN && tx->publish_count != 0) {
        if (look_first(ch) == AMQP_AGAIN)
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
