/* What a tiered topic partition knows about records that are only in its remote tier. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "base/hash.h"
#include "fake_workers.h"
#include "log/topic_compaction.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/trimmed_producers.h"
#include "rig.h"
#include "stream/redis_entries.h"
#include "stream/remote.h"

enum { NOW_MS = 1000000, COPY = 1 };

static struct rig rig;
static struct stream_table *table;
static struct stream *s;
static struct remote_range remote;
static struct buf uploaded; /* the batches of the remote tier, as one object */
static unsigned remote_reads;

static bool get_range(struct remote_tier *t, const struct stream *of, struct remote_range *ret)
{
    (void)t, (void)of;
    *ret = remote;
    return remote.end != 0;
}

static int read_batch(struct remote_tier *t, struct stream *of, const struct remote_read *r,
                      struct log_span *ret)
{
    struct batch_header h;

    (void)t, (void)of;
    remote_reads++;
    for (size_t at = 0; at < uploaded.len; at += h.length) {
        cr_assert_eq(batch_header_read(uploaded.data + at, uploaded.len - at, &h), 0);
        *ret = (struct log_span){.fd = -1,
                                 .data = uploaded.data + at,
                                 .len = h.length,
                                 .base = h.base_offset,
                                 .next = h.base_offset + h.last_offset_delta + 1};
        if (ret->next > r->offset)
            return 0;
    }
    return ERR_OFFSET_RANGE;
}

static int64_t no_object_has_expired(struct remote_tier *t, struct stream *of, const struct remote_expiry *e)
{
    (void)t, (void)of, (void)e;
    return 0;
}

static struct remote_tier tier = {
    .range = get_range, .read = read_batch, .expired_end = no_object_has_expired};

static int is_redis_stream(void *arg, const struct stream_place *place)
{
    (void)arg, (void)place;
    return 1;
}

static struct stream *open_stream(uint32_t index)
{
    struct stream_place place = {.topic_id = 7, .topic = slice_str("t"), .index = index, .partition = index};
    struct stream *opened;

    cr_assert_eq(stream_open(table, &place, &opened), 0);
    return opened;
}

static void open_table(uint32_t index)
{
    table = stream_table_new(
        &(struct stream_table_options){.store = rig.s, .workers = fake_workers(), .data_dir = rig.dir});
    stream_table_set_remote_tier(table, &tier);
    stream_table_set_classifier(table, is_redis_stream, NULL);
    s = open_stream(index);
}

static void close_table(void)
{
    stream_unref(s);
    stream_table_free(table);
}

static void begin(void)
{
    hash_seed((uint8_t[16]){0});
    rig_init(&rig);
    open_table(0);
}

static void end(void)
{
    close_table();
    rig_fini(&rig);
    buf_fini(&uploaded);
}

TestSuite(remote, .init = begin, .fini = end);

static void restart(uint32_t index)
{
    close_table();
    rig_close(&rig);
    rig_open(&rig);
    open_table(index);
}

/* Returns the offset, or an error. */
static int64_t produce_at(int64_t producer, int32_t sequence, int64_t time_ms)
{
    struct stream_appended a;
    struct batch_header h;
    int err;

    batch_begin(&rig.b, time_ms);
    if (producer >= 0)
        batch_set_producer(&rig.b, producer, 0, sequence);
    batch_add(&rig.b, time_ms, SLICE_NONE, slice_str("value"));
    cr_assert_eq(batch_header_read(batch_finish(&rig.b).data, BATCH_HEADER_SIZE, &h), 0);
    err = stream_append(s, rig.b.bytes.data, &h, NOW_MS, NULL, &a);
    return err != 0 ? err : a.base;
}

static int64_t produce(int64_t producer, int32_t sequence)
{
    return produce_at(producer, sequence, NOW_MS);
}

static void append_marker(void)
{
    struct stream_marker m = {.producer_id = 99, .commit = true, .decided_ms = NOW_MS};

    cr_assert_eq(stream_end_txn(s, &m, NOW_MS, NULL), 0);
}

