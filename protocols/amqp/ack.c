/* basic.ack, nack, reject and recover: settling deliveries. */
#include "protocols/amqp/batch.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/tx.h"

/* Its consumer would run dry during a long nap (P5, coalescing). */
static bool is_narrow(uint32_t prefetch)
{
    return prefetch != 0 && prefetch < 250;
}

static void settle_one(struct amqp_channel *ch, enum queue_settle how, uint64_t tag,
                       const struct queue_handle *h)
{
    if (GM_LIKELY(ch->tx == NULL))
        amqp_batch_settle(ch, how, h);
    else
        amqp_tx_settle(ch, how, tag, h);
}

static unsigned settle_up_to(struct amqp_channel *ch, enum queue_settle how, uint64_t tag)
{
    struct queue_handle h;
    unsigned n = 0;

    if (GM_LIKELY(ch->tx == NULL))
        return amqp_batch_settle_up_to(ch, how, tag);
    for (uint64_t at; amqp_unacked_pop(&ch->unacked, tag, &at, &h); n++)
        amqp_tx_settle(ch, how, at, &h);
    return n;
}

/* Section 1.8.3.13: tag 0 with `multiple` means all; RabbitMQ accepts it even when nothing is outstanding. */
static int settle(struct amqp_channel *ch, enum queue_settle how, uint64_t tag, bool multiple)
{
    struct amqp_session *s = ch->session;
    struct queue_handle h;
    unsigned n;

    if (!multiple) {
        if (!amqp_unacked_take(&ch->unacked, tag, &h))
            return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "unknown delivery tag %llu",
                             (unsigned long long)tag);
        settle_one(ch, how, tag, &h);
        n = 1;
    } else {
        if (tag != 0 && !amqp_unacked_known(&ch->unacked, tag))
            return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "unknown delivery tag %llu",
                             (unsigned long long)tag);
        n = settle_up_to(ch, how, tag == 0 ? UINT64_MAX : tag);
    }
    if (how == QUEUE_ACK)
        amqp_count_event(ch, AMQP_EVENT_ACK, n);
    worker_note_oneway(s->aw->worker, 1);
    if (is_narrow(ch->prefetch) || is_narrow(ch->prefetch_global))
        worker_note_hurry(s->aw->worker);
    return 0;
}

int amqp_on_basic_ack(struct amqp_channel *ch, const struct amqp_basic_ack *m)
{
    return settle(ch, QUEUE_ACK, m->delivery_tag, m->multiple);
}

int amqp_on_basic_nack(struct amqp_channel *ch, const struct amqp_basic_nack *m)
{
    return settle(ch, m->requeue ? QUEUE_RETURN : QUEUE_DISCARD, m->delivery_tag, m->multiple);
}

int amqp_on_basic_reject(struct amqp_channel *ch, const struct amqp_basic_reject *m)
{
    return settle(ch, m->requeue ? QUEUE_REJECT : QUEUE_DISCARD, m->delivery_tag, false);
}

/* Requeues everything unsettled on the channel. A handler may run twice; the second time nothing is left to
 * requeue. */
static int recover(struct amqp_channel *ch, bool requeue)
{
    if (!requeue)
        return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "requeue=false");
    amqp_batch_settle_up_to(ch, QUEUE_REJECT, UINT64_MAX);
    return amqp_batch_flush(ch->session) == ERR_PARKED ? AMQP_AGAIN : 0;
}

int amqp_on_basic_recover_async(struct amqp_channel *ch, const struct amqp_basic_recover_async *m)
{
    return recover(ch, m->requeue);
}

/* The older method with an answer, as in RabbitMQ's channel. */
int amqp_on_basic_recover(struct amqp_channel *ch, const struct amqp_basic_recover *m)
{
    int r = recover(ch, m->requeue);

    /* An exception, also one that the requeueing raised, is the answer then. */
    if (r == 0 && ch->state == AMQP_CHANNEL_OPEN && ch->session->state == AMQP_RUNNING)
        amqp_put_basic_recover_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_basic_recover_ok){});
    return r;
}
