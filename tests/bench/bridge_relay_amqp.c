/*
 * The pump's ends at an AMQP broker: durable queues, persistent messages, confirms. A batch is one send, and
 * is acknowledged by one basic.ack. NAME is a queue; with the kinds "-topic" also a topic exchange before it.
 */
#include "tests/bench/amqp_wire.h"
#include "tests/bench/bridge_relay.h"

#define PREFETCH (2 * BATCH_MAX) /* the next batch comes while this one is dealt with */

struct client {
    struct in in;
    const char *exchange; /* borrowed from the end; "" is the default one */
    uint64_t published, confirmed, last_tag;
};

/* A table of one text, or of nothing. */
static void put_arguments(struct out *o, const char *name, const char *text)
{
    if (text == NULL) {
        put32(o, 0);
        return;
    }
    put32(o, (uint32_t)(1 + strlen(name) + 5 + strlen(text)));
    put_short(o, name);
    put8(o, 'S');
    put16(o, 0);
    put8(o, 0);
    put_short(o, text); /* with the three bytes before it, a long string */
}

static void ask(struct client *c, struct out *o)
{
    unsigned class_id = be16_get(o->b + 7), method_id = be16_get(o->b + 9);

    send_method(c->in.fd, o);
    expect(&c->in, class_id, method_id + 1);
}

static void open_queue(struct end *end, const char *type)
{
    struct client *c = end->client = calloc(1, sizeof(*c));
    struct out o;

    c->exchange = "";
    open_connection(&c->in, "127.0.0.1", end->port);
    begin_method(&o, 1, 50, 10);
    put16(&o, 0);
    put_short(&o, end->name);
    put8(&o, DECLARE_DURABLE);
    put_arguments(&o, "x-queue-type", type);
    ask(c, &o);
}

static void add_exchange(struct end *end)
{
    struct client *c = end->client;
    struct out o;

    c->exchange = end->name;
    begin_method(&o, 1, 40, 10);
    put16(&o, 0);
    put_short(&o, c->exchange);
    put_short(&o, "topic");
    put8(&o, DECLARE_DURABLE);
    put32(&o, 0);
    ask(c, &o);
    begin_method(&o, 1, 50, 20);
    put16(&o, 0);
    put_short(&o, end->name);
    put_short(&o, c->exchange);
    put_short(&o, "#");
    put8(&o, 0);
    put32(&o, 0);
    ask(c, &o);
}

/* ---- publishing ---- */

static void open_publisher_of(struct end *end, const char *type)
{
    struct out o;

    open_queue(end, type);
    begin_method(&o, 1, 85, 10);
    put8(&o, 0);
    ask(end->client, &o);
}

static void open_publisher(struct end *end)
{
    open_publisher_of(end, NULL);
}

static void open_topic_publisher(struct end *end)
{
    open_publisher_of(end, NULL);
    add_exchange(end);
}

static void open_stream_publisher(struct end *end)
{
    open_publisher_of(end, "stream");
}

/* One queue confirms in order. */
static void await_confirms(struct client *c)
{
    struct frame f;

    while (c->confirmed < c->published) {
        if (!in_frame(&c->in, &f))
            in_fill(&c->in, true);
        else if (is_method(&f, 60, 120))
            die("a publish was refused (basic.nack)");
        else if (is_method(&f, 60, 80))
            c->confirmed = be64_get(f.p + 4);
    }
}

static void publish(struct end *end, const struct batch *batch)
{
    static uint8_t frames[BATCH_MAX * (sizeof(struct out) + sizeof(struct message))];
    struct client *c = end->client;
    uint8_t *p = frames;

    for (const struct message *m = batch->messages; m < batch->messages + batch->n; m++) {
        struct out o;

        begin_message(&o, c->exchange, *c->exchange ? m->key : end->name, true, NULL, (uint32_t)m->value_len);
        p = mempcpy(mempcpy(p, o.b, o.n), m->value, m->value_len);
        *p++ = 0xCE;
    }
    send_all(c->in.fd, frames, (size_t)(p - frames));
    c->published += batch->n;
    await_confirms(c);
}

/* ---- consuming ---- */

static void start_consumer(struct end *end, const char *stream_offset)
{
    struct out o;

    begin_method(&o, 1, 60, 10);
    put32(&o, 0);
    put16(&o, PREFETCH);
    put8(&o, 0);
    ask(end->client, &o);
    begin_method(&o, 1, 60, 20);
    put16(&o, 0);
    put_short(&o, end->name);
    put_short(&o, "pump");
    put8(&o, 0);
    put_arguments(&o, "x-stream-offset", stream_offset);
    ask(end->client, &o);
}

static void open_consumer(struct end *end)
{
    open_queue(end, NULL);
    start_consumer(end, NULL);
}

static void open_topic_consumer(struct end *end)
{
    open_queue(end, NULL);
    add_exchange(end);
    start_consumer(end, NULL);
}

static void open_stream_consumer(struct end *end)
{
    open_queue(end, "stream");
    start_consumer(end, "first");
}

/* A body is one frame. The tags of a channel count its deliveries. */
static void consume(struct end *end, struct batch *batch)
{
    struct client *c = end->client;
    struct pollfd readable = {.fd = c->in.fd, .events = POLLIN};
    struct frame f;

    while (batch->n < BATCH_MAX) {
        if (!in_frame(&c->in, &f)) {
            if (poll(&readable, 1, batch->n == 0 ? READ_WAIT_MS : 0) <= 0)
                return;
            in_fill(&c->in, false);
        } else if (f.type == 3) {
            batch_add(batch, "", 0, f.p, f.len);
            c->last_tag++;
        }
    }
}

static void acknowledge(struct end *end)
{
    struct client *c = end->client;
    struct out o;

    begin_method(&o, 1, 60, 80);
    put32(&o, (uint32_t)(c->last_tag >> 32));
    put32(&o, (uint32_t)c->last_tag);
    put8(&o, 1);
    send_method(c->in.fd, &o);
}

const struct kind pump_amqp_kinds[] = {
    {"publish", open_publisher, .write = publish},
    {"publish-topic", open_topic_publisher, .write = publish},
    {"publish-stream", open_stream_publisher, .write = publish},
    {"consume", open_consumer, .read = consume, .acknowledge = acknowledge},
    {"consume-topic", open_topic_consumer, .read = consume, .acknowledge = acknowledge},
    {"consume-stream", open_stream_consumer, .read = consume, .acknowledge = acknowledge},
    {0},
};