static void upload(void)
{
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;

    log_cursor_init(&c, stream_log(s), remote.end, 4096);
    while (log_cursor_next(&c, &h, &batch) == 1) {
        buf_put_slice(&uploaded, batch);
        remote.max_timestamp = h.max_timestamp;
    }
    log_cursor_fini(&c);
    remote.end = log_end(stream_log(s));
}

static void offload(void)
{
    upload();
    stream_drop_uploaded(s, remote.end);
    cr_assert_eq(log_start(stream_log(s)), remote.end);
}

/* Continues with an empty log that starts at the remote end, and has got the senders if there are any. */
static void move_to_new_log(struct slice senders)
{
    struct log *l = rig_log(&rig, LOG_TOPIC, "p-0001/topic/t-1", 7 << 20 | COPY);

    log_senders_import(l, senders);
    cr_assert_eq(log_restart_at(l, remote.end), 0);
    stream_unref(s);
    s = open_stream(COPY);
    log_close(l);
}

static void move_to_new_replica(void)
{
    struct buf senders = {0};

    log_senders_put(stream_log(s), remote.end, &senders);
    log_producers_put(stream_log(s), 0, remote.end, &senders);
    move_to_new_log(buf_slice(&senders));
    buf_fini(&senders);
}

static size_t batches_kept(void)
{
    struct trimmed_producers t;
    size_t count;

    log_producers_get(stream_log(s), 0, INT64_MAX, &t);
    count = t.count;
    trimmed_producers_fini(&t);
    return count;
}

Test(remote, a_new_replica_knows_the_producers_also_after_a_restart)
{
    cr_assert_eq(produce(1, 0), 0);
    offload();
    for (int i = 0; i < 7; i++)
        cr_assert_eq(produce(2, i), 1 + i);
    offload();
    move_to_new_replica();
    for (int round = 0; round < 2; round++) {
        cr_assert_eq(produce(1, 0), 0);
        cr_assert_eq(produce(2, 2), 3);
        cr_assert_eq(produce(2, 6), 7);
        cr_assert_eq(produce(2, 8), ERR_OUT_OF_ORDER);
        restart(COPY);
    }
    cr_assert_eq(produce(2, 7), 8);
}

Test(remote, the_log_forgets_replaced_batches_and_idle_producers)
{
    for (int i = 0; i < 20; i++) {
        cr_assert_eq(produce(1, i), i);
        offload();
    }
    stream_tend_producers(s, NOW_MS, 1000);
    cr_assert_eq(batches_kept(), 5);
    stream_tend_producers(s, NOW_MS + 2000, 1000);
    cr_assert_eq(batches_kept(), 0);
}

Test(remote, the_state_of_a_manifest_restores_the_producers_below_its_end)
{
    struct buf state = {0};

    cr_assert_eq(produce(1, 0), 0);
    append_marker();
    upload();
    cr_assert_eq(produce(1, 1), 2);
    stream_put_producers(s, remote.end, &state);
    move_to_new_log(SLICE_NONE);
    for (size_t len = 0; len < state.len; len++)
        cr_assert_eq(stream_restore_producers(s, slice_of(state.data, len)), ERR_CORRUPT);
    cr_assert_eq(stream_restore_producers(s, buf_slice(&state)), 0);
    for (int round = 0; round < 2; round++) {
        cr_assert_eq(produce(1, 0), 0);
        cr_assert_eq(stream_entry_offsets(s, 1), OFFSETS_UNEVEN);
        restart(COPY);
    }
    cr_assert_eq(produce(1, 1), 2);
    cr_assert_eq(log_end(stream_log(s)), 3, "the lost batch is no duplicate");
    buf_fini(&state);
}

Test(remote, the_previous_level_stores_nothing_new)
{
    close_table();
    rig_close(&rig);
    rig.opt.level = 14;
    rig_open(&rig);
    open_table(0);
    cr_assert_eq(produce(1, 0), 0);
    offload();
    cr_assert_eq(log_producers_end(stream_log(s)), 0);
}

Test(remote, a_new_replica_knows_where_the_offsets_become_even)
{
    append_marker();
    cr_assert_eq(produce(-1, 0), 1);
    offload();
    move_to_new_replica();
    cr_assert_eq(stream_entry_offsets(s, 0), OFFSETS_UNEVEN);
    cr_assert_eq(stream_entry_offsets(s, 1), OFFSETS_EVEN);
    cr_assert_eq(remote_reads, 0);
}

