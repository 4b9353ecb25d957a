/* Writes and reads numbered items as AMQP messages. */
#include <stdio.h>

#include "base/crc32c.h"
#include "feature.h"

enum { SILENCE_MS = 300 }; /* after which a queue counts as read */

struct amqp *queue_connect(void)
{
    return amqp_open(1 + (unsigned)sched_below(world.machines), FEATURE_TIMEOUT_MS);
}

void queue_disconnect(struct amqp **c)
{
    if (*c != NULL && amqp_reason_code(*c) != 0)
        sched_note("the AMQP server closes with %s", amqp_reason(*c));
    amqp_close(*c);
    *c = NULL;
}

static bool declare(const char *queue, const char *arguments)
{
    struct amqp *c = queue_connect();
    bool declared = c != NULL && amqp_declare_with(c, queue, true, arguments);

    queue_disconnect(&c);
    return declared;
}

void queue_create(const char *queue, enum ack_level level, const char *arguments)
{
    char all[300];

    snprintf(all, sizeof(all), "%s %s", level == ACK_SYNCED ? "x-queue-type=quorum x-delivery-limit=-1" : "",
             arguments);
    SETUP(declare(queue, all));
}

void queue_create_stream(const char *queue)
{
    SETUP(declare(queue, "x-queue-type=stream"));
}

bool exchange_create(const char *name, const char *type, const char *arguments, const char *queue)
{
    struct amqp *c = amqp_open(1, FEATURE_TIMEOUT_MS);
    bool created = c != NULL && amqp_declare_exchange(c, name, type, arguments) && amqp_bind(c, queue, name);

    amqp_close(c);
    return created;
}

/* "NUMBER", or "~BYTES~ NUMBER" and a letter that depends on the number. */
static void put_body(struct buf *out, unsigned n, unsigned bytes)
{
    if (bytes != 0)
        buf_printf(out, "~%u~ ", bytes);
    buf_printf(out, "%u", n);
    while (out->len < bytes)
        buf_put_u8(out, (uint8_t)('a' + n % 26));
    buf_put_u8(out, 0);
}

static unsigned delivered_item(const struct amqp_event *e)
{
    unsigned n = item_number(slice_str(e->body)), bytes;
    struct buf body = {0};

    if (sscanf(e->body, "~%u~", &bytes) != 1)
        return n;
    put_body(&body, n, bytes);
    if (crc32c(0, body.data, bytes) != e->crc)
        world_fail("item %u is delivered with another body", n);
    buf_fini(&body);
    return n;
}

enum outcome queue_write(struct workload *w, const char *exchange, const char *key, const char *headers,
                         unsigned n)
{
    struct amqp_event confirm;
    struct buf body = {0};

    if (w->publisher == NULL &&
        ((w->publisher = queue_connect()) == NULL || !amqp_confirm_select(w->publisher))) {
        queue_disconnect(&w->publisher);
        return REFUSED;
    }
    put_body(&body, n, w->body_bytes);
    amqp_set_priority(w->publisher, w->priority);
    amqp_publish_with(w->publisher, exchange, key, headers, (const char *)body.data);
    buf_fini(&body);
    if (amqp_flush(w->publisher) && amqp_next(w->publisher, FEATURE_TIMEOUT_MS, &confirm) == 1)
        return confirm.positive ? DONE : UNSURE;
    queue_disconnect(&w->publisher);
    return UNSURE;
}

static struct amqp *subscribe(const char *queue, const char *arguments, unsigned prefetch)
{
    struct amqp *c = queue_connect();

    if (c != NULL && !(amqp_qos(c, prefetch) && amqp_consume_with(c, queue, arguments)))
        queue_disconnect(&c);
    return c;
}

bool queue_receive(struct workload *w, const char *queue, struct amqp_event *ret)
{
    if (w->consumer == NULL)
        w->consumer = subscribe(queue, "", 5);
    if (w->consumer != NULL && amqp_next(w->consumer, 100, ret) != 1)
        queue_disconnect(&w->consumer);
    return w->consumer != NULL;
}

bool queue_acknowledge_one(struct workload *w, const char *queue)
{
    struct amqp_event e;
    unsigned n;

    if (!queue_receive(w, queue, &e))
        return false;
    n = delivered_item(&e);
    items_check_delivery(&w->items, n);
    items_begin_removal(&w->items, n);
    if (amqp_ack(w->consumer, e.tag, false) && amqp_sync(w->consumer))
        return items_end_removal(&w->items, n, DONE);
    queue_disconnect(&w->consumer);
    return false;
}

bool queue_read(const char *queue, const char *arguments, struct view *v)
{
    struct amqp *c = subscribe(queue, arguments, ITEMS_MAX);
    struct amqp_event e;
    int got = -1;

    while (c != NULL && (got = amqp_next(c, SILENCE_MS, &e)) == 1)
        view_add(v, delivered_item(&e));
    queue_disconnect(&c);
    return got == 0 || feature_pending("the queue %s cannot be read", queue);
}
