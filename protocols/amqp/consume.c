/* basic.consume, cancel and qos. */
#include "base/mem.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/deliver.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/no_effect.h"
#include "protocols/amqp/queue_type.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/reply.h"
#include "protocols/amqp/streams/stream.h"
#include "queue/deletion.h"

#define CONSUMERS_PER_CHANNEL_MAX 16384

/* ---- consume ------------------------------------------------------------------------------------------- */

static struct amqp_consumer *consumer_find(struct amqp_channel *ch, struct slice tag)
{
    return pmap_get(&ch->consumers_by_tag, tag);
}

static struct amqp_consumer *consumer_new(struct amqp_channel *ch, const struct topo_queue *q,
                                          const struct amqp_basic_consume *m, int32_t priority)
{
    struct amqp_consumer *c = mem_zalloc(sizeof(*c));
    char generated[AMQP_NAME_MAX];
    struct slice tag = m->consumer_tag;

    if (tag.len == 0) {
        amqp_generate_name(generated, "amq.ctag-");
        tag = slice_str(generated);
    }
    c->aw = ch->session->aw;
    c->channel = ch;
    c->partition = q->partition;
    c->home = q->exclusive;
    c->tag = slice_of(mem_strdup_slice(tag), tag.len);
    amqp_put_frame_header(&c->prefix, AMQP_FRAME_METHOD, ch->number, 0);
    buf_put_be32(&c->prefix, AMQP_ID_basic_deliver);
    buf_put_u8(&c->prefix, (uint8_t)tag.len);
    buf_put_slice(&c->prefix, tag);
    c->qc.prefetch = m->no_ack ? 0 : ch->prefetch;
    c->qc.shared_prefetch = m->no_ack ? 0 : ch->prefetch_global;
    c->qc.priority = priority;
    c->qc.no_ack = m->no_ack;
    c->qc.exclusive = m->exclusive;
    amqp_consumer_init(c);
    return c;
}

static void consumer_enlist(struct amqp_consumer *c, const struct topo_queue *tq, uint64_t opened, struct slice arguments)
{
    struct amqp_channel *ch = c->channel;
    struct pmap_retired replaced = {0};
    struct amqp_value timeout;

    amqp_log_no_effect_of_consumer(tq, arguments);
    c->source = amqp_source_new(ch, tq, c, opened);
    if (amqp_table_find(arguments, "x-consumer-timeout", &timeout) && amqp_value_is_integer(&timeout) && timeout.i > 0)
        ch->sources[c->source].timeout_ms = (uint32_t)MIN_OF(timeout.i, UINT32_MAX);
    list_push_back(&ch->consumers, &c->node);
    ch->consumer_count++;
    amqp_count(&c->aw->count.consumers, 1);
    (void)pmap_put(&ch->consumers_by_tag, c->tag, c, &replaced);
    pmap_retired_free(&replaced);
}

static int exclusive_use(struct amqp_channel *ch, struct slice name)
{
    char text[AMQP_RS_MAX];

    return amqp_fail(ch, AMQP_ACCESS_REFUSED, "%s in exclusive use", amqp_rs(text, AMQP_QUEUE, name, ch->session->vhost));
}

static void consume_ok(struct amqp_channel *ch, const struct amqp_basic_consume *m, const struct amqp_consumer *c)
{
    if (!m->nowait)
        amqp_put_basic_consume_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_basic_consume_ok){c->tag});
}

/* The leader has answered. */
static int consume_attached(struct amqp_channel *ch, const struct amqp_basic_consume *m, struct slice name)
{
    struct amqp_wait *w = ch->session->wait;
    struct amqp_consumer *c = w->consumer;
    int err = w->ask_err;

    w->asked = false;
    w->consumer = NULL;
    if (err == 0) {
        consume_ok(ch, m, c);
        amqp_remote_consume_announced(c);
        return 0;
    }
    amqp_remote_consumer_end(c);
    return err == ERR_LOCKED ? exclusive_use(ch, name) : amqp_queue_unavailable(ch, name, err);
}

static int consume_remote(struct amqp_channel *ch, const struct amqp_basic_consume *m, const struct topo_queue *tq, int32_t priority)
{
    struct amqp_consumer *c = consumer_new(ch, tq, m, priority);

    consumer_enlist(c, tq, 0, m->arguments);
    amqp_session_wait(ch->session)->consumer = c;
    amqp_remote_consume_begin(c, tq);
    return AMQP_AGAIN;
}

