/* Topic partitions over a real log: produce, repeats, restarts, retention, deletion, waiters. */
#include <criterion/criterion.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/hash.h"
#include "fake_workers.h"
#include "rig.h"
#include "stream/producers.h"
#include "stream/committed_record_iterator.h"
#include "stream/stream.h"

static struct rig r;
static struct stream_table *t;
static const struct stream_rules rules = {.max_batch_bytes = 1u << 20, .timestamp_after_max_ms = INT64_MAX};

static void open_table(void)
{
    t = stream_table_new(
        &(struct stream_table_options){.store = r.s, .workers = fake_workers(), .data_dir = r.dir});
}

static void begin(void)
{
    uint8_t zero[16] = {0};

    hash_seed(zero);
    rig_init(&r);
    open_table();
}

static void restart(void)
{
    stream_table_free(t);
    rig_close(&r);
    rig_open(&r);
    open_table();
}

static void end(void)
{
    stream_table_free(t);
    rig_fini(&r);
}

static struct stream *open_stream(uint64_t id, const char *topic, uint32_t index)
{
    struct stream_place place = {.topic_id = id, .topic = slice_str(topic), .index = index, .partition = 3};
    struct stream *s;

    cr_assert_eq(stream_open(t, &place, &s), 0);
    return s;
}

/* One batch of n records. */
static struct slice batch(unsigned n, int64_t timestamp, int64_t producer, int32_t sequence,
                          size_t value_size)
{
    static char value[100000];

    batch_begin(&r.b, timestamp);
    if (producer >= 0)
        batch_set_producer(&r.b, producer, 0, sequence);
    for (unsigned i = 0; i < n; i++)
        batch_add(&r.b, timestamp, SLICE_NONE, slice_of(value, value_size));
    return batch_finish(&r.b);
}

static int produce_at(struct stream *s, struct slice b, int64_t now, struct stream_appended *ret)
{
    struct batch_header h;
    const char *why;

    cr_assert_eq(stream_check((uint8_t *)(uintptr_t)b.data, b.len, &rules, now, &h, &why), STREAM_OK, "%s",
                 why);
    return stream_append(s, (uint8_t *)(uintptr_t)b.data, &h, now, NULL, ret);
}

static int produce(struct stream *s, struct slice b, struct stream_appended *ret)
{
    return produce_at(s, b, 1000, ret);
}

Test(stream, batches_get_offsets_in_order)
{
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(3, 1000, -1, -1, 10), &a), 0);
    cr_assert_eq(a.base, 0);
    cr_assert_eq(a.next, 3);
    cr_assert_eq(produce(s, batch(2, 1000, -1, -1, 10), &a), 0);
    cr_assert_eq(a.base, 3);
    cr_assert_eq(stream_high_watermark(s), 5);
    cr_assert_eq(a.append_time, -1);
    stream_unref(s);
    end();
}

static bool take_record(const struct record *record, const struct batch_header *h, void *arg)
{
    int *left = arg;

    cr_assert_eq(h->base_offset, record->offset / 3 * 3);
    return (*left)-- > 0;
}

Test(stream, a_scan_resumes_at_the_record_that_its_callback_declined)
{
    struct stream_appended a;
    struct stream *s;
    int64_t offset = 1;
    int left = 3;

    begin();
    s = open_stream(1, "orders", 0);
    for (int i = 0; i < 2; i++)
        cr_assert_eq(produce(s, batch(3, 1000, -1, -1, 10), &a), 0);
    cr_assert_eq(stream_scan(s, &offset, true, take_record, &left), 0);
    cr_assert_eq(offset, 4);
    left = 10;
    for (int i = 0; i < 2; i++) { /* the second scan finds nothing */
        cr_assert_eq(stream_scan(s, &offset, true, take_record, &left), 0);
        cr_assert(offset == 6 && left == 8);
    }
    stream_unref(s);
    end();
}

static struct log *_Atomic trimmed_in_read;

/* Stands in for libc's in this program. */
ssize_t pread(int fd, void *data, size_t n, off_t at)
{
    struct log *l = n > 500000 ? atomic_exchange(&trimmed_in_read, NULL) : NULL;

    if (l != NULL)
        cr_assert_eq(log_advance_start(l, 25), 0);
    return syscall(SYS_pread64, fd, data, n, at);
}

