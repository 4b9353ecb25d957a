/* A single consumer: its lifetime, wakeups, prefetch share and delivery encoding.
 *
 * basic.consume allocates it. It is detached from its queue under the partition lock (on cancel, channel
 * close or queue deletion). It is then freed immediately, or when the last pending mail or disk read that
 * refers to it completes. */
#include "base/mem.h"
#include "io/inline_mail.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/exchanges/trace.h"

void amqp_consumer_ready(struct amqp_consumer *c)
{
    struct amqp_worker *aw = c->aw;

    if (!list_linked(&c->ready))
        list_push_back(&aw->ready, &c->ready);
    /* During delivery this schedules another loop iteration without a coalescing delay, since the consumer
     * may have used up its prefetch. An open publish burst needs the delay and takes priority. */
    if (!aw->delivering || aw->bursts == 0)
        worker_hook_once(aw->worker, &aw->hook);
}

static void consumer_free(struct amqp_consumer *c)
{
    queue_copy_unref(c->copy);
    mem_free((void *)c->tag.data);
    buf_fini(&c->prefix);
    mem_free(c);
}

void amqp_consumer_unlist(struct amqp_consumer *c)
{
    struct pmap_retired replaced = {0};

    list_remove(&c->ready);
    list_remove(&c->node);
    c->channel->consumer_count--;
    amqp_count(&c->aw->count.consumers, (uint64_t)-1);
    (void)pmap_remove(&c->channel->consumers_by_tag, c->tag, &replaced);
    pmap_retired_free(&replaced);
}

void amqp_consumer_release(struct amqp_consumer *c)
{
    if (c->pins == 0 && !c->mailed)
        consumer_free(c);
}

void amqp_consumer_unpin(struct amqp_consumer *c)
{
    CHECK(c->pins > 0);
    c->pins--;
    if (c->channel == NULL && c->pins == 0 && !c->mailed)
        consumer_free(c);
}

static void on_notify(struct worker *w, struct mail *m)
{
    struct amqp_consumer *c = CONTAINER_OF(m, struct amqp_consumer, mail);

    (void)w;
    __atomic_store_n(&c->mailed, false, __ATOMIC_RELEASE);
    if (c->channel != NULL)
        amqp_consumer_ready(c);
    else if (c->pins == 0)
        consumer_free(c);
}

/* Called under the partition lock, on the thread that changed the queue. The engine may notify again once the
 * consumer was served, even while the previous mail is still queued. That mail suffices, and posting it twice
 * would corrupt the mailbox. */
void amqp_consumer_news(struct queue_consumer *qc)
{
    struct amqp_consumer *c = CONTAINER_OF(qc, struct amqp_consumer, qc);

    if (worker_current() == c->aw->worker) {
        if (c->channel != NULL) /* NULL: abandoned in a failed partition that was since repaired */
            amqp_consumer_ready(c);
        return;
    }
    if (__atomic_exchange_n(&c->mailed, true, __ATOMIC_ACQ_REL))
        return;
    c->mail.deliver = on_notify;
    worker_post_inline(c->aw->worker, &c->mail);
}

uint32_t amqp_consumer_share(const struct amqp_consumer *c)
{
    const struct amqp_channel *ch = c->channel;
    uint32_t room, waiting = 0;

    if (c->qc.no_ack || ch->prefetch_global == 0)
        return QUEUE_TAKE_MAX;
    if (ch->global_outstanding >= ch->prefetch_global)
        return 0;
    room = ch->prefetch_global - ch->global_outstanding;
    LIST_FOREACH (n, &ch->consumers) {
        const struct amqp_consumer *other = LIST_ENTRY(n, struct amqp_consumer, node);

        if (waiting + 1 >= room)
            break;
        waiting += other != c && !other->qc.no_ack && (other->shared_out || list_linked(&other->ready));
    }
    return MIN_OF(QUEUE_TAKE_MAX, MAX_OF(1, room / (waiting + 1)));
}

void amqp_consumer_served(struct amqp_consumer *c)
{
    struct amqp_channel *ch = c->channel;

    if (ch->prefetch_global == 0 || ch->consumers.prev == &c->node)
        return;
    list_remove(&c->node);
    list_push_back(&ch->consumers, &c->node);
}

/* The content of a delivery: header and body frames. */
static void put_content(struct buf *out, uint16_t channel, uint32_t frame_max, const struct queue_delivery *d)
{
    amqp_put_content(out, channel, frame_max, d->properties, d->body);
}

static inline size_t method_size(const struct amqp_consumer *c, const struct queue_delivery *d)
{
    return c->prefix.len + 9 + 1 + d->exchange.len + 1 + d->routing_key.len + 1;
}

