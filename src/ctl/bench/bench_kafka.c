/* bench kafka: uses one topic with one partition per lane. Each lane connects a producer (acks=all) and a
 * consumer to its partition's leader. */
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "ctl/bench/bench.h"
#include "ctl/client/admin_client.h"
#include "ctl/client/kafka.h"
#include "log/batch.h"

enum { FETCH_BYTES = 4 << 20, FETCH_WAIT_MS = 500, RETRY_US = 50000, BROKERS_MAX = 256 };

static const struct link_api delete_api = LINK_API(DELETE_TOPICS, delete_topics, 3, "Responses", NULL);

/* ---- requests and responses ---- */

/* Sends the request and waits. The response is valid until the connection is used again. */
static bool round_trip(struct bench *b, struct wire *link, struct link_request *r, struct kin *ret)
{
    link_end(r);
    return link_await(link, r->api, ret) || bench_io_error(b, link);
}

static bool check_code(struct bench *b, int16_t code, const char *what)
{
    return code == 0 || bench_fail(b, "%s: %s (%s)", what, kafka_error_text(code), kafka_error_name(code));
}

static bool open_conn(struct bench *b, const char *address, struct wire *link)
{
    struct link_login login = {SASL_PLAIN, b->options.user, NULL};

    if (login.user != NULL)
        login.password = client_password(&b->options);
    return bench_dial(b, address, link) && (link_log_in(link, &login) == 0 || bench_io_error(b, link));
}

/* ---- the topic ---- */

static bool create_topic(struct bench *b, struct wire *link)
{
    static const struct link_setting settings[] = {
        {"retention.ms", "600000"}, {"retention.bytes", "268435456"}, {"segment.bytes", "67108864"}};
    struct link_request r;
    struct kin in;
    int16_t code;

    link_put_create(link_begin(&r, &link->out, &link_create_topics), b->name, b->clients, -1, settings,
                    ARRAY_LEN(settings), b->options.timeout_ms);
    if (!round_trip(b, link, &r, &in))
        return false;
    code = link_code(r.api, &in);
    b->created = code == 0 || code == KAFKA_ERR_REQUEST_TIMED_OUT;
    return check_code(b, code, "cannot create the topic");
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
static void connect_leaders(struct bench *b, struct kin *in)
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
                    b->lane_count +=
                        open_conn(b, address, &lane->writer) && open_conn(b, address, &lane->reader);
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
    if (round_trip(b, link, &r, &in))
        connect_leaders(b, &in);
    return b->code == EXIT_DONE;
}

static bool delete_topic(struct bench *b)
{
    struct wire link = {0};
    struct link_request r;
    struct kout *o;
    struct kin in;

    if (open_conn(b, b->address, &link)) {
        o = link_begin(&r, &link.out, &delete_api);
        kout_array(o, "Topics");
        kout_array_end(o);
        kout_list(o, "TopicNames");
        kout_elem_string(o, slice_str(b->name));
        kout_list_end(o);
        kout_i32(o, "TimeoutMs", b->options.timeout_ms);
        if (round_trip(b, &link, &r, &in))
            (void)check_code(b, link_code(&delete_api, &in), "cannot delete the topic");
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

/* Returns the error code of the only partition in a Produce or Fetch response. */
static int16_t partition_code(struct kin *in, const char *partitions)
{
    if (kin_array(in, "Responses") <= 0 || !kin_item(in) || kin_array(in, partitions) <= 0 || !kin_item(in))
        return KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    return kin_i16(in, "ErrorCode", 0);
}

/* Retries, because a leader may learn of the topic later than the node that created it. */
static bool start_reading(struct bench *b, struct bench_lane *lane, uint64_t until_us)
{
    int16_t code = KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    struct link_request r;
    struct kin in;

    while (code == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION && clock_mono_us() < until_us) {
        put_fetch(b, lane, &r, 0);
        if (!round_trip(b, &lane->reader, &r, &in))
            return false;
        code = partition_code(&in, "Partitions");
        if (code != 0)
            usleep(RETRY_US);
    }
    put_fetch(b, lane, &r, FETCH_WAIT_MS);
    link_end(&r);
    return check_code(b, code, "the topic cannot be read");
}

static bool open_lanes(struct bench *b)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)b->options.timeout_ms * 1000;
    struct wire link = {0};
    bool ok = open_conn(b, b->address, &link) && create_topic(b, &link);

    while (ok && (ok = find_leaders(b, &link)) && b->lane_count < (unsigned)b->clients) {
        ok = clock_mono_us() < until_us || bench_fail(b, "a partition has no leader; see gomsgctl why");
        usleep(RETRY_US);
    }
    wire_close(&link);
    for (unsigned i = 0; ok && i < b->lane_count; i++)
        ok = start_reading(b, &b->lanes[i], until_us);
    return ok;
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
        bench_record(b, 1, lane->due_ns[lane->received++ % (uint64_t)b->depth], (uint64_t)h.record_count);
        lane->position = h.base_offset + h.last_offset_delta + 1;
        bytes = slice_of(bytes.data + h.length, bytes.len - h.length);
    }
}

static size_t on_responses(struct bench *b, struct bench_lane *lane, struct wire *link)
{
    bool reads = link == &lane->reader;
    struct link_request r;
    struct kin in;
    size_t at = 0;
    int err;

    while ((err = link_response(link, &at, reads ? &link_fetch : &link_produce, &in)) == 0) {
        int16_t code = partition_code(&in, reads ? "Partitions" : "PartitionResponses");

        if (code != 0) {
            bench_record_error(b, reads, slice_str(kafka_error_text(code)));
        } else if (reads) {
            read_batches(b, lane, kin_bytes(&in, "Records"));
            put_fetch(b, lane, &r, FETCH_WAIT_MS);
            link_end(&r);
        } else if (lane->answered < lane->sent) {
            bench_record(b, 0, bench_answered(b, lane), (uint64_t)b->batch);
        }
    }
    if (err != ERR_MORE)
        (void)bench_io_error(b, link);
    return at;
}

const struct bench_protocol bench_kafka = {"kafka",    {"produce", "consume"}, 5,           open_lanes,
                                           send_batch, on_responses,           delete_topic};