/* A follower's start follows its leader's, whoever reads the log. */
Test(stream, is_opened_while_its_start_moves)
{
    struct stream_place place = {.topic_id = 1, .topic = slice_str("orders"), .partition = 3};
    struct stream_appended a;
    struct stream *s;
    struct log *l;

    begin();
    cr_assert_eq(stream_open_log(t, &place, &l), 0);
    for (int32_t i = 0; i < 30; i++) {
        (void)batch(1, 1000, 9, i, 100000);
        cr_assert_eq(log_append(l, &r.b, &a.base), 0);
    }
    trimmed_in_read = l;
    s = open_stream(1, "orders", 0);
    cr_assert_eq(stream_start(s), 25);
    cr_assert_eq(produce(s, batch(1, 1000, 9, 29, 10), &a), 0);
    cr_assert(a.duplicate);
    log_close(l);
    stream_unref(s);
    end();
}

Test(stream, checks_name_what_is_wrong)
{
    struct batch_header h;
    struct stream_rules small = {.max_batch_bytes = 100, .timestamp_after_max_ms = INT64_MAX},
                        soon = {.max_batch_bytes = 1u << 20, .timestamp_after_max_ms = 10};
    uint8_t bytes[4096];
    const char *why;
    struct slice b;

    begin();
    b = batch(3, 1000, 5, 0, 10);
#define CHECKED(data, len, rule) stream_check(data, len, rule, 1000, &h, &why)
#define FRESH() memcpy(bytes, b.data, b.len)
    FRESH();
    cr_assert_eq(CHECKED(bytes, b.len, &rules), STREAM_OK);
    cr_assert_eq(CHECKED(bytes, 10, &rules), STREAM_FAULT_INVALID);
    cr_assert_eq(CHECKED(bytes, 40, &rules), STREAM_FAULT_CORRUPT);
    cr_assert_eq(CHECKED(bytes, b.len - 1, &rules), STREAM_FAULT_CORRUPT);
    cr_assert_eq(CHECKED(bytes, b.len + 1, &rules), STREAM_FAULT_INVALID);
    cr_assert_eq(CHECKED(bytes, b.len, &small), STREAM_FAULT_TOO_LARGE);
    bytes[16] = 1;
    cr_assert_eq(CHECKED(bytes, b.len, &rules), STREAM_FAULT_FORMAT);
    FRESH();
    bytes[b.len - 1] ^= 1;
    cr_assert_eq(CHECKED(bytes, b.len, &rules), STREAM_FAULT_CORRUPT);
    FRESH();
    bytes[7] = 1;
    cr_assert_eq(CHECKED(bytes, b.len, &rules), STREAM_FAULT_INVALID, "the base offset is ours to give");
    for (int i = 0; i < 2; i++) {
        FRESH();
        be16_put(bytes + 21, i == 0 ? BATCH_ATTR_DELETE_HORIZON : BATCH_ATTR_PURGED);
        be32_put(bytes + 17, crc32c(0, bytes + 21, b.len - 21));
        cr_assert_eq(CHECKED(bytes, b.len, &rules), STREAM_FAULT_INVALID, "compaction's marks are ours to set");
    }
    b = batch(3, 1011, 5, 0, 10);
    FRESH();
    cr_assert_eq(CHECKED(bytes, b.len, &soon), STREAM_FAULT_TIMESTAMP);
    b = batch(3, 1000, 5, -1, 10);
    FRESH();
    cr_assert_eq(CHECKED(bytes, b.len, &rules), STREAM_FAULT_INVALID, "a producer without a sequence");
    end();
}

