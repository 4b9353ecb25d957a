/* Moves messages from a task's source to its destination. A message is acknowledged only after its confirm.
 * One that the destination rejects is published again after a pause. */
#include <poll.h>

#include "base/clock.h"
#include "base/mem.h"
#include "server/shovel/task.h"

enum {
    WINDOW_BYTES = 8 << 20,
    OUTPUT_BYTES = 256 << 10,
    BACKOFF_MS_MIN = 50,
    BACKOFF_MS_MAX = 2000,
    BUSY_US = 1000 * 1000, /* for this long after a delivery, a paused task polls every BUSY_POLL_MS */
    BUSY_POLL_MS = 5,
    GETS_MAX = 64,
    EMPTY_US = 100 * 1000
};

struct pending {
    struct list node;
    uint64_t delivery_tag, sequence;
    struct buf publish, properties, body;
};

static size_t size_of(const struct pending *p)
{
    return sizeof(*p) + p->publish.cap + p->properties.cap + p->body.cap;
}

static void pending_free(struct pending *p)
{
    buf_fini(&p->publish);
    buf_fini(&p->properties);
    buf_fini(&p->body);
    mem_free(p);
}

void shovel_window_init(struct shovel_window *w)
{
    *w = (struct shovel_window){0};
    list_init(&w->unsent);
    list_init(&w->sent);
    list_init(&w->rejected);
}

static void mark_all_unsent(struct shovel_window *w)
{
    list_splice(&w->rejected, &w->sent);
    list_splice(&w->rejected, &w->unsent);
    list_splice(&w->unsent, &w->rejected);
}

void shovel_window_rewind(struct shovel_window *w)
{
    mark_all_unsent(w);
    w->sequence = 0;
}

void shovel_window_clear(struct shovel_window *w)
{
    mark_all_unsent(w);
    LIST_FOREACH_SAFE (n, &w->unsent)
        pending_free(LIST_ENTRY(n, struct pending, node));
    buf_fini(&w->unsaved_acks);
    shovel_window_init(w);
}

/* ---- the source ---- */

static bool wants_more(const struct shovel_task *t)
{
    return !shovel_task_is_stopping(t) && (t->remaining < 0 || (int64_t)t->window.count < t->remaining);
}

static bool may_read(const struct shovel_task *t)
{
    return wants_more(t) && t->window.bytes < WINDOW_BYTES && t->source.link.wire.out.len < WINDOW_BYTES;
}

static struct slice consumer_tag(const struct shovel_task *t, char space[URI_PART_SIZE])
{
    bool is_shovel = t->spec.kind == SHOVEL_DYNAMIC;
    struct slice tag = shovel_text(t->spec.settings, is_shovel ? "src-consumer-name" : "consumer-tag");

    snprintf(space, URI_PART_SIZE, "%s-%s", is_shovel ? "shovel" : "federation-link", t->spec.id);
    return tag.len != 0 ? tag : slice_str(space);
}

static void send_gets(struct shovel_task *t)
{
    unsigned most = t->gets.next_us == 0 ? GETS_MAX : 1;
    size_t held = t->window.count + t->gets.outstanding;

    for (; may_read(t) && clock_mono_us() >= t->gets.next_us && t->gets.outstanding < most &&
           (int64_t)held < t->remaining && held + t->window.unsaved < t->prefetch;
         held++) {
        amqp_put_basic_get(&t->source.link.wire.out, AMQP_LINK_CHANNEL,
                           &(struct amqp_basic_get){.queue = buf_slice(&t->queue)});
        t->gets.outstanding++;
    }
}

static void update_consumer(struct shovel_task *t)
{
    struct buf *out = &t->source.link.wire.out;
    bool wanted = !t->paused && wants_more(t);
    char space[URI_PART_SIZE];

    if (t->gets.active) {
        send_gets(t);
    } else if (wanted && t->consumer == SHOVEL_NOT_CONSUMING) {
        amqp_put_basic_consume(out, AMQP_LINK_CHANNEL,
                               &(struct amqp_basic_consume){.queue = buf_slice(&t->queue),
                                                            .consumer_tag = consumer_tag(t, space),
                                                            .arguments = buf_slice(&t->consumer_arguments)});
        t->consumer = SHOVEL_CONSUMING;
    } else if (!wanted && t->consumer == SHOVEL_CONSUMING) {
        amqp_put_basic_cancel(out, AMQP_LINK_CHANNEL,
                              &(struct amqp_basic_cancel){.consumer_tag = consumer_tag(t, space)});
        t->consumer = SHOVEL_CANCELLING;
    }
}

