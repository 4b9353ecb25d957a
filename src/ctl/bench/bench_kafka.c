/* bench kafka: a topic with a partition a lane, and a producer (acks=all) and a consumer at its
 * leader. */
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "ctl/bench/bench.h"
#include "ctl/client/client.h"
#include "ctl/client/kafka.h"
#include "log/batch.h"

enum { FETCH_BYTES = 4 << 20, FETCH_WAIT_MS = 500, AGAIN_US = 50000, BROKERS_MAX = 256 };

static const struct link_api erase = LINK_API(DELETE_TOPICS, delete_topics, 3, "Responses", NULL);

/* ---- requests and answers ---- */

/* Ends the request and waits. The answer holds until the link is used again. */
static bool ask(struct bench *b, struct wire *link, struct link_request *r, struct kin *ret)
{
    link_end(r);
    return link_await(link, r->api, ret) || bench_broke(b, link);
}

static bool is_fine(struct bench *b, int16_t code, const char *what)
{
    return code == 0 || bench_fail(b, "%s: %s (%s)", what, kafka_error_text(code), kafka_error_name(code));
}

static bool enter(struct bench *b, const char *address, struct wire *link)
{
    struct link_login login = {SASL_PLAIN, b->options.user, NULL};

    if (login.user != NULL)
        login.password = client_password(&b->options);
    return bench_dial(b, address, link) && (link_log_in(link, &login) == 0 || bench_broke(b, link));
}

/* ---- the topic ---- */

static bool make_topic(struct bench *b, struct wire *link)
{
    static const struct link_setting settings[] = {
        {"retention.ms", "600000"}, {"retention.bytes", "268435456"}, {"segment.bytes", "67108864"}};
    struct link_request r;
    struct kin in;
    int16_t code;

    link_put_create(link_begin(&r, &link->out, &link_create_topics), b->name, b->clients, settings,
                    ARRAY_LEN(settings), b->options.timeout_ms);
    if (!ask(b, link, &r, &in))
        return false;
    code = link_code(r.api, &in);
    b->made = code == 0 || code == KAFKA_ERR_REQUEST_TIMED_OUT;
    return is_fine(b, code, "cannot create the topic");
}

struct broker {
    int32_t id;
    char address[KAFKA_ADDRESS_MAX];
};

static unsigned read_brokers(struct kin *in, struct broker *brokers)
{
    unsigned count = 0;

    (void)kin_array(in, "Brokers");
    while (kin_item(in)) {
        struct broker *one = &brokers[MIN_OF(count, BROKERS_MAX - 1u)];

        one->id = kin_i32(in, "NodeId", -1);
        link_read_address(in, one->address);
        count += count < BROKERS_MAX;
    }
    return count;
}

/* Connects the lanes whose partitions have a leader by now. */
static void join_leaders(struct bench *b, struct kin *in)
{
    struct broker *brokers = mem_calloc(BROKERS_MAX, sizeof(*brokers));
    unsigned count = read_brokers(in, brokers);

    (void)kin_array(in, "Topics");
    while (kin_item(in)) {
        (void)kin_array(in, "Partitions");
        while (kin_item(in)) {
            int32_t index = kin_i32(in, "PartitionIndex", -1), leader = kin_i32(in, "LeaderId", -1);

            for (unsigned i = 0; i < count && index >= 0 && index < b->clients && b->code == EXIT_DONE; i++) {
                struct bench_lane *lane = &b->lanes[index];
                const char *address = count == 1 ? b->address : brokers[i].address;

                if (brokers[i].id == leader && lane->writer.c == NULL)
                    b->lane_count += enter(b, address, &lane->writer) && enter(b, address, &lane->reader);
            }
        }
    }
    mem_free(brokers);
}

static bool find_leaders(struct bench *b, struct wire *link)
{
    struct link_request r;
    struct kin in;

    link_put_metadata(link_begin(&r, &link->out, &link_metadata), b->name);
    if (ask(b, link, &r, &in))
        join_leaders(b, &in);
    return b->code == EXIT_DONE;
}

static bool delete_topic(struct bench *b)
{
    struct wire link = {0};
    struct link_request r;
    struct kout *o;
    struct kin in;

    if (enter(b, b->address, &link)) {
        o = link_begin(&r, &link.out, &erase);
        kout_array(o, "Topics");
        kout_array_end(o);
        kout_list(o, "TopicNames");
        kout_elem_string(o, slice_str(b->name));
        kout_list_end(o);
        kout_i32(o, "TimeoutMs", b->options.timeout_ms);
        if (ask(b, &link, &r, &in))
            (void)is_fine(b, link_code(&erase, &in), "cannot delete the topic");
    }
    wire_close(&link);
    return b->code == EXIT_DONE;
}