static int consume_stream(struct amqp_channel *ch, const struct amqp_basic_consume *m, const struct topo_queue *tq)
{
    struct amqp_stream_consumer *sc;
    struct amqp_consumer *c;
    int r = amqp_stream_consume(ch, m, tq, &sc);

    if (sc == NULL)
        return r;
    c = consumer_new(ch, tq, m, 0);
    consumer_enlist(c, tq, 0, m->arguments);
    amqp_stream_attach(sc, c);
    consume_ok(ch, m, c);
    return 0;
}

int amqp_on_basic_consume(struct amqp_channel *ch, const struct amqp_basic_consume *m)
{
    struct amqp_session *s = ch->session;
    const struct topo_queue *tq;
    struct amqp_consumer *c;
    struct partition_guard g;
    struct queue *q;
    struct amqp_value priority;
    char text[AMQP_RS_MAX];
    struct slice name = m->queue;
    int32_t rank;
    int err, added = 0;

    if (s->wait != NULL && s->wait->asked && s->wait->consumer != NULL)
        return amqp_queue_name(ch, &name) ? consume_attached(ch, m, name) : 0;
    if (!amqp_take_awaited_deletion(ch))
        return 0;
    if (m->consumer_tag.len != 0 && consumer_find(ch, m->consumer_tag) != NULL)
        return amqp_fail(ch, AMQP_NOT_ALLOWED, "attempt to reuse consumer tag '%.*s'",
                         SLICE_FMT(m->consumer_tag));
    if (ch->consumer_count >= CONSUMERS_PER_CHANNEL_MAX)
        return amqp_fail(ch, AMQP_NOT_ALLOWED, "reached maximum (%u) of consumers per channel",
                         CONSUMERS_PER_CHANNEL_MAX);
    if (slice_eq(name, SLICE_LIT(AMQP_REPLY_QUEUE)))
        return amqp_reply_consume(ch, m);
    if (!amqp_source_has_slot(ch))
        return 0;
    if (!amqp_queue_name(ch, &name) || !amqp_permitted(ch, AMQP_READ, AMQP_QUEUE, name))
        return 0;
    tq = amqp_queue_usable(ch, name);
    if (tq == NULL)
        return 0;
    if (tq->stream)
        return consume_stream(ch, m, tq);
    if (amqp_table_find(m->arguments, "x-priority", &priority) && !amqp_value_is_integer(&priority))
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                         "invalid arg 'x-priority' for %s: \"expected integer, got %s\"",
                         amqp_rs(text, AMQP_QUEUE, name, s->vhost), amqp_value_type_name(&priority));
    if (m->exclusive && !amqp_queue_takes_exclusive_consumer(tq))
        return exclusive_use(ch, name);
    rank = priority.type == 0 ? 0 : (int32_t)MAX_OF(MIN_OF(priority.i, INT32_MAX), INT32_MIN);
    if (amqp_queue_is_remote(s->aw, tq))
        return consume_remote(ch, m, tq, rank);
    err = amqp_session_enter_queue(s, tq, &g);
    if (err == ERR_PARKED)
        return AMQP_AGAIN;
    if (amqp_is_role_error(s->aw, err))
        return consume_remote(ch, m, tq, rank);
    if (err < 0)
        return amqp_queue_unavailable(ch, name, err);
    q = amqp_queue_enter(s, partition_queues(g.p), tq->id, &err);
    if (q != NULL && queue_has_ended(q)) { /* it would be deleted under the consumer */
        (void)partition_leave(&g);
        return amqp_await_deletion(s, tq->id);
    }
    c = consumer_new(ch, tq, m, rank);
    if (q != NULL) {
        /* Deliveries are encoded at the turn's end, behind consume-ok. */
        added = queue_consumer_add(q, &c->qc, worker_wall_ms(s->aw->worker));
        if (added == 0)
            consumer_enlist(c, tq, queue_opened(q), m->arguments);
    }
    (void)partition_leave(&g);
    if (q == NULL || added < 0) {
        amqp_consumer_release(c);
        if (q == NULL)
            return amqp_queue_unavailable(ch, name, err);
        return exclusive_use(ch, name);
    }
    consume_ok(ch, m, c);
    return 0;
}

/* What it took stays unsettled on the channel. An unknown tag is fine. When the last consumer of an
 * auto-delete queue goes, cancel-ok waits for the queue to go, too: then the handler runs again and finds no
 * consumer. */