Test(stream, append_time_is_stamped_and_the_batch_stays_whole)
{
    struct stream_rules stamp = {
        .max_batch_bytes = 1u << 20, .log_append_time = true, .timestamp_after_max_ms = INT64_MAX};
    struct batch_header h, again;
    struct stream_appended a;
    struct stream *s;
    const char *why;
    struct slice b;

    begin();
    s = open_stream(1, "stamped", 0);
    b = batch(3, 50, -1, -1, 10);
    cr_assert_eq(stream_check((uint8_t *)(uintptr_t)b.data, b.len, &stamp, 123456, &h, &why), STREAM_OK);
    cr_assert_eq(stream_append(s, (uint8_t *)(uintptr_t)b.data, &h, 123456, NULL, &a), 0);
    cr_assert_eq(a.append_time, 123456);
    cr_assert_eq(batch_header_read(b.data, b.len, &again), 0);
    cr_assert_eq(again.max_timestamp, 123456);
    cr_assert(again.attributes & BATCH_ATTR_LOG_APPEND_TIME);
    cr_assert(batch_crc_ok(b.data, &again));
    stream_unref(s);
    end();
}

Test(stream, repeats_get_the_first_offset)
{
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(3, 1000, 42, 0, 10), &a), 0);
    cr_assert_eq(produce(s, batch(2, 1000, 42, 3, 10), &a), 0);
    cr_assert_eq(produce(s, batch(3, 1000, 42, 0, 10), &a), 0);
    cr_assert(a.duplicate);
    cr_assert_eq(a.base, 0);
    cr_assert_eq(stream_high_watermark(s), 5, "nothing was appended");
    cr_assert_eq(produce(s, batch(1, 1000, 42, 9, 10), &a), ERR_OUT_OF_ORDER);
    stream_unref(s);
    end();
}

Test(stream, producers_are_known_after_a_restart)
{
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    for (int i = 0; i < 10; i++)
        cr_assert_eq(produce(s, batch(2, 1000, 42, i * 2, 10), &a), 0);
    stream_unref(s);
    restart();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(stream_producer_count(s), 1);
    cr_assert_eq(produce(s, batch(2, 1000, 42, 18, 10), &a), 0);
    cr_assert(a.duplicate);
    cr_assert_eq(a.base, 18);
    cr_assert_eq(produce(s, batch(1, 1000, 42, 20, 10), &a), 0);
    stream_unref(s);
    end();
}

Test(stream, producers_outlast_retention_without_a_clean_stop)
{
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "t", 0);
    cr_assert_eq(produce(s, batch(2, 1000, 7, 0, 10), &a), 0);
    (void)stream_retain(s, &(struct stream_retention){.max_age_ms = 1000, .max_bytes = -1}, 5000);
    cr_assert_eq(stream_start(s), 2);
    stream_unref(s);
    stream_table_close_partition(t, 3); /* writes no snapshot */
    s = open_stream(1, "t", 0);
    cr_assert_eq(produce(s, batch(2, 1000, 7, 0, 10), &a), 0);
    cr_assert(a.duplicate);
    stream_unref(s);
    end();
}

/* Without the snapshot, as after a crash, the headers tell. */
Test(stream, producers_are_rebuilt_from_the_headers)
{
    struct stream_appended a;
    struct stream *s;
    char path[256];

    begin();
    s = open_stream(1, "orders", 0);
    for (int i = 0; i < 10; i++)
        cr_assert_eq(produce(s, batch(2, 1000, 40 + i % 2, i / 2 * 2, 10), &a), 0);
    stream_unref(s);
    stream_table_free(t);
    rig_close(&r);
    snprintf(path, sizeof(path), "%s/p-0003/topic/orders-0/producers", r.dir);
    cr_assert_eq(unlink(path), 0, "the snapshot was written at the clean stop");
    rig_open(&r);
    open_table();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(stream_producer_count(s), 2);
    cr_assert_eq(produce(s, batch(2, 1000, 41, 8, 10), &a), 0);
    cr_assert(a.duplicate);
    cr_assert_eq(a.base, 18);
    stream_unref(s);
    end();
}

/* As the first release left it on a node that was drained and then stopped. */
Test(stream, a_snapshot_that_lacks_the_last_batches_is_completed)
{
    struct producers stale = {0};
    struct stream_appended a;
    struct buf bytes = {0};
    struct stream *s;
    char path[256];

    begin();
    s = open_stream(1, "orders", 0);
    for (int i = 0; i < 10; i++)
        cr_assert_eq(produce(s, batch(2, 1000, 42, i * 2, 10), &a), 0);
    producers_note(&stale, &(struct batch_header){.producer_id = 42, .last_offset_delta = 1}, 0);
    producers_encode(&stale, 20, log_last_epoch(stream_log(s)), &bytes);
    stream_unref(s);
    restart();
    snprintf(path, sizeof(path), "%s/p-0003/topic/orders-0/producers", r.dir);
    cr_assert_eq(file_replace(path, bytes.data, bytes.len), 0);
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(2, 1000, 42, 18, 10), &a), 0);
    cr_assert(a.duplicate);
    cr_assert_eq(produce(s, batch(1, 1000, 42, 20, 10), &a), 0);
    stream_unref(s);
    producers_fini(&stale);
    buf_fini(&bytes);
    end();
}

