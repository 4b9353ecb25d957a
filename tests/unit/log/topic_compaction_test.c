/* Compaction: when a pass is due, and what it leaves. Crashes are the storage simulator's. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "log/backup_pin.h"
#include "log/topic_compaction.h"
#include "log/private.h"
#include "rig.h"

#define DIR "p-0000/topic/t-0"

static struct rig rig;
static struct log *l;
static struct log_clean_rules rules;

static void begin(void)
{
    rig_init(&rig);
    l = rig_log(&rig, LOG_TOPIC, DIR, 1);
    rules = (struct log_clean_rules){.now_ms = 1000,
                                     .delete_retention_ms = 100,
                                     .producer_idle_ms = 500,
                                     .max_lag_ms = INT64_MAX,
                                     .segment_ms = INT64_MAX,
                                     .segment_bytes = 1u << 20,
                                     .memory_bytes = 1u << 20};
}

static void end(void)
{
    log_close(l);
    rig_fini(&rig);
}

TestSuite(clean, .init = begin, .fini = end);

static void restart(void)
{
    log_close(l);
    rig_close(&rig);
    rig_open(&rig);
    l = rig_log(&rig, LOG_TOPIC, DIR, 1);
}

/* One batch, a record a letter: its key. A capital is the tombstone of that key, `_` has none. */
static void put_as(int64_t producer, uint16_t attributes, const char *keys)
{
    int64_t base;

    batch_begin(&rig.b, rules.now_ms);
    if (producer >= 0)
        batch_set_producer(&rig.b, producer, 0, 0);
    rig.b.attributes = attributes;
    for (const char *k = keys; *k != '\0'; k++) {
        uint8_t key[4] = {*k | 0x20}, marker[4] = {0, 0, 0, *k == '+'};

        if (attributes & BATCH_ATTR_CONTROL)
            batch_add(&rig.b, rules.now_ms, slice_of(marker, 4), SLICE_LIT("marker"));
        else
            batch_add(&rig.b, rules.now_ms, *k == '_' ? SLICE_NONE : slice_of(key, 1),
                      *k <= 'Z' ? SLICE_NONE : SLICE_LIT("value"));
    }
    cr_assert_eq(log_append(l, &rig.b, &base), 0);
}

static void put(const char *keys)
{
    put_as(-1, 0, keys);
}

/* And waits for the janitor's checksum. */
static void seal(void)
{
    bool summed = false;

    cr_assert_eq(log_seal(l), 0);
    while (!summed) {
        usleep(200);
        mutex_lock(log_stripe(l));
        summed = (seg_at(l, l->seg_count - 2)->flags & SEG_SUMMED) != 0;
        mutex_unlock(log_stripe(l));
    }
}

static bool clean(void)
{
    struct log_clean_result done;

    cr_assert_eq(log_clean(l, &rules, &done), 0);
    return done.passed;
}