int amqp_on_basic_cancel(struct amqp_channel *ch, const struct amqp_basic_cancel *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_consumer *c = consumer_find(ch, m->consumer_tag);

    if (c == NULL)
        (void)amqp_reply_cancel(ch, m->consumer_tag);
    if (c != NULL && c->remote != NULL) {
        bool waits = c->qc.no_ack || (!m->nowait && amqp_may_end_remote_queue(c));

        if (waits && amqp_remote_consumer_stop(c) == AMQP_AGAIN)
            return AMQP_AGAIN;
        amqp_remote_consumer_end(c);
    } else if (c != NULL) {
        const struct topo_queue *tq;
        struct partition_guard g;
        struct queue *q;
        uint64_t id;
        bool unused;
        int err = amqp_session_enter_upkeep(s, c->partition, &g);

        if (err == ERR_PARKED)
            return AMQP_AGAIN;
        if (err < 0)
            return amqp_fail(ch, AMQP_INTERNAL_ERROR, "the queue's partition has failed: %s", err_text(err));
        id = c->qc.queue_id;
        amqp_consumer_detach(c, worker_wall_ms(s->aw->worker));
        q = queue_find(partition_queues(g.p), id);
        unused = q != NULL && queue_consumers(q) == 0 && queue_join_deletion(q);
        (void)partition_leave(&g);
        tq = topo_queue_by_id(amqp_session_view(s), id);
        if (unused && tq != NULL && tq->auto_delete && !m->nowait)
            return amqp_await_deletion(s, id);
    }
    if (!m->nowait)
        amqp_put_basic_cancel_ok(conn_out(s->conn), ch->number,
                                 &(struct amqp_basic_cancel_ok){m->consumer_tag});
    return 0;
}

static int cancel_and_tell(struct amqp_consumer *c)
{
    struct amqp_channel *ch = c->channel;
    uint8_t tag[UINT8_MAX];
    struct amqp_basic_cancel m = {slice_of(memcpy(tag, c->tag.data, c->tag.len), c->tag.len), true};

    if (c->remote != NULL) {
        amqp_remote_consumer_revoke(c);
        return 0;
    }
    if (amqp_on_basic_cancel(ch, &m) == AMQP_AGAIN)
        return AMQP_AGAIN;
    if (ch->session->state == AMQP_RUNNING && ch->session->capabilities & AMQP_CAP_CANCEL_NOTIFY)
        amqp_put_basic_cancel(conn_out(ch->session->conn), ch->number, &m);
    return 0;
}

int amqp_cancel_unpermitted(struct amqp_session *s)
{
    if (amqp_batch_flush(s) == ERR_PARKED)
        return AMQP_AGAIN;
    for (uint32_t i = 0; i < s->channel_count; i++) {
        struct amqp_channel *ch = s->channels[i];

        for (uint32_t k = 0; s->state == AMQP_RUNNING && ch->state == AMQP_CHANNEL_OPEN && k < ch->source_cap; k++) {
            struct amqp_consumer *c = ch->sources[k].used ? ch->sources[k].consumer : NULL;

            if (c != NULL && !amqp_consumer_permitted(c) && cancel_and_tell(c) == AMQP_AGAIN) {
                amqp_session_park(s);
                return AMQP_AGAIN;
            }
        }
    }
    return 0;
}

/* A client's answer to our cancel; we sent it with nowait, but some answer all the same. */
int amqp_on_basic_cancel_ok(struct amqp_channel *ch, const struct amqp_basic_cancel_ok *m)
{
    (void)ch, (void)m;
    return 0;
}

/* global=false: for each consumer started later; global=true: shared by all consumers of the channel
 * (RabbitMQ's meaning, not the specification's). */
int amqp_on_basic_qos(struct amqp_channel *ch, const struct amqp_basic_qos *m)
{
    if (m->prefetch_size != 0)
        return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "prefetch_size!=0 (%u)", m->prefetch_size);
    if (m->global) {
        ch->prefetch_global = m->prefetch_count;
        LIST_FOREACH (n, &ch->consumers) {
            struct amqp_consumer *c = LIST_ENTRY(n, struct amqp_consumer, node);

            if (c->remote != NULL)
                amqp_remote_prefetch_changed(c);
            else if (c->stream == NULL)
                amqp_consumer_ready(c); /* which tells its queue */
        }
        amqp_channel_wake(ch);
    } else {
        ch->prefetch = m->prefetch_count;
    }
    amqp_put_basic_qos_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_basic_qos_ok){});
    return 0;
}
