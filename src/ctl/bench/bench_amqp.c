/* bench amqp: a durable queue a lane, a publisher of persistent messages with confirms, and a
 * consumer that acknowledges. */
#include "ctl/bench/bench.h"
#include "ctl/client/admin_client.h"

enum { CHANNEL = AMQP_LINK_CHANNEL, QUEUE_MAX = 48 };

static struct slice queue_of(const struct bench *b, unsigned index, char text[QUEUE_MAX])
{
    return slice_of(text, (size_t)snprintf(text, QUEUE_MAX, "%s-%u", b->name, index));
}

static bool report_failure(struct bench *b, const struct amqp_link *link)
{
    if (link->code == 0 || link->code == AMQP_UNEXPECTED_FRAME)
        return bench_io_error(b, &link->wire);
    return bench_fail(b, "server error: %s", link->wire.why);
}

static bool expect(struct bench *b, struct amqp_link *link, uint32_t id)
{
    return amqp_link_expect(link, id, NULL) || report_failure(b, link);
}

static bool enter(struct bench *b, struct amqp_link *link)
{
    struct amqp_link_login login = {
        .user = "guest", .password = "guest", .vhost = b->vhost, .product = "gomsgctl bench"};

    if (!bench_dial(b, b->address, &link->wire))
        return false;
    if (b->options.user != NULL) {
        login.user = b->options.user;
        login.password = client_password(&b->options);
    }
    return amqp_link_handshake(link, &login) || report_failure(b, link);
}

/* ---- queues ---- */

static bool open_lane(struct bench *b, struct bench_lane *lane)
{
    char text[QUEUE_MAX];
    struct slice queue = queue_of(b, lane->index, text);
    struct amqp_link *reader = &lane->consumer;
    struct buf arguments = {0};

    if (!enter(b, &lane->publisher) || !enter(b, reader))
        return false;
    amqp_table_put_i32(&arguments, "x-expires", BENCH_TTL_MS);
    amqp_table_put_str(&arguments, "x-queue-type", SLICE_LIT("classic"));
    amqp_put_queue_declare(
        &reader->wire.out, CHANNEL,
        &(struct amqp_queue_declare){.queue = queue, .durable = true, .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    if (!expect(b, reader, AMQP_ID_queue_declare_ok))
        return false;
    b->created = true;
    b->lane_count++;
    amqp_put_basic_consume(&reader->wire.out, CHANNEL,
                           &(struct amqp_basic_consume){.queue = queue, .exclusive = true});
    amqp_put_confirm_select(&lane->writer.out, CHANNEL, &(struct amqp_confirm_select){0});
    return expect(b, reader, AMQP_ID_basic_consume_ok) &&
           expect(b, &lane->publisher, AMQP_ID_confirm_select_ok);
}

static bool open_lanes(struct bench *b)
{
    for (int i = 0; i < b->clients; i++)
        if (!open_lane(b, &b->lanes[i]))
            return false;
    return true;
}

static bool delete_queues(struct bench *b)
{
    struct amqp_link link = {0};
    bool done = enter(b, &link);
    char text[QUEUE_MAX];

    for (unsigned i = 0; done && i < b->lane_count; i++) {
        amqp_put_queue_delete(&link.wire.out, CHANNEL,
                              &(struct amqp_queue_delete){.queue = queue_of(b, i, text)});
        done = expect(b, &link, AMQP_ID_queue_delete_ok);
    }
    wire_close(&link.wire);
    return done;
}

/* ---- messages ---- */

static void publish(struct bench *b, struct bench_lane *lane)
{
    static const uint8_t persistent[] = {AMQP_HAS_delivery_mode >> 8, AMQP_HAS_delivery_mode & 0xff, 2};
    char text[QUEUE_MAX];

    amqp_put_basic_publish(&lane->writer.out, CHANNEL,
                           &(struct amqp_basic_publish){.routing_key = queue_of(b, lane->index, text)});
    amqp_put_content(&lane->writer.out, CHANNEL, lane->publisher.frame_max,
                     slice_of(persistent, sizeof(persistent)), buf_slice(&b->value));
}

/* A lane has one queue, so confirms and deliveries come in the order of publishing. */
static void take_method(struct bench *b, struct bench_lane *lane, const struct amqp_received *m)
{
    struct amqp_connection_blocked blocked;
    struct amqp_basic_deliver delivery;
    struct amqp_basic_ack ack;

    if (m->id == AMQP_ID_basic_ack && amqp_get_basic_ack(m->fields, &ack) == 0) {
        while (lane->answered < MIN_OF(ack.delivery_tag, lane->sent))
            bench_record(b, 0, bench_answered(b, lane), 1);
    } else if (m->id == AMQP_ID_basic_deliver && amqp_get_basic_deliver(m->fields, &delivery) == 0) {
        lane->position = (int64_t)delivery.delivery_tag;
        if (lane->received < lane->sent)
            bench_record(b, 1, lane->due_ns[lane->received++ % (uint64_t)b->depth], 1);
    } else if (m->id == AMQP_ID_basic_nack) {
        bench_record_error(b, 0, SLICE_LIT("basic.nack; see gomsgctl why"));
    } else if (m->id == AMQP_ID_connection_blocked && amqp_get_connection_blocked(m->fields, &blocked) == 0) {
        bench_record_error(b, 0, blocked.reason);
    }
}

static size_t take_frames(struct bench *b, struct bench_lane *lane, struct wire *wire)
{
    struct amqp_link *link = wire == &lane->writer ? &lane->publisher : &lane->consumer;
    int64_t acknowledged = lane->position;
    struct amqp_received m;

    while ((amqp_link_next_buffered(link, &m) || report_failure(b, link)) && m.id != 0)
        take_method(b, lane, &m);
    if (lane->position != acknowledged)
        amqp_put_basic_ack(&wire->out, CHANNEL, &(struct amqp_basic_ack){(uint64_t)lane->position, true});
    return 0; /* the link consumes its own input */
}

const struct bench_protocol bench_amqp = {"amqp",      {"publish", "consume"}, 100, open_lanes, publish,
                                          take_frames, delete_queues};