Test(remote, records_without_that_state_are_examined)
{
    struct entries_query query = {.kind = ENTRIES_EXAMINE, .from.seq = 2};
    struct entries e = {0};

    append_marker();
    cr_assert_eq(produce(-1, 0), 1);
    cr_assert_eq(produce(-1, 0), 2);
    offload();
    move_to_new_log(SLICE_NONE);
    cr_assert_eq(stream_entry_offsets(s, 2), OFFSETS_UNEXAMINED);
    cr_assert_eq(entries_read(&e, s, &query, 3, true), 0);
    cr_assert_eq(stream_entry_offsets(s, 2), OFFSETS_EVEN);
    cr_assert_eq(stream_entry_offsets(s, 1), OFFSETS_UNEXAMINED);
    query.from.seq = 0;
    cr_assert_eq(entries_read(&e, s, &query, 3, true), 0);
    cr_assert_eq(stream_entry_offsets(s, 0), OFFSETS_UNEVEN);
    cr_assert_eq(stream_entry_offsets(s, 1), OFFSETS_EVEN);
}

Test(remote, a_gap_is_remembered_across_a_restart)
{
    struct stream_appended a;
    struct batch_header h;

    batch_begin(&rig.b, NOW_MS);
    batch_add(&rig.b, NOW_MS, SLICE_NONE, slice_str("value"));
    cr_assert_eq(batch_header_read(batch_finish(&rig.b).data, BATCH_HEADER_SIZE, &h), 0);
    h.last_offset_delta = 4;
    batch_header_write(rig.b.bytes.data, &h);
    cr_assert_eq(stream_append(s, rig.b.bytes.data, &h, NOW_MS, NULL, &a), 0);
    restart(0);
    cr_assert_eq(stream_entry_offsets(s, 4), OFFSETS_UNEVEN);
    cr_assert_eq(stream_entry_offsets(s, 5), OFFSETS_EVEN);
}

static void produce_segments(void)
{
    for (int i = 0; i < 3; i++) {
        cr_assert_eq(produce_at(-1, 0, 10000 * (i + 1)), i);
        cr_assert_eq(log_seal(stream_log(s)), 0);
    }
}

Test(remote, local_segments_expire_before_their_object)
{
    struct stream_retention by_age = {.max_age_ms = 5000, .max_bytes = -1};

    produce_segments();
    upload();
    cr_assert_eq(stream_retain(s, &by_age, 16000), 1);
    cr_assert_eq(stream_start(s), 1);
    cr_assert_eq(stream_retain(s, &(struct stream_retention){.max_age_ms = -1, .max_bytes = 1}, 16000), 1);
    cr_assert_eq(stream_start(s), 2);
    cr_assert_eq(remote_reads, 0);
}

Test(remote, an_expired_local_segment_deletes_no_earlier_remote_record)
{
    cr_assert_eq(produce_at(-1, 0, NOW_MS), 0);
    offload();
    cr_assert_eq(log_seal(stream_log(s)), 0);
    cr_assert_eq(produce_at(-1, 0, NOW_MS), 1);
    remote.max_timestamp = INT64_MAX;
    cr_assert_eq(stream_retain(s, &(struct stream_retention){.max_age_ms = 0, .max_bytes = -1}, 2 * NOW_MS),
                 0);
    cr_assert_eq(stream_start(s), 0);
}

Test(remote, overdue_batches_leave_their_object)
{
    struct stream_retention r = {.max_age_ms = 5000, .max_bytes = -1, .segment_ms = 1000};

    produce_segments();
    (void)stream_retain(s, &r, 15000);
    offload();
    move_to_new_replica();
    (void)stream_retain(s, &r, 16000);
    cr_assert(stream_start(s) == 0 && remote_reads == 0, "nothing is read until a batch is overdue");
    (void)stream_retain(s, &r, 25500);
    cr_assert_eq(stream_start(s), 2);
    (void)stream_retain(s, &r, 35000);
    cr_assert_eq(remote_reads, 3);
}