Test(stream, a_snapshot_beyond_the_end_does_not_count)
{
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(5, 1000, 42, 0, 10), &a), 0);
    cr_assert_eq(produce(s, batch(5, 1000, 42, 5, 10), &a), 0);
    stream_unref(s);
    restart(); /* the snapshot says 10 */
    s = open_stream(1, "orders", 0);
    cr_assert_eq(log_truncate(stream_log(s), 5), 0);
    stream_unref(s);
    restart();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(5, 1000, 42, 5, 10), &a), 0);
    cr_assert_not(a.duplicate, "what was cut off is not there");
    cr_assert_eq(a.base, 5);
    stream_unref(s);
    end();
}

/* It would fit again as soon as the log has grown, and take new batches for repeats. */
Test(stream, a_snapshot_goes_when_a_power_cut_took_the_whole_log)
{
    struct stream_appended a;
    struct stream *s;
    char path[256];

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(5, 1000, 42, 0, 10), &a), 0);
    stream_unref(s);
    restart();
    snprintf(path, sizeof(path), "%s/p-0003/topic/orders-0/producers", r.dir);
    s = open_stream(1, "orders", 0);
    cr_assert_eq(log_truncate(stream_log(s), 0), 0);
    stream_unref(s);
    restart();
    cr_assert_eq(access(path, F_OK), 0);
    s = open_stream(1, "orders", 0);
    cr_assert_neq(access(path, F_OK), 0);
    cr_assert_eq(stream_producer_count(s), 0);
    stream_unref(s);
    end();
}

Test(stream, offsets_by_time)
{
    struct stream_appended a;
    int64_t offset, timestamp;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(stream_find_time(s, 0, &offset, &timestamp), ERR_NOT_FOUND);
    cr_assert_eq(stream_find_max_time(s, &offset, &timestamp), ERR_NOT_FOUND);
    for (int i = 0; i < 10; i++)
        cr_assert_eq(produce(s, batch(2, 1000 + i * 100, -1, -1, 10), &a), 0);
    cr_assert_eq(stream_find_time(s, 0, &offset, &timestamp), 0);
    cr_assert_eq(offset, 0);
    cr_assert_eq(stream_find_time(s, 1301, &offset, &timestamp), 0);
    cr_assert_eq(offset, 8);
    cr_assert_eq(timestamp, 1400);
    cr_assert_eq(stream_find_time(s, 5000, &offset, &timestamp), ERR_NOT_FOUND);
    cr_assert_eq(stream_find_max_time(s, &offset, &timestamp), 0);
    cr_assert_eq(timestamp, 1900);
    cr_assert_eq(offset, 18);
    stream_unref(s);
    end();
}

Test(stream, deleted_records_are_gone)
{
    struct stream_appended a;
    int64_t start;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(10, 1000, -1, -1, 10), &a), 0);
    cr_assert_eq(stream_delete_records(s, 11, &start), ERR_OFFSET_RANGE);
    cr_assert_eq(stream_delete_records(s, 4, &start), 0);
    cr_assert_eq(start, 4);
    cr_assert_eq(stream_delete_records(s, 2, &start), 0, "already gone");
    cr_assert_eq(start, 4);
    cr_assert_eq(stream_delete_records(s, -1, &start), 0);
    cr_assert_eq(start, 10);
    stream_unref(s);
    restart();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(stream_start(s), 10);
    stream_unref(s);
    end();
}

