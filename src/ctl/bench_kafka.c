/* bench kafka: a topic with a partition a lane, and a producer (acks=all) and a consumer at its
 * leader. The server's tables of messages make and read the requests, in versions that are not
 * flexible. */
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "ctl/bench.h"
#include "log/batch.h"
#include "protocols/kafka/api.h"

enum { FETCH_BYTES = 4 << 20, FETCH_WAIT_MS = 500, AGAIN_US = 50000, BROKERS_MAX = 256 };

struct api {
    int16_t key, version;
    const struct kafka_message *request, *response;
};
#define API(NAME, base, version)                                                                             \
    {                                                                                                        \
        KAFKA_API_##NAME, version, &kafka_##base##_request, &kafka_##base##_response                         \
    }
static const struct api produce = API(PRODUCE, produce, 7), fetch = API(FETCH, fetch, 4),
                        metadata = API(METADATA, metadata, 4), create = API(CREATE_TOPICS, create_topics, 4),
                        erase = API(DELETE_TOPICS, delete_topics, 3),
                        handshake = API(SASL_HANDSHAKE, sasl_handshake, 1),
                        authenticate = API(SASL_AUTHENTICATE, sasl_authenticate, 0);

/* ---- requests and answers ---- */

struct request {
    struct kout out;
    size_t at;
};

static struct kout *begin(struct request *r, struct bench_link *link, const struct api *api)
{
    r->at = link->out.len;
    buf_put_be32(&link->out, 0);
    buf_put_be16(&link->out, (uint16_t)api->key);
    buf_put_be16(&link->out, (uint16_t)api->version);
    buf_put_be32(&link->out, 0); /* answers come in order, so they need no number */
    kafka_put_string(&link->out, SLICE_LIT("gomsg-bench"), false);
    kout_init(&r->out, api->request, api->version, &link->out);
    return &r->out;
}

static void end(struct request *r)
{
    kout_end(&r->out);
    be32_put(r->out.b->data + r->at, (uint32_t)(r->out.b->len - r->at - 4));
}

/* The answer at *at, which moves behind it. False: it is not whole, or b->code says it is bad. */
static bool next_answer(struct bench *b, const struct buf *bytes, size_t *at, const struct api *api,
                        struct kin *ret)
{
    struct reader r = reader_of(buf_slice(bytes));
    struct slice frame, body;

    (void)reader_take(&r, *at);
    frame = reader_slice(&r, reader_be32(&r));
    if (r.bad)
        return false;
    body = frame.len < 4 ? SLICE_NONE : slice_of(frame.data + 4, frame.len - 4);
    if (kafka_check(api->response, api->version, body) != 0) {
        (void)bench_fail(b, "the answer is no %s", api->response->name);
        return false;
    }
    kin_init(ret, api->response, api->version, body);
    *at += 4 + frame.len;
    return true;
}

/* Ends the request and waits. The answer holds until the link is used again. */
static bool ask(struct bench *b, struct bench_link *link, struct request *r, const struct api *api,
                struct kin *ret)
{
    size_t at = 0;

    end(r);
    while (!next_answer(b, &link->in, &at, api, ret))
        if (b->code != EXIT_DONE || !bench_await(b, link))
            return false;
    buf_clear(&link->in);
    return true;
}

static bool is_fine(struct bench *b, int16_t code, const char *what)
{
    return code == 0 || bench_fail(b, "%s: %s (%s)", what, kafka_error_text(code), kafka_error_name(code));
}

static bool enter(struct bench *b, const char *address, struct bench_link *link)
{
    struct buf login = {0};
    struct request r;
    struct kin in;

    if (!bench_dial(b, address, link) || b->options.user == NULL)
        return b->code == EXIT_DONE;
    kout_str(begin(&r, link, &handshake), "Mechanism", "PLAIN");
    if (!ask(b, link, &r, &handshake, &in) || !is_fine(b, kin_i16(&in, "ErrorCode", 0), "no login by PLAIN"))
        return false;
    bench_put_plain_login(b, &login);
    kout_bytes(begin(&r, link, &authenticate), "AuthBytes", buf_slice(&login));
    buf_fini(&login);
    return ask(b, link, &r, &authenticate, &in) &&
           is_fine(b, kin_i16(&in, "ErrorCode", 0), "the login was refused");
}