/* A character an offset, as they were put: `.` is gone, `+` and `-` are markers. */
static void expect(const char *want)
{
    char got[64] = "";
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;
    int rc;

    memset(got, '.', (size_t)log_end(l));
    log_cursor_init(&c, l, 0, 4096);
    while ((rc = log_cursor_next(&c, &h, &batch)) == 1) {
        struct record_iter it;
        struct record r;

        record_iter_init(&it, &h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
        while (record_iter_next(&it, &r) == 1)
            got[r.offset] = (char)(r.key.len == 0   ? '_'
                                   : r.key.len == 4 ? "-+"[r.key.data[3]]
                                                    : r.key.data[0] ^ (r.value.data == NULL ? 0x20 : 0));
    }
    log_cursor_fini(&c);
    cr_assert_eq(rc, 0);
    cr_assert_str_eq(got, want);
}

Test(clean, segments_are_joined_and_the_active_one_makes_nothing_go)
{
    put("ab_");
    seal();
    put("ca");
    seal();
    put("b");
    cr_assert(clean());
    expect(".b.cab");
    cr_assert_eq(log_segments(l, NULL, 0), 2);
    cr_assert_eq(access(rig_segment(&rig, DIR, 3), F_OK), -1);
    cr_assert_eq(log_bytes(l), rig_size(rig_segment(&rig, DIR, 0)) + rig_size(rig_segment(&rig, DIR, 5)));
    restart();
    cr_assert_eq(log_cleaned(l), 5);
    cr_assert_not(clean(), "nothing is new");
    cr_assert_eq(log_verify(l), 0);
}

Test(clean, a_reader_keeps_the_segment_that_it_holds)
{
    struct buf before = {0}, after = {0};
    struct log_span span;

    put("aaa");
    seal();
    cr_assert_eq(log_read(l, 0, 3, 4096, false, &span), 0);
    cr_assert_eq(log_span_copy(&span, &before), 0);
    cr_assert(clean());
    cr_assert_eq(log_span_copy(&span, &after), 0);
    cr_assert(slice_eq(buf_slice(&before), buf_slice(&after)));
    log_span_release(&span);
    buf_fini(&before);
    buf_fini(&after);
    expect("..a");
}

static void *clean_and_report(void *finished)
{
    cr_expect(clean());
    __atomic_store_n((bool *)finished, true, __ATOMIC_RELEASE);
    return NULL;
}

Test(clean, a_backup_during_a_swap_pins_the_file_that_it_lists)
{
    struct pinned_log pinned = {0};
    struct log_pins *pins;

    cr_assert_eq(log_pins_new(l->store, 1, &pins), 0);
    cr_assert(pinned_log_find(&pinned, l->store, DIR, 1));
    for (unsigned round = 0; round < 20; round++) {
        bool finished = false;
        pthread_t cleaner;

        put("aab");
        seal();
        cr_assert_eq(pthread_create(&cleaner, NULL, clean_and_report, &finished), 0);
        while (!__atomic_load_n(&finished, __ATOMIC_ACQUIRE))
            cr_expect_eq(pinned_log_link(&pinned, pins), 0);
        pthread_join(cleaner, NULL);
        cr_assert_eq(pinned_log_link(&pinned, pins), 0);
        for (uint32_t i = 0; i < pinned.count; i++)
            cr_assert_not(pinned_log_check(&pinned, pins, &pinned.segments[i], DIR, 1), "round %u", round);
    }
    pinned_log_fini(&pinned);
    log_pins_free(pins);
}

Test(clean, a_backup_needs_no_retry_during_a_pass_with_many_swaps)
{
    enum { SEGMENTS = 40, BACKUPS_MAX = 200 };
    uint32_t rewrites = log_rewrites(l);
    bool finished = false;
    struct log_pins *pins;
    pthread_t cleaner;

    for (unsigned i = 0; i < SEGMENTS; i++) {
        put("aab");
        seal();
    }
    rules.segment_bytes = 1; /* one swap for each segment */
    cr_assert_eq(log_pins_new(l->store, 1, &pins), 0);
    cr_assert_eq(pthread_create(&cleaner, NULL, clean_and_report, &finished), 0);
    for (unsigned n = 0; n < BACKUPS_MAX && !__atomic_load_n(&finished, __ATOMIC_ACQUIRE); n++) {
        struct pinned_log pinned = {0};

        cr_assert(pinned_log_find(&pinned, l->store, DIR, 1));
        cr_expect_eq(pinned_log_link(&pinned, pins), 0);
        for (uint32_t i = 0; i < pinned.count; i++) {
            const struct pinned_file *f = &pinned.segments[i];
            struct buf bytes = {0};

            if (!f->has_crc)
                continue;
            cr_expect_eq(log_pins_read(pins, f->number, 0, f->bytes, &bytes), 0);
            cr_expect_eq(crc32c(0, bytes.data, bytes.len), f->crc);
            buf_fini(&bytes);
        }
        pinned_log_fini(&pinned);
    }
    pthread_join(cleaner, NULL);
    cr_assert_geq(log_rewrites(l) - rewrites, SEGMENTS);
    log_pins_free(pins);
}

Test(clean, a_tombstone_goes_at_its_horizon_also_behind_a_restart)
{
    put("ab");
    put("A");
    put("C");
    seal();
    rules.now_ms = 5000;
    cr_assert(clean());
    rules.now_ms = 5099;
    cr_assert_not(clean());
    restart();
    (void)clean();
    expect(".bAC");
    rules.now_ms = 5100;
    log_defer_purges(l);
    cr_assert_not(clean(), "a follower copies it");
    restart();
    cr_assert(clean());
    expect(".b.C"); /* the last batch waits for another one */
    cr_assert_not(clean());
    cr_assert_eq(log_purges(l), 1);
}

Test(clean, the_dirty_ratio_and_both_lags_say_when)
{
    put("abcdefghijklmnopqrstuvwxyz");
    seal();
    cr_assert(clean());
    put("a");
    seal();
    rules.dirty_ratio = 0.5;
    rules.max_lag_ms = 100;
    rules.now_ms = 1099;
    cr_assert_not(clean());
    rules.now_ms = 1100;
    cr_assert(clean());
    put("b");
    seal();
    rules.dirty_ratio = 0;
    rules.min_lag_ms = 50;
    rules.now_ms = 1149;
    cr_assert_not(clean());
    rules.now_ms = 1150;
    cr_assert(clean());
    expect("..cdefghijklmnopqrstuvwxyzab");
}

Test(clean, the_active_segment_is_sealed_at_its_age)
{
    put("aa");
    rules.segment_ms = 100;
    for (rules.now_ms = 9000; rules.now_ms <= 9100; rules.now_ms += 50) {
        cr_assert_eq(log_segments(l, NULL, 0), 1);
        (void)clean();
    }
    cr_assert_eq(log_segments(l, NULL, 0), 2);
}

Test(clean, more_keys_than_memory_take_more_passes)
{
    unsigned passes = 0;

    put("abcdefghijklmnopabcdefghijklmnop");
    seal();
    rules.memory_bytes = 0;
    while (clean())
        passes++;
    cr_assert_gt(passes, 2);
    expect("................abcdefghijklmnop");
}

Test(clean, transactions_hold_it_back_and_their_markers_go_last)
{
    const uint16_t data = BATCH_ATTR_TRANSACTIONAL, marker = data | BATCH_ATTR_CONTROL;

    put("ab");
    put_as(7, data, "a");
    put("b");
    seal();
    (void)clean();
    expect("abab");
    put_as(7, marker, "-");
    put_as(7, data, "c");
    put_as(7, marker, "+");
    seal();
    rules.now_ms = 900000;
    cr_assert(clean());
    expect("a..b-c+");
    rules.now_ms += 100;
    cr_assert(clean());
    expect("a..b.c+");
}

Test(clean, nothing_above_the_high_watermark_counts)
{
    put("a");
    seal();
    put("a");
    seal();
    rules.follower = true;
    cr_assert_not(clean(), "its leader has not told it yet");
    log_set_replicated(l, true, 1);
    cr_assert(clean());
    expect("aa");
    log_set_hw(l, 2);
    cr_assert(clean());
    expect(".a");
}

Test(clean, damage_is_named_and_gets_no_new_checksum)
{
    struct log_clean_result done;

    put("a");
    put("aa");
    seal();
    rig_flip(rig_segment(&rig, DIR, 0), 15); /* an epoch, which only the segment's checksum covers */
    cr_assert_eq(log_clean(l, &rules, &done), ERR_CORRUPT);
    cr_assert(log_suspect(l));
    cr_assert_not(clean());
    expect("aaa");
}

Test(clean, without_a_ledger_a_join_that_was_under_way_is_finished)
{
    char *swap, *ledger = mem_printf("%s/ledger", rig.dir), *old = mem_printf("%s/old", rig.dir);

    put("ab");
    seal();
    put("a");
    seal();
    cr_assert_eq(link(rig_segment(&rig, DIR, 0), old), 0);
    cr_assert(clean());
    swap = mem_printf("%s/%s/%020d-%020d-%08x.swap", rig.dir, DIR, 0, 3, seg_at(l, 0)->crc);
    log_close(l);
    rig_close(&rig);
    cr_assert_eq(rename(rig_segment(&rig, DIR, 0), swap), 0);
    cr_assert_eq(rename(old, rig_segment(&rig, DIR, 0)), 0);
    cr_assert_eq(unlink(ledger), 0);
    rig_open(&rig);
    l = rig_log(&rig, LOG_TOPIC, DIR, 1);
    expect(".ba");
    mem_free(swap);
    mem_free(ledger);
    mem_free(old);
}

Test(clean, an_abort_takes_all_of_its_transaction_and_nothing_else)
{
    const uint16_t data = BATCH_ATTR_TRANSACTIONAL, marker = data | BATCH_ATTR_CONTROL;

    put_as(7, data, "a");
    put_as(7, marker, "+");
    put_as(7, data, "b");
    put_as(8, data, "c");
    put_as(7, data, "d");
    put_as(7, marker, "-");
    put_as(8, marker, "+");
    seal();
    cr_assert(clean());
    expect("a+.c.-+");
}

Test(clean, a_tombstone_that_came_with_its_horizon_outlives_the_pass_that_applies_it)
{
    put("a");
    put_as(-1, BATCH_ATTR_DELETE_HORIZON, "A");
    put("b");
    seal();
    cr_assert(clean());
    expect(".Ab");
    cr_assert(clean());
    expect("..b");
}

Test(clean, records_keep_their_times_beside_a_horizon)
{
    int64_t offset, time;

    put("aB");
    seal();
    rules.now_ms = 5000;
    cr_assert(clean());
    cr_assert_eq(log_find_timestamp(l, 0, &offset, &time), 0);
    cr_assert(offset == 0 && time == 1000);
}

Test(clean, a_filler_ends_with_its_epoch)
{
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;

    for (int32_t epoch = 1; epoch <= 3; epoch++) {
        log_set_epoch(l, epoch);
        put("a");
    }
    seal();
    cr_assert(clean());
    expect("..a");
    log_cursor_init(&c, l, 0, 4096);
    for (int32_t epoch = 1; epoch <= 3; epoch++)
        cr_assert(log_cursor_next(&c, &h, &batch) == 1 && h.leader_epoch == epoch);
    log_cursor_fini(&c);
}