Test(stream, retention_by_size_and_age)
{
    struct stream_retention size = {.max_age_ms = -1, .max_bytes = 2u << 20},
                            age = {.max_age_ms = 1000, .max_bytes = -1};
    struct stream_appended a;
    struct stream *s;

    begin(); /* segments of 1 MiB */
    s = open_stream(1, "orders", 0);
    for (int i = 0; i < 60; i++)
        cr_assert_eq(produce_at(s, batch(1, 1000 + i, -1, -1, 90000), 2000, &a), 0);
    cr_assert_gt(stream_retain(s, &size, 2000), 0);
    cr_assert_gt(stream_start(s), 0);
    cr_assert_geq(log_bytes(stream_log(s)), 2u << 20);
    cr_assert_lt(log_bytes(stream_log(s)), 4u << 20);
    cr_assert_eq(stream_retain(s, &size, 2000), 0);
    cr_assert_eq(stream_retain(s, &age, 2000), 0, "nothing is older than a second");
    cr_assert_gt(stream_retain(s, &age, 5000), 0);
    cr_assert_eq(stream_start(s), 60, "all of it is");
    cr_assert_eq(produce(s, batch(1, 6000, -1, -1, 10), &a), 0);
    cr_assert_eq(a.base, 60);
    stream_unref(s);
    end();
}

Test(stream, records_without_a_time_are_as_old_as_their_file)
{
    struct stream_retention age = {.max_age_ms = 3600000, .max_bytes = -1, .segment_ms = 1};
    int64_t now = clock_wall_ms();
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce_at(s, batch(1, -1, -1, -1, 10), now, &a), 0);
    (void)stream_retain(s, &age, now);
    cr_assert_eq(stream_start(s), 0);
    (void)stream_retain(s, &age, now + 2 * age.max_age_ms);
    cr_assert_eq(stream_start(s), 1);
    stream_unref(s);
    end();
}

Test(stream, the_default_retention_counts_from_the_append_and_waits_for_the_sink)
{
    struct stream_retention age = {.max_age_ms = 3600000, .max_bytes = -1, .segment_ms = 1, .ages_from_append = true};
    int64_t now = clock_wall_ms(), later = now + 2 * age.max_age_ms;
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce_at(s, batch(2, 1000, -1, -1, 10), now, &a), 0);
    (void)stream_retain(s, &age, now);
    cr_assert_eq(stream_start(s), 0);
    age.waits_for_sink = true;
    stream_set_sink_progress(s, 1);
    (void)stream_retain(s, &age, later);
    cr_assert_eq(stream_start(s), 0);
    stream_set_sink_progress(s, 2);
    (void)stream_retain(s, &age, later);
    cr_assert_eq(stream_start(s), 2);
    stream_unref(s);
    end();
}

/* Past the checks, which would mend the maximum or refuse a filler. */
static void store(struct stream *s, unsigned records, int64_t first_ms, int64_t max_ms)
{
    struct slice b = batch(1, first_ms, -1, -1, 10);
    uint8_t *data = (uint8_t *)(uintptr_t)b.data;
    size_t len = records == 0 ? BATCH_HEADER_SIZE : b.len;
    int64_t next;

    batch_assign(data, log_end(stream_log(s)), 0);
    be32_put(data + 8, (uint32_t)len - 12);
    be64_put(data + 35, (uint64_t)max_ms);
    be32_put(data + 57, records);
    be32_put(data + 17, crc32c(0, data + 21, len - 21));
    cr_assert_eq(log_append_replica(stream_log(s), data, len, &next), 0);
}

Test(stream, a_batch_of_unknown_age_does_not_go_with_old_ones)
{
    struct stream_retention age = {.max_age_ms = 3600000, .max_bytes = -1, .segment_ms = 1};
    int64_t now = clock_wall_ms();
    /* No time; none, in a topic with ids; a maximum that the client left unset, in two ways. */
    const int64_t times[][2] = {{-1, -1}, {-1, 1000}, {now, -1}, {now, 0}};

    begin();
    for (uint32_t i = 0; i < 8; i++) {
        struct stream *s = open_stream(1, "orders", i);

        store(s, 1, 1000, 1000);
        store(s, 1, times[i / 2][0], times[i / 2][1]);
        store(s, 1, i % 2 ? now : 2000, i % 2 ? now : 2000);
        (void)stream_retain(s, &age, now);
        cr_expect_eq(stream_start(s), 1, "case %u", i);
        (void)stream_retain(s, &age, now + 2 * age.max_age_ms);
        cr_expect_eq(stream_start(s), 3, "case %u", i);
        stream_unref(s);
    }
    end();
}

