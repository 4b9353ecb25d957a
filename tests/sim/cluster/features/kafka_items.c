/* Writes and reads numbered items as Kafka records. */
#include <ctype.h>
#include <stdio.h>
#include <time.h>

#include "feature.h"
#include "runner.h"

enum { TOPIC_ALREADY_EXISTS = 36, EARLIEST = -2 };

static const struct kafka_api create_topics = {19, 2, "1sihiirib", "iis", KAFKA_RETRY};
static const struct kafka_api produce = {0, 3, "hhi1s1iy", "isii", KAFKA_ONCE};
static const struct kafka_api list_offsets = {2, 1, "i1s1iq", "isii", KAFKA_RETRY};
static const struct kafka_api fetch = {1, 4, "iiiib1s1iqi", "iisii", KAFKA_RETRY};

unsigned item_number(struct slice text)
{
    unsigned n = 0;

    for (size_t i = 0; i < text.len; i++) {
        if (isdigit(text.data[i]))
            n = (i > 0 && isdigit(text.data[i - 1]) ? n * 10 : 0) + (text.data[i] - '0');
    }
    return n;
}

void topic_create(struct workload *w, const char *topic, unsigned partitions, enum ack_level level,
                  const char *const *configs)
{
    struct buf encoded = {0};
    bool moves = feature_is_selected("topic-moves");
    unsigned strings = 0;
    int error;

    while (configs != NULL && configs[strings] != NULL)
        kafka_put_string(&encoded, configs[strings++]);
    if (feature_is_selected("tiered") && (strings == 0 || strcmp(configs[0], "cleanup.policy") != 0)) {
        static const char *const tiered[] = {
            "remote.storage.enable", "true", "local.retention.ms", "1", "segment.ms", "500"};

        for (size_t i = 0; i < ARRAY_LEN(tiered); i++, strings++)
            kafka_put_string(&encoded, tiered[i]);
    }
    if (level == ACK_SYNCED) {
        kafka_put_string(&encoded, "ack.level");
        kafka_put_string(&encoded, "synced");
        strings += 2;
    }
    error = kafka_call(w->kafka, &create_topics, NULL, topic, partitions, moves ? -1 : (int)world.replicas, 0,
                       strings / 2, buf_slice(&encoded), 5000, 0);
    if (error != 0 && error != TOPIC_ALREADY_EXISTS)
        world_fail("the topic %s cannot be created: error %d", topic, error);
    if (moves)
        topic_moves_add(topic, partitions);
    buf_fini(&encoded);
}

static void put_field(struct buf *b, const char *text)
{
    buf_put_varint(b, text == NULL ? -1 : (int64_t)strlen(text));
    if (text != NULL)
        buf_put_str(b, text);
}

/* batch_add cannot write headers. */
static void add_record(struct batch_builder *b, struct item_record record)
{
    struct buf bytes = {0};
    char value[16];

    snprintf(value, sizeof(value), "%u", record.value);
    buf_put(&bytes, "\0\0\0", 3); /* attributes, timestamp delta, offset delta */
    put_field(&bytes, record.key);
    put_field(&bytes, record.value == 0 ? NULL : value);
    buf_put_varint(&bytes, record.redis_op != NULL);
    if (record.redis_op != NULL) {
        put_field(&bytes, "redis-op");
        put_field(&bytes, record.redis_op);
    }
    buf_put_varint(&b->bytes, (int64_t)bytes.len);
    buf_put_slice(&b->bytes, buf_slice(&bytes));
    b->count++;
    buf_fini(&bytes);
}

enum outcome topic_write(struct workload *w, const char *topic, struct item_record record,
                         int64_t *ret_offset)
{
    struct batch_builder b = {0};
    struct reader r;
    int error;

    batch_begin(&b, ((int64_t)time(NULL) - record.age_s) * 1000);
    add_record(&b, record);
    error = kafka_call(w->kafka, &produce, &r, -1, -1, FEATURE_TIMEOUT_MS, topic, 0, batch_finish(&b));
    batch_builder_fini(&b);
    if (error != 0 && !kafka_retriable(error))
        world_fail("%s: Produce returns error %d", w->items.name, error);
    if (error == 0 && ret_offset != NULL)
        *ret_offset = (int64_t)reader_be64(&r);
    return error == 0 ? DONE : UNSURE;
}

bool topic_start(struct workload *w, const char *topic, unsigned partition, int64_t *ret)
{
    struct reader r;
    int error = kafka_call(w->kafka, &list_offsets, &r, -1, topic, partition, (int64_t)EARLIEST);

    if (error != 0)
        return feature_pending("ListOffsets of %s returns error %d", topic, error);
    kafka_skip(&r, "q");
    *ret = (int64_t)reader_be64(&r);
    return true;
}

bool topic_scan(struct workload *w, const char *topic, unsigned partition, kafka_record_fn *each, void *arg)
{
    enum { BYTES = 900 << 10, READ_COMMITTED = 1 };
    struct reader r;
    int64_t offset = 0;
    int wait_ms = world_has_bucket() ? FEATURE_TIMEOUT_MS / 2 : 0, error;

    if (!topic_start(w, topic, partition, &offset))
        return false;
    while ((error = kafka_call(w->kafka, &fetch, &r, -1, wait_ms, wait_ms != 0, BYTES, READ_COMMITTED, topic,
                               partition, offset, BYTES)) == 0) {
        struct slice aborted;
        int64_t stable, next;
        uint32_t n;

        kafka_skip(&r, "q");
        stable = (int64_t)reader_be64(&r);
        if (offset >= stable)
            return true;
        n = reader_be32(&r);
        aborted = reader_slice(&r, n == UINT32_MAX ? 0 : 16 * (size_t)n);
        next = kafka_each_record(reader_slice(&r, reader_be32(&r)), aborted, offset, each, arg);
        if (next == offset)
            break;
        offset = next;
    }
    return feature_pending("Fetch of %s stops at offset %lld with error %d", topic, (long long)offset, error);
}

static void add_value(void *view, const struct record *record)
{
    view_add(view, item_number(record->value));
}

static void add_key(void *view, const struct record *record)
{
    view_add(view, item_number(record->key));
}

bool topic_read(struct workload *w, const char *topic, struct view *v)
{
    return topic_scan(w, topic, 0, add_value, v);
}

bool topic_read_keys(struct workload *w, const char *topic, struct view *v)
{
    return topic_scan(w, topic, 0, add_key, v);
}