static void acknowledge(struct shovel_task *t, struct pending *p)
{
    if (t->remaining > 0)
        shovel_countdown_add(t, p->delivery_tag);
    else
        amqp_put_basic_ack(&t->source.link.wire.out, AMQP_LINK_CHANNEL,
                           &(struct amqp_basic_ack){.delivery_tag = p->delivery_tag});
    pending_free(p);
}

static void admit(struct shovel_task *t, struct pending *p, struct shovel_message *m)
{
    if (!t->behavior->convert(t, m)) {
        acknowledge(t, p);
        return;
    }
    amqp_put_basic_publish(&p->publish, AMQP_LINK_CHANNEL,
                           &(struct amqp_basic_publish){.exchange = m->exchange,
                                                        .routing_key = m->routing_key,
                                                        .mandatory = m->mandatory});
    amqp_properties_write(&m->properties, &p->properties);
    list_push_back(&t->window.unsent, &p->node);
    t->window.count++;
    t->window.bytes += size_of(p);
    t->delivered_us = clock_mono_us();
}

/* Unlike amqp_get_basic_deliver, this accepts a routing key that is not UTF-8. */
static bool read_deliver(struct slice fields, bool is_get, struct pending *p, struct shovel_message *m)
{
    struct reader r = reader_of(fields);

    if (!is_get) /* the consumer tag */
        (void)reader_slice(&r, reader_u8(&r));
    p->delivery_tag = reader_be64(&r);
    m->redelivered = reader_u8(&r) & 1;
    m->exchange = reader_slice(&r, reader_u8(&r));
    m->routing_key = reader_slice(&r, reader_u8(&r));
    return !r.bad;
}

static bool take_delivery(struct shovel_task *t, struct slice borrowed_fields)
{
    struct amqp_link *l = &t->source.link;
    struct pending *p = mem_zalloc(sizeof(*p));
    struct buf fields = {0}, properties = {0};
    struct shovel_message m = {0};
    bool ok;

    buf_put_slice(&fields, borrowed_fields);
    ok = amqp_link_content(l, &properties, &p->body);
    if (ok && (!read_deliver(buf_slice(&fields), t->gets.active, p, &m) ||
               amqp_properties_read(buf_slice(&properties), &m.properties) != 0))
        ok = amqp_link_fail(l, "a message is malformed");
    if (ok)
        admit(t, p, &m);
    else
        pending_free(p);
    buf_fini(&m.headers);
    buf_fini(&fields);
    buf_fini(&properties);
    return ok;
}

static bool read_source(struct shovel_task *t)
{
    struct amqp_link *l = &t->source.link;
    uint32_t delivery = t->gets.active ? AMQP_ID_basic_get_ok : AMQP_ID_basic_deliver;
    struct amqp_received m;

    while (may_read(t)) {
        if (!amqp_link_recv(l, 0, &m) || (m.id == delivery && !take_delivery(t, m.fields)))
            return false;
        if (m.id == 0)
            break;
        if (m.id == AMQP_ID_basic_cancel)
            return amqp_link_fail(l, "the server cancelled the consumer; the queue may have been deleted");
        if (m.id == AMQP_ID_basic_cancel_ok)
            t->consumer = SHOVEL_NOT_CONSUMING;
        if (m.id == AMQP_ID_basic_get_ok || m.id == AMQP_ID_basic_get_empty) {
            t->gets.outstanding -= t->gets.outstanding > 0;
            t->gets.next_us = m.id == AMQP_ID_basic_get_ok ? 0 : clock_mono_us() + EMPTY_US;
        }
    }
    return true;
}

/* ---- the destination ---- */

static void confirm(struct shovel_task *t, struct pending *p)
{
    t->window.count--;
    t->window.bytes -= size_of(p);
    backoff_reset(&t->window.retry);
    t->forwarded++;
    t->window.singly -= t->window.singly > 0;
    acknowledge(t, p);
}

/* basic.ack and basic.nack begin with the same fields. */
static bool settle(struct shovel_task *t, const struct amqp_received *m)
{
    struct reader r = reader_of(m->fields);
    uint64_t sequence = reader_be64(&r);
    bool multiple = reader_u8(&r) & 1;

    if (r.bad || sequence == 0 || sequence > t->window.sequence)
        return amqp_link_fail(&t->destination.link, "a confirm is malformed or matches no publish");
    LIST_FOREACH_SAFE (n, &t->window.sent) {
        struct pending *p = LIST_ENTRY(n, struct pending, node);

        if (p->sequence > sequence)
            break;
        if (p->sequence < sequence && !multiple)
            continue;
        list_remove(n);
        if (m->id == AMQP_ID_basic_ack)
            confirm(t, p);
        else
            list_push_back(&t->window.rejected, n);
    }
    return true;
}