/* ---- records ---- */

static void put_fetch(struct bench *b, struct bench_lane *lane, struct link_request *r, int32_t wait_ms)
{
    struct kout *o = link_begin(r, &lane->reader.out, &link_fetch);

    link_put_fetch_head(o, wait_ms, FETCH_BYTES, false);
    link_put_fetch_topic(o, b->name);
    link_put_fetch_partition(o, (int32_t)lane->index, lane->position, FETCH_BYTES);
    kout_array_end(o);
    kout_array_end(o);
    link_put_fetch_tail(o);
}

/* Of the one partition that an answer to Produce or Fetch has. */
static int16_t partition_code(struct kin *in, const char *partitions)
{
    if (kin_array(in, "Responses") <= 0 || !kin_item(in) || kin_array(in, partitions) <= 0 || !kin_item(in))
        return KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    return kin_i16(in, "ErrorCode", 0);
}

/* A leader may hear of the topic later than the node that was asked. */
static bool start_reading(struct bench *b, struct bench_lane *lane, uint64_t until_us)
{
    int16_t code = KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    struct link_request r;
    struct kin in;

    while (code == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION && clock_mono_us() < until_us) {
        put_fetch(b, lane, &r, 0);
        if (!ask(b, &lane->reader, &r, &in))
            return false;
        code = partition_code(&in, "Partitions");
        if (code != 0)
            usleep(AGAIN_US);
    }
    put_fetch(b, lane, &r, FETCH_WAIT_MS);
    link_end(&r);
    return is_fine(b, code, "the topic cannot be read");
}

static bool open_lanes(struct bench *b)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)b->options.timeout_ms * 1000;
    struct wire link = {0};
    bool fine = enter(b, b->address, &link) && make_topic(b, &link);

    while (fine && (fine = find_leaders(b, &link)) && b->lane_count < (unsigned)b->clients) {
        fine = clock_mono_us() < until_us || bench_fail(b, "a partition has no leader; see gomsgctl why");
        usleep(AGAIN_US);
    }
    wire_close(&link);
    for (unsigned i = 0; fine && i < b->lane_count; i++)
        fine = start_reading(b, &b->lanes[i], until_us);
    return fine;
}

static void send_batch(struct bench *b, struct bench_lane *lane)
{
    int64_t now_ms = clock_wall_ms();
    struct batch_builder batch = {0};
    struct link_request r;
    struct kout *o = link_begin(&r, &lane->writer.out, &link_produce);

    batch_begin(&batch, now_ms);
    for (int i = 0; i < b->batch; i++)
        batch_add(&batch, now_ms, SLICE_NONE, buf_slice(&b->value));
    link_put_produce_head(o, b->options.timeout_ms);
    link_put_produce_topic(o, b->name);
    link_put_produce_partition(o, (int32_t)lane->index, batch_finish(&batch));
    kout_array_end(o);
    kout_array_end(o);
    link_end(&r);
    batch_builder_fini(&batch);
}

static void read_batches(struct bench *b, struct bench_lane *lane, struct slice bytes)
{
    struct batch_header h;

    while (batch_header_read(bytes.data, bytes.len, &h) == 0 && h.length <= bytes.len &&
           lane->received < lane->sent) {
        bench_note(b, 1, lane->due_ns[lane->received++ % (uint64_t)b->depth], (uint64_t)h.record_count);
        lane->position = h.base_offset + h.last_offset_delta + 1;
        bytes = slice_of(bytes.data + h.length, bytes.len - h.length);
    }
}

static size_t take_answers(struct bench *b, struct bench_lane *lane, struct wire *link)
{
    bool reads = link == &lane->reader;
    struct link_request r;
    struct kin in;
    size_t at = 0;
    int err;

    while ((err = link_answer(link, &at, reads ? &link_fetch : &link_produce, &in)) == 0) {
        int16_t code = partition_code(&in, reads ? "Partitions" : "PartitionResponses");

        if (code != 0) {
            bench_note_error(b, reads, slice_str(kafka_error_text(code)));
        } else if (reads) {
            read_batches(b, lane, kin_bytes(&in, "Records"));
            put_fetch(b, lane, &r, FETCH_WAIT_MS);
            link_end(&r);
        } else if (lane->answered < lane->sent) {
            bench_note(b, 0, bench_answered(b, lane), (uint64_t)b->batch);
        }
    }
    if (err != ERR_MORE)
        (void)bench_broke(b, link);
    return at;
}

const struct bench_protocol bench_kafka = {"kafka",    {"produce", "consume"}, 5,           open_lanes,
                                           send_batch, take_answers,           delete_topic};