/* ---- the topic ---- */

static bool make_topic(struct bench *b, struct bench_link *link)
{
    static const char *const configs[][2] = {
        {"retention.ms", "600000"}, {"retention.bytes", "268435456"}, {"segment.bytes", "67108864"}};
    struct request r;
    struct kout *o = begin(&r, link, &create);
    struct kin in;
    int16_t code;

    kout_array(o, "Topics");
    kout_item(o);
    kout_str(o, "Name", b->name);
    kout_i32(o, "NumPartitions", b->clients);
    kout_i16(o, "ReplicationFactor", -1);
    kout_array(o, "Assignments");
    kout_array_end(o);
    kout_array(o, "Configs");
    for (size_t i = 0; i < ARRAY_LEN(configs); i++) {
        kout_item(o);
        kout_str(o, "Name", configs[i][0]);
        kout_str(o, "Value", configs[i][1]);
    }
    kout_array_end(o);
    kout_array_end(o);
    kout_i32(o, "TimeoutMs", b->options.timeout_ms);
    kout_bool(o, "ValidateOnly", false);
    if (!ask(b, link, &r, &create, &in))
        return false;
    (void)kin_array(&in, "Topics");
    code = kin_item(&in) ? kin_i16(&in, "ErrorCode", 0) : (int16_t)KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    b->made = code == 0 || code == KAFKA_ERR_REQUEST_TIMED_OUT;
    return is_fine(b, code, "no topic was made");
}

struct broker {
    int32_t id;
    char address[280];
};

static unsigned read_brokers(struct kin *in, struct broker *brokers)
{
    unsigned count = 0;

    (void)kin_array(in, "Brokers");
    while (kin_item(in)) {
        struct broker *one = &brokers[MIN_OF(count, BROKERS_MAX - 1u)];
        struct slice host;

        one->id = kin_i32(in, "NodeId", -1);
        host = kin_string(in, "Host");
        snprintf(one->address, sizeof(one->address),
                 host.len != 0 && memchr(host.data, ':', host.len) != NULL ? "[%.*s]:%d" : "%.*s:%d",
                 (int)MIN_OF(host.len, (size_t)255), (const char *)host.data, kin_i32(in, "Port", 0));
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

static bool find_leaders(struct bench *b, struct bench_link *link)
{
    struct request r;
    struct kout *o = begin(&r, link, &metadata);
    struct kin in;

    kout_array(o, "Topics");
    kout_item(o);
    kout_uuid(o, "TopicId", NULL);
    kout_str(o, "Name", b->name);
    kout_array_end(o);
    kout_bool(o, "AllowAutoTopicCreation", false);
    kout_bool(o, "IncludeClusterAuthorizedOperations", false);
    kout_bool(o, "IncludeTopicAuthorizedOperations", false);
    if (ask(b, link, &r, &metadata, &in))
        join_leaders(b, &in);
    return b->code == EXIT_DONE;
}

static bool delete_topic(struct bench *b)
{
    struct bench_link link = {0};
    struct request r;
    struct kout *o;
    struct kin in;

    if (enter(b, b->address, &link)) {
        o = begin(&r, &link, &erase);
        kout_array(o, "Topics");
        kout_array_end(o);
        kout_list(o, "TopicNames");
        kout_elem_string(o, slice_str(b->name));
        kout_list_end(o);
        kout_i32(o, "TimeoutMs", b->options.timeout_ms);
        if (ask(b, &link, &r, &erase, &in) && kin_array(&in, "Responses") > 0 && kin_item(&in))
            (void)is_fine(b, kin_i16(&in, "ErrorCode", 0), "the topic stays");
    }
    bench_hang_up(&link);
    return b->code == EXIT_DONE;
}

/* ---- records ---- */

static void put_fetch(struct bench *b, struct bench_lane *lane, struct request *r, int32_t wait_ms)
{
    struct kout *o = begin(r, &lane->reader, &fetch);

    kout_i32(o, "ReplicaId", -1);
    kout_i32(o, "MaxWaitMs", wait_ms);
    kout_i32(o, "MinBytes", 1);
    kout_i32(o, "MaxBytes", FETCH_BYTES);
    kout_i8(o, "IsolationLevel", 0);
    kout_i32(o, "SessionId", 0);
    kout_i32(o, "SessionEpoch", -1);
    kout_array(o, "Topics");
    kout_item(o);
    kout_str(o, "Topic", b->name);
    kout_uuid(o, "TopicId", NULL);
    kout_array(o, "Partitions");
    kout_item(o);
    kout_i32(o, "Partition", (int32_t)lane->index);
    kout_i32(o, "CurrentLeaderEpoch", -1);
    kout_i64(o, "FetchOffset", lane->position);
    kout_i32(o, "LastFetchedEpoch", -1);
    kout_i64(o, "LogStartOffset", -1);
    kout_i32(o, "PartitionMaxBytes", FETCH_BYTES);
    kout_array_end(o);
    kout_array_end(o);
    kout_array(o, "ForgottenTopicsData");
    kout_array_end(o);
    kout_str(o, "RackId", "");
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
    struct request r;
    struct kin in;

    while (code == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION && clock_mono_us() < until_us) {
        put_fetch(b, lane, &r, 0);
        if (!ask(b, &lane->reader, &r, &fetch, &in))
            return false;
        code = partition_code(&in, "Partitions");
        if (code != 0)
            usleep(AGAIN_US);
    }
    put_fetch(b, lane, &r, FETCH_WAIT_MS);
    end(&r);
    return is_fine(b, code, "the topic cannot be read");
}

static bool open_lanes(struct bench *b)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)b->options.timeout_ms * 1000;
    struct bench_link link = {0};
    bool fine = enter(b, b->address, &link) && make_topic(b, &link);

    while (fine && (fine = find_leaders(b, &link)) && b->lane_count < (unsigned)b->clients) {
        fine =
            clock_mono_us() < until_us || bench_fail(b, "a partition has no leader; gomsgctl why tells more");
        usleep(AGAIN_US);
    }
    bench_hang_up(&link);
    for (unsigned i = 0; fine && i < b->lane_count; i++)
        fine = start_reading(b, &b->lanes[i], until_us);
    return fine;
}

