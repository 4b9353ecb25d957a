/* Builds a relay's append requests. The source acts as an idempotent producer whose sequence numbers
 * are the offsets of its intents (stream/producers.h), so the topic discards duplicates. */
#include <stdio.h>

#include "server/outbox/private.h"
#include "queue/dead_letters.h"
#include "stream/producers.h"

static void end_batch(struct batch_builder *b, struct buf *out)
{
    if (b->count != 0)
        buf_put_slice(out, batch_finish(b));
}

static void next_batch(struct batch_builder *b, struct buf *out, uint64_t source, int64_t offset,
                       int64_t time_ms)
{
    end_batch(b, out);
    batch_begin(b, time_ms);
    batch_set_producer(b, PRODUCER_OF_LETTERS(source), (int16_t)(offset >> 31 & INT16_MAX),
                       (int32_t)(offset & INT32_MAX));
}

enum { UNIQUE_KEY_MAX = 64 };

/* Compaction removes a record without a key, and a dead letter cannot be refused. */
static struct slice unique_key(uint64_t source, int64_t offset, char space[static UNIQUE_KEY_MAX])
{
    snprintf(space, UNIQUE_KEY_MAX, "dead-letter-%llu-%lld", (unsigned long long)source, (long long)offset);
    return slice_str(space);
}

/* One batch per run of consecutive offsets. A request covers one topic partition and ends where the partition
 * changes. */
int64_t topic_append_dead_letters(struct stream_call *c, struct amqp_worker *aw,
                                  const struct topo_queue *target, uint64_t source, struct slice letters)
{
    const struct topo_topic *t = topo_stream_topic(topology_view(aw->front->o.topology), target);
    struct reader r = reader_of(letters);
    struct batch_builder batch = {0};
    struct buf headers = {0}, scratch = {0};
    struct queue_dead_letter l;
    bool needs_key = t != NULL && topo_topic_is_compacted(t);
    char space[UNIQUE_KEY_MAX];
    uint32_t index = 0;
    int64_t end = 0;

    while (queue_dead_letter_next(&r, &l)) {
        struct stream_message m = {l.m.exchange, l.m.routing_key, l.m.properties, l.m.body};
        struct slice key = stream_record_prepare(&m, &headers, &scratch);
        uint32_t its = stream_record_partition(key, t == NULL ? 1 : t->partitions);

        if (end == 0) {
            index = its;
            stream_call_begin(c, aw, BUS_STREAM_APPEND, target->id, index);
            buf_put_u8(&c->request, true);
        } else if (its != index) {
            break;
        }
        if (end == 0 || l.offset != end || (l.offset & INT32_MAX) == 0)
            next_batch(&batch, &c->request, source, l.offset, l.time_ms);
        if (key.data == NULL && needs_key)
            key = unique_key(source, l.offset, space);
        stream_record_add(&batch, l.time_ms, key, l.m.body, buf_slice(&headers));
        end = l.offset + 1;
    }
    end_batch(&batch, &c->request);
    batch_builder_fini(&batch);
    buf_fini(&headers);
    buf_fini(&scratch);
    return end;
}

int64_t topic_append_intents(struct stream_call *c, struct amqp_worker *aw, const struct topo_topic *t,
                             uint32_t index, uint64_t source, struct slice intents)
{
    enum { RECORD_HEAD_MAX = 32 };
    size_t batch_max = stream_batch_max(aw->front, t);
    struct reader r = reader_of(intents);
    struct batch_builder batch = {0};
    struct outbox_payload p;
    struct outbox_intent i;
    int64_t end = 0;

    stream_call_begin(c, aw, BUS_STREAM_APPEND, 0, index);
    buf_put_u8(&c->request, true);
    buf_put(&c->request, t->uuid, sizeof(t->uuid));
    while (outbox_intent_next(&r, &i) && outbox_payload_read(i.payload, &p)) {
        if (end == 0 || (i.offset & INT32_MAX) == 0 ||
            batch.bytes.len + RECORD_HEAD_MAX + i.payload.len > batch_max)
            next_batch(&batch, &c->request, source, i.offset, i.time_ms);
        stream_record_add_nullable(&batch, i.time_ms, p.key, p.value, p.headers);
        end = i.offset + 1;
    }
    end_batch(&batch, &c->request);
    batch_builder_fini(&batch);
    return end;
}
