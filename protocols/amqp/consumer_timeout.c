/* Consumer timeout: closes a channel that leaves a delivery unacked for too long, which requeues its
 * messages. As in RabbitMQ, the channel's oldest delivery is checked against its queue's timeout.
 *
 * Deliveries have no timestamps. Once a second, a channel with unacked deliveries records its next tag. A
 * delivery is at least as old as the first such mark above its tag, so a timeout is detected slightly late
 * but never early. */
#include "base/diag.h"
#include "base/mem.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/session.h"

enum { MARKS_MAX = 20, MARKS_IN_A_TIMEOUT = 16 };

struct amqp_ages {
    struct {
        uint64_t tag, at_us;
    } marks[MARKS_MAX];
    unsigned count;
    uint64_t queue_id, view_index; /* cache key of queue_timeout_ms */
    int64_t queue_timeout_ms;      /* its x-consumer-timeout; -1: none */
};

/* The consumer's, else the queue's, else the node's. Negative: none. */
static int64_t timeout_of(struct amqp_channel *ch, const struct queue_handle *h)
{
    const struct amqp_source *src = h->consumer < ch->source_cap ? &ch->sources[h->consumer] : NULL;
    const struct topology *v = amqp_session_view(ch->session);
    uint32_t default_ms = AMQP_LIMIT(ch->session, consumer_timeout_ms);
    struct amqp_ages *a = ch->unacked.ages;

    if (src != NULL && src->timeout_ms != 0)
        return src->timeout_ms;
    if (src != NULL && (a->queue_id != src->queue_id || a->view_index != v->index)) {
        a->queue_id = src->queue_id;
        a->view_index = v->index;
        a->queue_timeout_ms = amqp_queue_consumer_timeout_ms(v, src->queue_id);
    }
    if (src != NULL && a->queue_timeout_ms >= 0)
        return a->queue_timeout_ms;
    return default_ms == 0 ? -1 : (int64_t)default_ms;
}

static void time_out(struct amqp_channel *ch, long long timeout_ms)
{
    diag_warn("amqp: a delivery was not acknowledged in time", "conn=%llu channel=%u timeout_ms=%lld",
              (unsigned long long)ch->session->conn_id, ch->number, timeout_ms);
    ch->session->method = 0;
    (void)amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                    "delivery acknowledgement on channel %u timed out. Timeout value used: %lld ms. This "
                    "timeout value can be configured, see consumers doc guide to learn more",
                    ch->number, timeout_ms);
}

static void check_channel(struct amqp_channel *ch, uint64_t now_us)
{
    struct amqp_ages *a = ch->unacked.ages;
    const struct queue_handle *oldest;
    unsigned passed = 0;
    uint64_t tag;

    oldest = amqp_unacked_oldest(&ch->unacked, &tag);
    if (oldest == NULL)
        return;
    if (a == NULL)
        a = ch->unacked.ages = mem_zalloc(sizeof(*a));
    while (passed < a->count && a->marks[passed].tag <= tag)
        passed++;
    a->count -= passed;
    memmove(a->marks, a->marks + passed, a->count * sizeof(a->marks[0]));
    if (a->count != 0) {
        int64_t timeout_ms = timeout_of(ch, oldest);

        if (timeout_ms >= 0 && (now_us - a->marks[0].at_us) / 1000 >= (uint64_t)timeout_ms) {
            time_out(ch, timeout_ms);
            return;
        }
        if (a->marks[a->count - 1].tag == ch->unacked.next ||
            (int64_t)((now_us - a->marks[a->count - 1].at_us) / 1000) < timeout_ms / MARKS_IN_A_TIMEOUT)
            return;
    }
    a->count = MIN_OF(a->count, MARKS_MAX - 1u); /* if full, the new mark replaces the last one */
    a->marks[a->count].tag = ch->unacked.next;
    a->marks[a->count++].at_us = now_us;
}

void amqp_end_overdue_channels(struct amqp_session *s, uint64_t now_us)
{
    if (s->parked) /* its acks may be in the unread input */
        return;
    for (uint32_t i = 0; i < s->channel_count; i++)
        if (s->channels[i]->state == AMQP_CHANNEL_OPEN)
            check_channel(s->channels[i], now_us);
}
