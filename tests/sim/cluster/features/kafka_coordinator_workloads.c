/* Group offsets and transactions (docs/kafka/transactions.md). */
#include <stdio.h>
#include <time.h>

#include "feature.h"

static const struct kafka_api produce = {0, 3, "shi1s1iy", "isii", KAFKA_RETRY};
static const struct kafka_api offset_commit = {8, 2, "sisq1s1iqs", "isii", KAFKA_RETRY};
static const struct kafka_api offset_fetch = {9, 1, "s1s1i", "isii|qs", KAFKA_RETRY};
static const struct kafka_api init_producer_id = {22, 0, "si", "i", KAFKA_RETRY};
static const struct kafka_api add_partitions_to_txn = {24, 0, "sqh1s1i", "iisii", KAFKA_RETRY};
static const struct kafka_api add_offsets_to_txn = {25, 0, "sqhs", "i", KAFKA_RETRY};
static const struct kafka_api end_txn = {26, 0, "sqhb", "i", KAFKA_RETRY};
static const struct kafka_api txn_offset_commit = {28, 0, "ssqh1s1iqs", "iisii", KAFKA_RETRY};
/* The versions of KIP-890, in which partitions are added implicitly and each transaction has a new epoch. */
static const struct kafka_api produce_v12 = {0, 12, ".Shi+S+iY...", ".vSvi", KAFKA_RETRY};
static const struct kafka_api end_txn_v5 = {26, 5, ".Sqhb.", ".i", KAFKA_RETRY};
static const struct kafka_api txn_offset_commit_v5 = {28, 5, ".SSqhiS.+S+iqi....", ".ivSvi", KAFKA_RETRY};

/* The group has the name of its topic. */
static bool read_offset(struct workload *w, const char *topic, int64_t *ret)
{
    struct reader r;
    int error = kafka_call(w->kafka, &offset_fetch, &r, topic, topic, 0);

    *ret = error == 0 ? (int64_t)reader_be64(&r) : -1;
    return error == 0 || feature_pending("OffsetFetch returns error %d", error);
}

/* ---- offsets: item n commits offset n ---- */

void offsets_setup(struct workload *w)
{
    w->items.level = ACK_QUORUM;
    topic_create(w, "offsets", 1, ACK_QUORUM, NULL);
}

bool offsets_verify(struct workload *w)
{
    int64_t offset;

    return read_offset(w, "offsets", &offset) && items_check_latest(&w->items, offset);
}

/* Reads first, because the commit would hide a loss. */
bool offsets_step(struct workload *w)
{
    static bool committed;
    int64_t offset;
    int error;

    if (!read_offset(w, "offsets", &offset))
        return false;
    if (committed && !items_check_latest(&w->items, offset))
        world_fail("offsets: the offset is back at %lld after item %u", (long long)offset, w->items.count);
    offset = items_begin(&w->items);
    error =
        kafka_call(w->kafka, &offset_commit, NULL, "offsets", -1, "", (int64_t)-1, "offsets", 0, offset, "");
    committed |= error == 0;
    return items_end(&w->items, error == 0 ? DONE : UNSURE);
}

/* ---- offsets-topic: the same commits; __consumer_offsets must end with the offset of OffsetFetch ---- */

#define OFFSETS_TOPIC "__consumer_offsets"
#define MIRRORED "mirrored" /* the topic and the group */

/* Also creates the topic. Returns 0 if that fails. */
static unsigned count_offsets_partitions(struct workload *w)
{
    /* The response has no error code; the upper half of the broker count reads as 0. */
    static const struct kafka_api metadata = {3, 0, "1s", "|", KAFKA_RETRY};
    struct reader r;

    if (kafka_call(w->kafka, &metadata, &r, OFFSETS_TOPIC) != 0)
        return 0;
    for (uint32_t brokers = reader_be32(&r); brokers > 0; brokers--)
        kafka_skip(&r, "isi");
    kafka_skip(&r, "ihs");
    return reader_be32(&r);
}

void offsets_topic_setup(struct workload *w)
{
    w->items.level = ACK_QUORUM;
    kafka_use_login(w->kafka); /* anonymous clients cannot read the topic once there are stream queues */
    topic_create(w, MIRRORED, 1, ACK_QUORUM, NULL);
    SETUP(count_offsets_partitions(w) != 0);
}

bool offsets_topic_step(struct workload *w)
{
    int64_t offset = items_begin(&w->items);
    int error =
        kafka_call(w->kafka, &offset_commit, NULL, MIRRORED, -1, "", (int64_t)-1, MIRRORED, 0, offset, "");

    return items_end(&w->items, error == 0 ? DONE : UNSURE);
}

static void note_mirrored_offset(void *latest, const struct record *record)
{
    if (slice_begins_with(record->key, SLICE_LIT("\0\1\0\10" MIRRORED)))
        *(int64_t *)latest = record->value.len == 0 ? -1 : (int64_t)be64_get(record->value.data + 2);
}

bool offsets_topic_verify(struct workload *w)
{
    int64_t offset, latest = -1;

    for (unsigned i = count_offsets_partitions(w); i > 0; i--)
        if (!topic_scan(w, OFFSETS_TOPIC, i - 1, note_mirrored_offset, &latest))
            return false;
    if (!read_offset(w, MIRRORED, &offset) || !items_check_latest(&w->items, offset))
        return false;
    return latest == offset ||
           feature_pending("the topic has offset %lld instead of %lld", (long long)latest, (long long)offset);
}

