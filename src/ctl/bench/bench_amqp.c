/* bench amqp: a durable queue a lane, a publisher of persistent messages with confirms, and a
 * consumer that acknowledges. The server's codec makes and reads the frames. */
#include "ctl/client/amqp.h"
#include "ctl/bench/bench.h"

enum { CHANNEL = AMQP_LINK_CHANNEL, FRAME_MAX = AMQP_LINK_FRAME_MAX, QUEUE_MAX = 48 };

static struct slice queue_of(const struct bench *b, unsigned index, char text[QUEUE_MAX])
{
    return slice_of(text, (size_t)snprintf(text, QUEUE_MAX, "%s-%u", b->name, index));
}

/* ---- frames ---- */

struct method {
    uint32_t id; /* 0: the frame is no method */
    struct slice fields;
};

/* The frame at *at, which moves behind it. False: it is not whole, or b->code says it is the end. */
static bool next_frame(struct bench *b, const struct buf *bytes, size_t *at, struct method *ret)
{
    struct amqp_frame f;
    ssize_t len =
        *at == bytes->len ? 0 : amqp_frame_read(slice_of(bytes->data + *at, bytes->len - *at), FRAME_MAX, &f);
    struct amqp_channel_close why; /* that of a connection has the same fields */

    *ret = (struct method){0};
    if (len <= 0)
        return len != 0 && bench_fail(b, "the answer is not an AMQP 0-9-1 frame");
    *at += (size_t)len;
    if (f.type == AMQP_FRAME_METHOD && f.payload.len >= 4)
        *ret = (struct method){be32_get(f.payload.data), slice_of(f.payload.data + 4, f.payload.len - 4)};
    if (ret->id != AMQP_ID_connection_close && ret->id != AMQP_ID_channel_close)
        return true;
    if (amqp_get_channel_close(ret->fields, &why) != 0)
        why.reply_text = SLICE_LIT("");
    return bench_fail(b, "server error: %.*s", (int)why.reply_text.len, (const char *)why.reply_text.data);
}

/* Waits for the method. Its fields hold until the link is used again, if nothing came behind it. */
static bool expect(struct bench *b, struct wire *link, uint32_t id, struct slice *ret)
{
    struct method m = {0};
    size_t at = 0;

    while (m.id != id)
        if (!next_frame(b, &link->in, &at, &m) && (b->code != EXIT_DONE || !bench_await(b, link)))
            return false;
    if (ret != NULL)
        *ret = m.fields;
    buf_consume(&link->in, at);
    return true;
}

static bool log_in(struct bench *b, struct wire *link, struct amqp_connection_tune *ret)
{
    struct buf login = {0};
    struct slice fields;

    bench_put_plain_login(b, &login);
    amqp_link_put_login(&link->out, "gomsgctl bench", buf_slice(&login));
    buf_fini(&login);
    return expect(b, link, AMQP_ID_connection_tune, &fields) &&
           (amqp_get_connection_tune(fields, ret) == 0 || bench_fail(b, "connection.tune is malformed"));
}

static bool enter(struct bench *b, struct wire *link)
{
    struct amqp_connection_tune tune = {0};

    if (!bench_dial(b, b->address, link))
        return false;
    buf_put(&link->out, "AMQP\0\0\11\1", 8);
    if (!expect(b, link, AMQP_ID_connection_start, NULL) || !log_in(b, link, &tune))
        return false;
    b->frame_max = amqp_link_put_tune(&link->out, &tune);
    amqp_put_connection_open(&link->out, 0,
                             &(struct amqp_connection_open){.virtual_host = slice_str(b->vhost)});
    if (!expect(b, link, AMQP_ID_connection_open_ok, NULL))
        return false;
    amqp_put_channel_open(&link->out, CHANNEL, &(struct amqp_channel_open){0});
    return expect(b, link, AMQP_ID_channel_open_ok, NULL);
}

/* ---- queues ---- */