Test(stream, a_filler_goes_only_in_front_of_an_old_batch)
{
    struct stream_retention age = {.max_age_ms = 1000, .max_bytes = -1, .segment_ms = 1000};
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    store(s, 0, -1, -1);
    store(s, 1, 1000, 1000);
    store(s, 0, -1, -1);
    store(s, 1, 9000, 9000);
    (void)stream_retain(s, &age, 2500);
    cr_assert_eq(stream_start(s), 0);
    (void)stream_retain(s, &age, 9000);
    cr_assert_eq(stream_start(s), 2);
    stream_unref(s);
    end();
}

Test(stream, old_records_go_from_a_segment_that_is_still_written)
{
    struct stream_retention age = {.max_age_ms = 1000, .max_bytes = -1, .segment_ms = 2000};
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    for (int64_t i = 0; i < 10; i++) {
        int64_t now = 10000 + i * 1000;

        cr_assert_eq(produce_at(s, batch(1, now, -1, -1, 10), now, &a), 0);
        (void)stream_retain(s, &age, now);
        cr_assert_eq(stream_start(s), MAX_OF(i - 3, (int64_t)0));
    }
    stream_unref(s);
    end();
}

static unsigned news;

static void on_news(struct stream_waiter *w)
{
    (void)w;
    news++;
}

Test(stream, waiters_hear_of_appends_and_of_the_end)
{
    struct stream_waiter w = {.notify = on_news};
    struct stream_place place = {.topic_id = 1, .topic = SLICE_LIT("orders"), .index = 0, .partition = 3};
    struct stream_appended a;
    struct stream *s;

    begin();
    s = open_stream(1, "orders", 0);
    stream_wait(s, &w);
    cr_assert_eq(produce(s, batch(1, 1000, 7, 0, 10), &a), 0);
    cr_assert_eq(news, 1);
    cr_assert_eq(produce(s, batch(1, 1000, 7, 0, 10), &a), 0);
    cr_assert_eq(news, 1, "a repeat is no news");
    stream_delete(t, &place);
    cr_assert_eq(news, 2);
    cr_assert(stream_is_deleted(s));
    cr_assert_eq(produce(s, batch(1, 1000, 7, 1, 10), &a), ERR_NOT_FOUND);
    stream_unwait(&w);
    stream_unref(s);
    end();
}

Test(stream, a_topic_made_anew_waits_for_the_former_and_begins_empty)
{
    struct stream_place place = {.topic_id = 1, .topic = SLICE_LIT("orders"), .index = 0, .partition = 3};
    struct stream_appended a;
    struct stream *s, *other;

    begin();
    s = open_stream(1, "orders", 0);
    cr_assert_eq(produce(s, batch(5, 1000, -1, -1, 10), &a), 0);
    stream_delete(t, &place);
    cr_assert_null(stream_find(t, 1, 0));
    place.topic_id = 2;
    cr_assert_eq(stream_open(t, &place, &other), ERR_BUSY, "somebody still reads the former");
    stream_unref(s);
    cr_assert_eq(stream_open(t, &place, &other), 0);
    cr_assert_eq(stream_high_watermark(other), 0);
    stream_unref(other);
    place.topic_id = 1;
    cr_assert_eq(stream_open(t, &place, &other), ERR_NOT_FOUND, "an old view brings nothing back");
    end();
}

Test(stream, ten_thousand_cost_no_files)
{
    begin();
    for (uint32_t i = 0; i < 10000; i++)
        stream_unref(open_stream(1 + i / 100, "many", i % 100 + i / 100 * 1000));
    cr_assert_eq(stream_table_count(t), 10000);
    for (uint32_t i = 0; i < 10000; i++) {
        struct stream *s = stream_find(t, 1 + i / 100, i % 100 + i / 100 * 1000);

        cr_assert_not_null(s);
        stream_unref(s);
    }
    {
        struct log_store_stats st;

        log_store_stats(r.s, &st);
        cr_assert_eq(st.open_files, 0);
    }
    end();
}