/* The frame of basic.deliver; returns its end. */
static inline __attribute__((always_inline)) uint8_t *put_method(uint8_t *p, const struct amqp_consumer *c,
                                                                 uint64_t tag, const struct queue_delivery *d)
{
    size_t fixed = method_size(c, d);
    uint8_t *frame = p;

    p = slice_copy(p, buf_slice(&c->prefix));
    be32_put(frame + 3, (uint32_t)(fixed - AMQP_FRAME_OVERHEAD));
    be64_put(p, tag);
    p[8] = d->redelivered;
    p[9] = (uint8_t)d->exchange.len;
    p = slice_copy(p + 10, d->exchange);
    *p++ = (uint8_t)d->routing_key.len;
    p = slice_copy(p, d->routing_key);
    *p++ = AMQP_FRAME_END;
    return p;
}

/* One basic.deliver with its content, hand-written because every message passes here: the same bytes
 * amqp_put_basic_deliver and amqp_put_content write. */
static void put_deliver(struct buf *out, const struct amqp_consumer *c, uint32_t frame_max, uint64_t tag,
                        const struct queue_delivery *d)
{
    uint16_t channel = c->channel->number;
    uint8_t *start = buf_reserve(out, method_size(c, d) + AMQP_FRAME_OVERHEAD * 2 + 12 + d->properties.len +
                                          d->body.len + 16);
    uint8_t *p = put_method(start, c, tag, d);

    if (d->body.len == 0 || d->body.len > frame_max - AMQP_FRAME_OVERHEAD) {
        buf_advance(out, (size_t)(p - start));
        put_content(out, channel, frame_max, d);
        return;
    }
    *p = AMQP_FRAME_CONTENT_HEADER;
    be16_put(p + 1, channel);
    be32_put(p + 3, (uint32_t)(12 + d->properties.len));
    be32_put(p + 7, AMQP_CLASS_BASIC << 16);
    be64_put(p + 11, d->body.len);
    p = slice_copy(p + 19, d->properties);
    *p++ = AMQP_FRAME_END;
    *p = AMQP_FRAME_BODY;
    be16_put(p + 1, channel);
    be32_put(p + 3, (uint32_t)d->body.len);
    p = slice_copy(p + AMQP_FRAME_HEADER, d->body);
    *p++ = AMQP_FRAME_END;
    buf_advance(out, (size_t)(p - start));
}

static void unref_copy(void *copy)
{
    queue_copy_unref(copy);
}

void amqp_write_long_body(struct amqp_session *s, uint16_t channel, struct slice body,
                          struct queue_copy *copy)
{
    size_t room = s->frame_max == 0 ? SIZE_MAX : s->frame_max - AMQP_FRAME_OVERHEAD;

    for (size_t at = 0, n; at < body.len; at += n) {
        n = MIN_OF(body.len - at, room);
        amqp_put_frame_header(conn_out(s->conn), AMQP_FRAME_BODY, channel, (uint32_t)n);
        conn_write_ref(s->conn, body.data + at, n, at + n == body.len ? unref_copy : NULL, copy);
        buf_put_u8(conn_out(s->conn), AMQP_FRAME_END);
    }
}

void amqp_consumer_put(struct amqp_consumer *c, const struct queue_delivery *d)
{
    struct amqp_channel *ch = c->channel;
    struct amqp_session *s = ch->session;
    struct queue_handle h = d->handle;
    struct queue_delivery fitted;
    uint64_t tag;

    if (!amqp_session_takes(s, d->properties)) {
        fitted = *d;
        fitted.properties = amqp_session_fit(s, d->properties);
        d = &fitted;
    }
    ch->sources[c->source].active_us = worker_now_us(c->aw->worker);
    if (c->qc.no_ack) {
        tag = amqp_unacked_skip(&ch->unacked);
    } else {
        h.consumer = c->source;
        tag = amqp_unacked_push(&ch->unacked, &h);
        ch->sources[c->source].outstanding++;
        ch->global_outstanding++;
    }
    if (GM_UNLIKELY(d->copy != NULL)) {
        struct buf *out = conn_out(s->conn);
        uint8_t *start = buf_reserve(out, method_size(c, d));

        buf_advance(out, (size_t)(put_method(start, c, tag, d) - start));
        amqp_put_content_header(out, ch->number, d->body.len, d->properties);
        queue_copy_ref(d->copy);
        amqp_write_long_body(s, ch->number, d->body, d->copy);
    } else {
        put_deliver(conn_out(s->conn), c, s->frame_max, tag, d);
    }
    amqp_count_event(ch, c->qc.no_ack ? AMQP_EVENT_DELIVER_NO_ACK : AMQP_EVENT_DELIVER, 1);
    if (GM_UNLIKELY(d->redelivered))
        amqp_count_event(ch, AMQP_EVENT_REDELIVER, 1);
}

void amqp_consumer_deliver(struct amqp_consumer *c, const struct queue_delivery *d)
{
    struct conn *conn = c->channel->session->conn;
    size_t before = conn_output_pending(conn);

    amqp_consumer_put(c, d);
    if (amqp_may_trace(c->channel->session))
        amqp_trace_delivery(c->channel, c->channel->sources[c->source].queue_id, d);
    amqp_count(&c->aw->count.delivered, 1);
    amqp_stats_delivered(conn_output_pending(conn) - before);
}
