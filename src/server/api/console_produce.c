/* POST /api/console/topics/NAME/messages: produces one record with acks=all. */
#include "base/clock.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_place.h"
#include "protocols/amqp/streams/stream_message_convert.h"
#include "server/api/console.h"
#include "server/api/internal_kafka_call.h"

/* ---- on the leader ---- */

/* Appends a base64 member with its varint length, which is -1 for null. */
static bool put_member(struct api_request *r, const json_t *object, const char *name, struct buf *out)
{
    struct buf bytes = {0};
    bool ok = console_member_bytes(r, object, name, &bytes);

    buf_put_varint(out, bytes.data == NULL ? -1 : (int64_t)bytes.len);
    buf_put_slice(out, buf_slice(&bytes));
    buf_fini(&bytes);
    return ok;
}

/* log/batch.h describes the format. Its builder writes no headers. */
static bool put_record(struct api_request *r, struct buf *out)
{
    json_t *headers = json_object_get(r->body, "headers"), *header;
    size_t i;

    buf_put(out, "\0\0\0", 3); /* attributes, timestamp delta, offset delta */
    if (!put_member(r, r->body, "key", out) || !put_member(r, r->body, "value", out))
        return false;
    buf_put_varint(out, (int64_t)json_array_size(headers));
    json_array_foreach (headers, i, header)
        if (!api_require(r, header, "name") || !put_member(r, header, "name", out) ||
            !put_member(r, header, "value", out))
            return false;
    return headers == NULL || json_is_array(headers) || api_bad(r, "headers must be a list");
}

static void produce(struct api_request *r, int32_t index, struct slice batch)
{
    struct kafka_call c;
    struct kout *o = kafka_call_begin(&c, r, KAFKA_API_PRODUCE, 8);

    kout_str(o, "TransactionalId", NULL);
    kout_i16(o, "Acks", -1);
    kout_i32(o, "TimeoutMs", KAFKA_CALL_TIMEOUT_MS);
    kout_array(o, "TopicData");
    kout_item(o);
    kout_string(o, "Name", r->path.name);
    kout_uuid(o, "TopicId", NULL);
    kout_array(o, "PartitionData");
    kout_item(o);
    kout_i32(o, "Index", index);
    kout_records(o, "Records", batch);
    kout_array_end(o);
    kout_array_end(o);
    if (kafka_call_send(&c, "Responses")) {
        (void)kin_array(&c.in, "PartitionResponses");
        CHECK(kin_item(&c.in));
        if (kafka_call_check(&c))
            api_reply(r, 200,
                      json_pack("{s:i, s:I}", "partition", index, "offset",
                                (json_int_t)kin_i64(&c.in, "BaseOffset", -1)));
    }
    kafka_call_end(&c);
}

void console_produce_here(struct api_request *r)
{
    struct batch_builder batch = {0};
    struct buf record = {0};

    if (api_check_name(r, r->path.name) && put_record(r, &record)) {
        batch_begin(&batch, clock_wall_ms());
        buf_put_varint(&batch.bytes, (int64_t)record.len);
        buf_put_slice(&batch.bytes, buf_slice(&record));
        batch.count = 1;
        produce(r, (int32_t)json_integer_value(json_object_get(r->body, "partition")), batch_finish(&batch));
    }
    batch_builder_fini(&batch);
    buf_fini(&record);
}

/* ---- on the node that serves the request ---- */

static bool choose_partition(struct api_request *r, uint32_t partitions, int64_t *ret)
{
    struct buf key = {0};
    bool ok = console_member_bytes(r, r->body, "key", &key);

    *ret = key.data == NULL ? (uint32_t)clock_mono_us() % partitions
                            : stream_record_partition(buf_slice(&key), partitions);
    buf_fini(&key);
    return ok && api_member_number(r, r->body, "partition", partitions - 1, ret);
}

void api_console_produce(struct api_request *r)
{
    struct slice name = r->path.name;
    uint32_t partitions;
    int64_t index;

    if (!console_require_login(r))
        return;
    partitions = console_topic_partitions(r, name, MAY_WRITE);
    if (partitions != 0 && choose_partition(r, partitions, &index)) {
        json_object_set_new(r->body, "partition", json_integer(index));
        console_write_on_leader(r, topo_topic_home_by_name(r->server->topology, name, (uint32_t)index),
                                CONSOLE_PRODUCE);
    }
    console_audit(r, "console.produce", name);
}