static void send_batch(struct bench *b, struct bench_lane *lane)
{
    int64_t now_ms = clock_wall_ms();
    struct batch_builder batch = {0};
    struct request r;
    struct kout *o = begin(&r, &lane->writer, &produce);

    batch_begin(&batch, now_ms);
    for (int i = 0; i < b->batch; i++)
        batch_add(&batch, now_ms, SLICE_NONE, buf_slice(&b->value));
    kout_str(o, "TransactionalId", NULL);
    kout_i16(o, "Acks", -1);
    kout_i32(o, "TimeoutMs", b->options.timeout_ms);
    kout_array(o, "TopicData");
    kout_item(o);
    kout_str(o, "Name", b->name);
    kout_uuid(o, "TopicId", NULL);
    kout_array(o, "PartitionData");
    kout_item(o);
    kout_i32(o, "Index", (int32_t)lane->index);
    kout_records(o, "Records", batch_finish(&batch));
    kout_array_end(o);
    kout_array_end(o);
    end(&r);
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

static size_t take_answers(struct bench *b, struct bench_lane *lane, struct bench_link *link)
{
    bool reads = link == &lane->reader;
    struct request r;
    struct kin in;
    size_t at = 0;

    while (next_answer(b, &link->in, &at, reads ? &fetch : &produce, &in)) {
        int16_t code = partition_code(&in, reads ? "Partitions" : "PartitionResponses");

        if (code != 0) {
            bench_note_error(b, reads, slice_str(kafka_error_text(code)));
        } else if (reads) {
            read_batches(b, lane, kin_bytes(&in, "Records"));
            put_fetch(b, lane, &r, FETCH_WAIT_MS);
            end(&r);
        } else if (lane->answered < lane->sent) {
            bench_note(b, 0, bench_answered(b, lane), (uint64_t)b->batch);
        }
    }
    return at;
}

const struct bench_protocol bench_kafka = {"kafka",    {"produce", "consume"}, 5,           open_lanes,
                                           send_batch, take_answers,           delete_topic};