/* ---- transactions: item n is a record in two topic partitions and offset n; some are aborted ---- */

#define TXN "txn" /* the transactional ID, the topic and the group */

static struct {
    bool ready, kip_890;
    int64_t id;
    int epoch, sequence;
} producer;

void transactions_setup(struct workload *w)
{
    w->items.level = ACK_QUORUM;
    topic_create(w, TXN, 2, ACK_QUORUM, NULL);
    producer.kip_890 = sched_below(2) == 0;
}

static void read_epoch(struct reader *r)
{
    producer.id = (int64_t)reader_be64(r);
    producer.epoch = reader_be16(r);
    producer.sequence = 0;
}

static bool init_producer(struct workload *w)
{
    struct reader r;

    if (kafka_call(w->kafka, &init_producer_id, &r, TXN, 10000) != 0)
        return false;
    read_epoch(&r);
    return true;
}

static bool send_record(struct workload *w, unsigned partition, unsigned n)
{
    int64_t now_ms = (int64_t)time(NULL) * 1000;
    struct batch_builder b = {0};
    char value[16];
    bool sent;

    snprintf(value, sizeof(value), "%u", n);
    batch_begin(&b, now_ms);
    batch_set_producer(&b, producer.id, (int16_t)producer.epoch, producer.sequence);
    b.attributes |= BATCH_ATTR_TRANSACTIONAL;
    batch_add(&b, now_ms, SLICE_NONE, slice_str(value));
    sent = (producer.kip_890 || kafka_call(w->kafka, &add_partitions_to_txn, NULL, TXN, producer.id,
                                           producer.epoch, TXN, partition) == 0) &&
           kafka_call(w->kafka, producer.kip_890 ? &produce_v12 : &produce, NULL, TXN, -1, FEATURE_TIMEOUT_MS,
                      TXN, partition, batch_finish(&b)) == 0;
    batch_builder_fini(&b);
    return sent;
}

static bool send_offset(struct workload *w, int64_t offset)
{
    if (producer.kip_890)
        return kafka_call(w->kafka, &txn_offset_commit_v5, NULL, TXN, TXN, producer.id, producer.epoch, -1,
                          "", TXN, 0, offset, -1) == 0;
    return kafka_call(w->kafka, &add_offsets_to_txn, NULL, TXN, producer.id, producer.epoch, TXN) == 0 &&
           kafka_call(w->kafka, &txn_offset_commit, NULL, TXN, TXN, producer.id, producer.epoch, TXN, 0,
                      offset, "") == 0;
}

static bool end_transaction(struct workload *w, bool commit)
{
    struct reader r;

    if (kafka_call(w->kafka, producer.kip_890 ? &end_txn_v5 : &end_txn, &r, TXN, producer.id, producer.epoch,
                   commit) != 0)
        return false;
    if (producer.kip_890)
        read_epoch(&r);
    else
        producer.sequence++;
    return true;
}

/* In the classic protocol, a delayed request may join the next transaction. A new epoch prevents that. */
bool transactions_step(struct workload *w)
{
    unsigned unanswered = kafka_unanswered(w->kafka), n;
    bool commit = sched_below(4) != 0, ended;

    if (!producer.ready && !init_producer(w))
        return false;
    producer.ready = false;
    n = items_begin(&w->items);
    if (!send_record(w, 0, n) || !send_record(w, 1, n) || !send_offset(w, n))
        return items_end(&w->items, REFUSED);
    ended = end_transaction(w, commit);
    producer.ready = ended && (producer.kip_890 || kafka_unanswered(w->kafka) == unanswered);
    if (!commit)
        return items_end(&w->items, REFUSED);
    return items_end(&w->items, ended ? DONE : UNSURE);
}

/* A power failure of all nodes may leave a transaction partly applied or hanging, which hides the later ones.
 * In that case, only the transactions that were complete and fsynced before it are checked. */
static bool is_truncated;

static void drop_items_after_power_failure(struct items *items)
{
    if (is_truncated || !loss_is_allowed(ACK_QUORUM, 0, SCHED_FOREVER) ||
        loss_is_allowed(ACK_SYNCED, 0, SCHED_FOREVER))
        return;
    while (items->write[items->count].outcome != DONE ||
           loss_is_allowed(ACK_QUORUM, 0, items->write[items->count].ended_ns))
        items->count--;
    items->count--; /* EndTxn may return before the markers are written */
    is_truncated = true;
}

static void add_record(void *arg, const struct record *record)
{
    struct view *v = arg;
    unsigned n = item_number(record->value);

    if (!is_truncated || n <= v->items->count)
        view_add(v, n);
}

bool transactions_verify(struct workload *w)
{
    struct view first = {.items = &w->items, .name = "partition 0", .ordered = true};
    struct view second = {.items = &w->items, .name = "partition 1", .ordered = true};
    int64_t offset, last;

    drop_items_after_power_failure(&w->items);
    if (!topic_scan(w, TXN, 0, add_record, &first) || !topic_scan(w, TXN, 1, add_record, &second) ||
        !view_is_complete(&first) || !views_are_equal(&first, &second) || !read_offset(w, TXN, &offset))
        return false;
    for (last = w->items.count; !first.seen[last];)
        last--;
    return offset == last || (is_truncated && offset > last) ||
           feature_pending("the offset is %lld after transaction %lld", (long long)offset, (long long)last);
}