/* Its confirm follows and must not count, so the connection ends. An exchange may route the other messages,
 * which each attempt would duplicate unless they are sent one at a time. */
static bool fail_for_return(struct shovel_task *t)
{
    if (shovel_text(t->spec.settings, "dest-queue").len != 0 || t->spec.kind != SHOVEL_DYNAMIC)
        return amqp_link_fail(&t->destination.link, "NO_ROUTE - the queue does not exist");
    t->window.singly = t->window.count;
    return amqp_link_fail(&t->destination.link, "NO_ROUTE - a message matches no binding");
}

static bool read_destination(struct shovel_task *t)
{
    struct amqp_link *l = &t->destination.link;
    struct amqp_received m;

    while (amqp_link_recv(l, 0, &m)) {
        if (m.id == 0)
            return true;
        if (m.id == AMQP_ID_basic_return)
            return fail_for_return(t);
        if (m.id != AMQP_ID_basic_ack && m.id != AMQP_ID_basic_nack)
            return amqp_link_fail(l, "received method %u.%u, expected a confirm", m.id >> 16, m.id & 0xffff);
        if (!settle(t, &m))
            return false;
    }
    return false;
}

static void publish(struct shovel_task *t)
{
    struct amqp_link *l = &t->destination.link;
    struct shovel_window *w = &t->window;

    if (!list_empty(&w->rejected) && list_empty(&w->sent)) {
        mark_all_unsent(w);
        w->resend_us = clock_mono_us() + backoff_next_ms(&w->retry, BACKOFF_MS_MIN, BACKOFF_MS_MAX) * 1000ull;
    }
    if (!list_empty(&w->rejected) || clock_mono_us() < w->resend_us || shovel_task_is_stopping(t))
        return;
    /* After a rejection, one message tests whether the destination has room again. */
    while (!list_empty(&w->unsent) && l->wire.out.len < OUTPUT_BYTES &&
           ((w->retry.failures == 0 && w->singly == 0) || list_empty(&w->sent))) {
        struct pending *p = LIST_ENTRY(w->unsent.next, struct pending, node);

        buf_put_slice(&l->wire.out, buf_slice(&p->publish));
        amqp_put_content(&l->wire.out, AMQP_LINK_CHANNEL, l->frame_max, buf_slice(&p->properties),
                         buf_slice(&p->body));
        p->sequence = ++w->sequence;
        list_remove(&p->node);
        list_push_back(&w->sent, &p->node);
    }
}

/* ---- sockets ---- */

static struct pollfd interest_of(const struct wire *w, bool reads)
{
    return (struct pollfd){.fd = w->fd,
                           .events = (short)((reads ? POLLIN : 0) | (w->out.len != 0 ? POLLOUT : 0))};
}

static bool exchange_bytes(struct shovel_end *e, const struct pollfd *p, uint64_t polled_us)
{
    struct wire *w = &e->link.wire;
    bool readable = (p->revents & ~POLLOUT) != 0, ok = !readable || wire_receive(w);

    if (ok && (p->revents & POLLOUT) != 0)
        ok = wire_send(w) || readable; /* the input may explain the failure */
    if (ok && (p->events & POLLIN) != 0 && e->uri.heartbeat_s != 0 &&
        polled_us > w->received_us + (uint64_t)e->uri.heartbeat_s * 3000000)
        ok = wire_fail(w, "the server has missed its heartbeats");
    e->link.open = ok;
    return ok;
}

static bool await_sockets(struct shovel_task *t)
{
    struct pollfd fds[] = {interest_of(&t->source.link.wire, may_read(t)),
                           interest_of(&t->destination.link.wire, true)};
    uint64_t now_us = clock_mono_us();

    (void)poll(fds, ARRAY_LEN(fds),
               t->paused && now_us < t->delivered_us + BUSY_US ? BUSY_POLL_MS : WIRE_TICK_MS);
    return shovel_check(t, &t->source, exchange_bytes(&t->source, &fds[0], now_us)) &&
           shovel_check(t, &t->destination, exchange_bytes(&t->destination, &fds[1], now_us));
}

bool shovel_transfer(struct shovel_task *t)
{
    if (!shovel_check(t, &t->source, read_source(t)))
        return false;
    update_consumer(t);
    publish(t);
    if (!await_sockets(t))
        return false;
    if (t->behavior->poll != NULL)
        t->behavior->poll(t);
    update_consumer(t); /* a cancel precedes the acknowledgements, which would allow more deliveries */
    return shovel_check(t, &t->destination, read_destination(t));
}
