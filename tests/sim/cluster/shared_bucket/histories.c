#include "cluster/clients.h"
#include "private.h"

enum { UNKNOWN_TOPIC = 3, TOPIC_ALREADY_EXISTS = 36, LATEST = -1, EARLIEST_LOCAL = -4, WRITES_MAX = 3 };
enum { RETENTION_MS = 6000, TIMESTAMP_STEP_MS = 1000 /* topic_write rounds down */ };

static const struct kafka_api create_topics = {19, 2, "1sihiissssssssib", "iis", KAFKA_RETRY};
static const struct kafka_api delete_topics = {20, 1, "1si", "iis", KAFKA_RETRY};
static const struct kafka_api delete_records = {21, 0, "1s1iqi", "iisiiq", KAFKA_RETRY};
static const struct kafka_api list_offsets = {2, 1, "i1s1iq", "isii", KAFKA_RETRY};

struct history *history_add_copy(struct cluster *c, const struct history *source)
{
    static unsigned names;
    struct history *h = &c->topics.items[c->topics.count++];

    CHECK(c->topics.count <= TOPICS_MAX);
    *h = *source;
    snprintf(h->name, sizeof(h->name), "t%u", ++names);
    return h;
}

struct history *history_create(struct cluster *c)
{
    static unsigned origins;
    struct history *h = history_add_copy(c, &(struct history){.origin = ++origins, .expires = one_in(4)});
    struct workload *w = cluster_use(c);
    char retention[16];
    int error;

    snprintf(retention, sizeof(retention), "%d", h->expires ? RETENTION_MS : -1);
    sched_note("%s creates %s with retention.ms %s", cluster_name(c), h->name, retention);
    AWAIT((error = kafka_call(w->kafka, &create_topics, NULL, h->name, 1, -1, 0, 4, "remote.storage.enable",
                              "true", "local.retention.ms", "1", "segment.ms", "500", "retention.ms",
                              retention, FEATURE_TIMEOUT_MS, 0)) == 0 ||
              error == TOPIC_ALREADY_EXISTS,
          "%s cannot create %s: error %d", cluster_name(c), h->name, error);
    return h;
}

/* An attempt without a response may have appended the value too. */
static void write_record(struct workload *w, struct history *h)
{
    static unsigned values;
    struct item_record record = {.value = ++values};
    uint64_t sent_ns = sched_now_ns();
    int64_t offset;

    AWAIT(topic_write(w, h->name, record, &offset) == DONE, "%s cannot write to %s", w->items.name, h->name);
    sched_note("%s has written %u to %s at offset %lld", w->items.name, record.value, h->name,
               (long long)offset);
    if (offset < h->end)
        world_fail("%s uses offset %lld of %s again", w->items.name, (long long)offset, h->name);
    CHECK(offset < RECORDS_MAX);
    for (; h->end <= offset; h->end++) {
        h->records[h->end].value = record.value;
        h->records[h->end].sent_ns = sent_ns;
    }
    clients_note_done();
}

void history_write(struct cluster *c, struct history *h)
{
    struct workload *w = cluster_use(c);

    for (uint64_t count = 1 + sched_below(WRITES_MAX); count > 0; count--)
        write_record(w, h);
}

void history_trim(struct cluster *c, struct history *h)
{
    struct workload *w = cluster_use(c);
    int error;

    h->start += (int64_t)sched_below((uint64_t)(h->end - h->start) + 1);
    sched_note("%s trims %s to offset %lld", cluster_name(c), h->name, (long long)h->start);
    AWAIT((error = kafka_call(w->kafka, &delete_records, NULL, h->name, 0, h->start, FEATURE_TIMEOUT_MS)) ==
              0,
          "%s cannot trim %s: error %d", cluster_name(c), h->name, error);
}

/* -1: an error. */
static int64_t offset_at(struct workload *w, const struct history *h, int64_t timestamp)
{
    struct reader r;

    if (kafka_call(w->kafka, &list_offsets, &r, -1, h->name, 0, timestamp) != 0)
        return -1;
    kafka_skip(&r, "q");
    return (int64_t)reader_be64(&r);
}

void history_offload(struct cluster *c, const struct history *h)
{
    struct workload *w = cluster_use(c);

    AWAIT(offset_at(w, h, EARLIEST_LOCAL) >= h->end, "%s keeps records of %s on its disk", cluster_name(c),
          h->name);
}

void history_allow_lost_end(struct cluster *c, struct history *h, int64_t end_min)
{
    struct workload *w = cluster_use(c);
    int64_t end;

    AWAIT((end = offset_at(w, h, LATEST)) >= end_min && end <= h->end, "%s ends at offset %lld on %s",
          h->name, (long long)end, cluster_name(c));
    h->end = end;
}

void history_delete(struct cluster *c, struct history *h)
{
    struct workload *w = cluster_use(c);
    int error;

    sched_note("%s deletes %s", cluster_name(c), h->name);
    AWAIT((error = kafka_call(w->kafka, &delete_topics, NULL, h->name, FEATURE_TIMEOUT_MS)) == 0 ||
              error == UNKNOWN_TOPIC,
          "%s cannot delete %s: error %d", cluster_name(c), h->name, error);
    *h = c->topics.items[--c->topics.count];
}

void histories_delete(struct cluster *c)
{
    while (c->topics.count != 0)
        history_delete(c, c->topics.items);
}

/* ---- the checker ---- */

struct reading {
    const struct cluster *cluster;
    const struct history *history;
    bool served[RECORDS_MAX];
};

static void check_record(void *reading, const struct record *record)
{
    struct reading *r = reading;
    const struct history *h = r->history;
    unsigned value = item_number(record->value);

    if (record->offset >= h->end || value != h->records[record->offset].value)
        world_fail("%s serves a record that it never had: %u at offset %lld of %s", cluster_name(r->cluster),
                   value, (long long)record->offset, h->name);
    r->served[record->offset] = true;
}

bool history_may_have_expired(const struct history *h, int64_t offset)
{
    return h->expires && sched_now_ns() - h->records[offset].sent_ns >=
                             (RETENTION_MS - TIMESTAMP_STEP_MS) * UINT64_C(1000000);
}

bool history_read(struct cluster *c, const struct history *h)
{
    struct reading r = {.cluster = c, .history = h};

    if (!topic_scan(cluster_use(c), h->name, 0, check_record, &r))
        return false;
    for (int64_t offset = h->start; offset < h->end; offset++)
        if (!r.served[offset] && !history_may_have_expired(h, offset))
            return feature_pending("offset %lld of %s is missing", (long long)offset, h->name);
    return true;
}

void histories_verify(struct cluster *c, const char *when)
{
    FOR_TOPICS (h, &c->topics)
        AWAIT(history_read(c, h), "%s has lost records %s: %s", cluster_name(c), when,
              feature_pending_reason());
}
