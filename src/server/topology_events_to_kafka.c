/* Writes topology events to their Kafka topic. The topic's leader appends each with its id as the key.
 *
 * A new leader resumes after the last record in its own log. Records that only the previous leader had are
 * truncated everywhere and were never visible to consumers, so each event appears once. */
#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_segment_size.h"
#include "partition/purpose.h"
#include "server/topology_events_push.h"

enum { AHEAD_US = 10000000 }; /* upper bound on a serving node's topology lag */

static bool parse_id(struct slice text, struct topo_event_id *ret)
{
    const uint8_t *dash = text.len == 0 ? NULL : memchr(text.data, '-', text.len);
    size_t at = dash == NULL ? 0 : (size_t)(dash - text.data);
    int64_t index, ordinal;

    if (dash == NULL || !slice_to_i64(slice_of(text.data, at), &index) ||
        !slice_to_i64(slice_of(dash + 1, text.len - at - 1), &ordinal))
        return false;
    *ret = (struct topo_event_id){(uint64_t)index, (uint32_t)ordinal};
    return true;
}

static bool last_id_of(struct slice batch, struct topo_event_id *ret)
{
    struct batch_header h;
    struct record_iter it;
    struct record record;
    bool found = false;

    if (batch_header_read(batch.data, batch.len, &h) != 0 || h.length > batch.len ||
        (h.attributes & BATCH_ATTR_CODEC) != 0)
        return false;
    record_iter_init(&it, &h, slice_of(batch.data + BATCH_HEADER_SIZE, h.length - BATCH_HEADER_SIZE));
    while (record_iter_next(&it, &record) == 1)
        found = parse_id(record.key, ret);
    return found;
}

/* An empty topic starts with its own creation event. */
static int find_cursor(struct log *log, struct topo_event_id *ret)
{
    int64_t end = log_end(log);
    struct buf batch = {0};
    struct log_span span;
    int err = 0;

    if (end > log_start(log) && (err = log_read(log, end - 1, end, 1, false, &span)) == 0) {
        err = log_span_copy(&span, &batch);
        log_span_release(&span);
    }
    if (err == 0 && !last_id_of(buf_slice(&batch), ret))
        *ret = topo_events_find(EVENT_TOPIC_CREATED, EVENTS_TOPIC);
    buf_fini(&batch);
    return err;
}

static void close_stream(struct events_topic *t)
{
    stream_unref(t->stream);
    t->stream = NULL;
    t->ahead_us = 0;
}

/* False: there is no topic, or another node leads it. */
static bool find_place(struct server *s, struct stream_place *ret)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *topic = topo_topic_find(v, EVENTS_TOPIC);
    uint32_t partition = topic == NULL ? 0 : topo_topic_home(topic, 0);
    const struct topo_partition *record = topo_partition_at(v, partition);
    bool here = topic != NULL && (!server_is_clustered(s) ||
                                  (record != NULL && record->leader == topology_node_id(s->topology)));

    if (here) {
        *ret = (struct stream_place){.topic_id = topic->id,
                                     .topic = EVENTS_TOPIC,
                                     .partition = partition,
                                     .segment_bytes = topo_topic_segment_bytes(topic)};
    }
    topology_unpin(s->topology);
    return here;
}

static int take_over(struct events_topic *t, struct server *s, struct stream_place *place)
{
    struct partition *p = partitions_get(s->partitions, place->partition);
    int err;

    place->epoch = partition_epoch(p);
    if (!partition_may(p, TO_WRITE))
        return ERR_AGAIN;
    if (t->stream != NULL && t->topic_id == place->topic_id && t->epoch == place->epoch)
        return 0;
    close_stream(t);
    err = stream_open(s->streams, place, &t->stream);
    t->topic_id = place->topic_id;
    t->epoch = place->epoch;
    return err != 0 ? err : find_cursor(stream_log(t->stream), &t->cursor);
}

/* The previous leader may have been slightly ahead of this node. If this node does not catch up, the records
 * come from another history: the cluster was restored or lost its log's tail. Returns false while
 * undecided. */
static bool validate_cursor(struct events_topic *t, struct server *s, struct topo_event_id end)
{
    uint64_t now_us = clock_mono_us();

    if (topo_event_is_before(end, t->cursor) && t->ahead_us == 0)
        t->ahead_us = now_us;
    if (topo_event_is_before(end, t->cursor)) {
        if (server_is_clustered(s) && now_us - t->ahead_us < AHEAD_US)
            return false;
        t->cursor = (struct topo_event_id){0};
    }
    t->ahead_us = 0;
    return true;
}

static int append(struct events_topic *t, struct slice messages)
{
    int64_t now_ms = clock_wall_ms();
    struct stream_appended appended;
    struct batch_header header;
    struct slice batch;

    batch_begin(&t->batch, now_ms);
    for (struct reader r = reader_of(messages); reader_left(&r) > 0;) {
        struct slice id = reader_lslice(&r);

        (void)reader_lslice(&r); /* the type */
        batch_add(&t->batch, now_ms, id, reader_lslice(&r));
    }
    batch = batch_finish(&t->batch);
    CHECK(batch_header_read(batch.data, batch.len, &header) == 0);
    return stream_append(t->stream, (uint8_t *)(uintptr_t)batch.data, &header, now_ms, NULL, &appended);
}

bool events_topic_step(struct events_topic *t, struct server *s)
{
    struct buf messages = {0};
    struct topo_event_id end;
    struct stream_place place;
    int err;

    if (!find_place(s, &place)) {
        close_stream(t);
        return true;
    }
    err = log_store_may_grow(s->logs) ? take_over(t, s, &place) : ERR_NOSPACE;
    end = topo_events_end();
    if (err == 0 && !validate_cursor(t, s, end))
        return false;
    while (err == 0 && topo_event_is_before(t->cursor, end) && events_encode_next(&t->cursor, &messages))
        err = append(t, buf_slice(&messages));
    buf_fini(&messages);
    if (err == 0)
        return true;
    close_stream(t); /* the retry reads its position from the log */
    if (err != ERR_AGAIN && err != ERR_NOT_LEADER && err != ERR_NOT_FOUND && err != ERR_BUSY)
        DIAG_EVERY(DIAG_WARN, "topology events wait for their topic", "err=\"%s\"", err_text(err));
    return false;
}

void events_topic_fini(struct events_topic *t)
{
    close_stream(t);
    batch_builder_fini(&t->batch);
}