static bool open_lane(struct bench *b, struct bench_lane *lane)
{
    char text[QUEUE_MAX];
    struct slice queue = queue_of(b, lane->index, text);
    struct wire *reader = &lane->reader;
    struct buf arguments = {0};

    if (!enter(b, &lane->writer) || !enter(b, reader))
        return false;
    amqp_table_put_i32(&arguments, "x-expires", BENCH_LIFE_MS);
    amqp_table_put_str(&arguments, "x-queue-type", SLICE_LIT("classic"));
    amqp_put_queue_declare(
        &reader->out, CHANNEL,
        &(struct amqp_queue_declare){.queue = queue, .durable = true, .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    if (!expect(b, reader, AMQP_ID_queue_declare_ok, NULL))
        return false;
    b->made = true;
    b->lane_count++;
    amqp_put_basic_consume(&reader->out, CHANNEL,
                           &(struct amqp_basic_consume){.queue = queue, .exclusive = true});
    amqp_put_confirm_select(&lane->writer.out, CHANNEL, &(struct amqp_confirm_select){0});
    return expect(b, reader, AMQP_ID_basic_consume_ok, NULL) &&
           expect(b, &lane->writer, AMQP_ID_confirm_select_ok, NULL);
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
    struct wire link = {0};
    bool done = enter(b, &link);
    char text[QUEUE_MAX];

    for (unsigned i = 0; done && i < b->lane_count; i++) {
        amqp_put_queue_delete(&link.out, CHANNEL, &(struct amqp_queue_delete){.queue = queue_of(b, i, text)});
        done = expect(b, &link, AMQP_ID_queue_delete_ok, NULL);
    }
    wire_close(&link);
    return done;
}

/* ---- messages ---- */

static void publish(struct bench *b, struct bench_lane *lane)
{
    static const uint8_t persistent[] = {AMQP_HAS_delivery_mode >> 8, AMQP_HAS_delivery_mode & 0xff, 2};
    char text[QUEUE_MAX];

    amqp_put_basic_publish(&lane->writer.out, CHANNEL,
                           &(struct amqp_basic_publish){.routing_key = queue_of(b, lane->index, text)});
    amqp_put_content(&lane->writer.out, CHANNEL, b->frame_max, slice_of(persistent, sizeof(persistent)),
                     buf_slice(&b->value));
}

/* A lane has one queue, so confirms and deliveries come in the order of publishing. */
static void take_method(struct bench *b, struct bench_lane *lane, const struct method *m)
{
    struct amqp_connection_blocked blocked;
    struct amqp_basic_deliver delivery;
    struct amqp_basic_ack ack;

    if (m->id == AMQP_ID_basic_ack && amqp_get_basic_ack(m->fields, &ack) == 0) {
        while (lane->answered < MIN_OF(ack.delivery_tag, lane->sent))
            bench_note(b, 0, bench_answered(b, lane), 1);
    } else if (m->id == AMQP_ID_basic_deliver && amqp_get_basic_deliver(m->fields, &delivery) == 0) {
        lane->position = (int64_t)delivery.delivery_tag;
        if (lane->received < lane->sent)
            bench_note(b, 1, lane->due_ns[lane->received++ % (uint64_t)b->depth], 1);
    } else if (m->id == AMQP_ID_basic_nack) {
        bench_note_error(b, 0, SLICE_LIT("basic.nack; see gomsgctl why"));
    } else if (m->id == AMQP_ID_connection_blocked && amqp_get_connection_blocked(m->fields, &blocked) == 0) {
        bench_note_error(b, 0, blocked.reason);
    }
}

static size_t take_frames(struct bench *b, struct bench_lane *lane, struct wire *link)
{
    int64_t acknowledged = lane->position;
    struct method m;
    size_t at = 0;

    while (next_frame(b, &link->in, &at, &m))
        take_method(b, lane, &m);
    if (lane->position != acknowledged)
        amqp_put_basic_ack(&link->out, CHANNEL, &(struct amqp_basic_ack){(uint64_t)lane->position, true});
    return at;
}

const struct bench_protocol bench_amqp = {"amqp",      {"publish", "consume"}, 100, open_lanes, publish,
                                          take_frames, delete_queues};
