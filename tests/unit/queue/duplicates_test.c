/* Keys of filters and of live messages: through checkpoints, crashes and appends that fail. */
#include <criterion/criterion.h>

#include "base/memory_budget.h"
#include "base/rand.h"
#include "fixture.h"
#include "queue/internal.h"

static struct fixture f;

static void set_up(void)
{
    fixture_init(&f);
    f.segment_bytes = f.checkpoint_bytes = 4096;
    fixture_open(&f);
}

static void tear_down(void)
{
    fixture_fini(&f);
}

TestSuite(duplicates, .init = set_up, .fini = tear_down);

static bool key_of(struct slice properties, struct queue_key *ret)
{
    *ret = (struct queue_key){0};
    memcpy(ret->bytes, properties.data, MIN_OF(properties.len, sizeof(*ret)));
    return true;
}

static struct queue *open_queue(bool deduplicating)
{
    struct queue_spec s;
    struct queue *q;

    queue_spec_init(&s, 7);
    s.durable = true;
    s.key_of = deduplicating ? key_of : NULL;
    cr_assert_eq(queue_open(f.table, &s, f.now_ms, &q), 0);
    return q;
}

/* Through a filter of this size, 0: none. */
static int offer(struct queue *q, uint32_t key, uint32_t size, int64_t ttl_ms)
{
    struct queue_filter filter = {.id = 9, .size = size, .ttl_ms = ttl_ms};
    struct queue_message m = {
        .properties = slice_of(&key, sizeof(key)), .filter = size == 0 ? NULL : &filter, .expiration_ms = -1};

    key_of(m.properties, &filter.key);
    return queue_publish(q, &m, f.now_ms, NULL);
}

static bool kept(struct queue *q, uint32_t key, uint32_t size, int64_t ttl_ms)
{
    uint64_t before = queue_ready(q);

    cr_assert_eq(offer(q, key, size, ttl_ms), 0);
    return queue_ready(q) > before;
}

/* From 100 keys on memory is short. The first that is refused. */
static uint32_t fill(struct queue *q, uint32_t size, int64_t ttl_ms)
{
    uint32_t key = 0;

    while (key < 100)
        cr_assert(kept(q, key++, size, ttl_ms));
    budget_set(1);
    while (key < 1000 && offer(q, key, size, ttl_ms) == 0)
        key++;
    return key;
}

Test(duplicates, without_memory_a_filter_refuses_new_keys_until_old_ones_expire)
{
    struct queue *q = open_queue(false);
    uint32_t refused = fill(q, 1000000, 5000);

    cr_assert_leq(refused, 128, "its ring has grown");
    cr_assert_eq(offer(q, refused, 1000000, 5000), ERR_NOMEM);
    cr_assert_eq(queue_would_take(q, &(struct queue_bodies){.count = 1}), ERR_NOMEM);
    cr_assert_not(kept(q, 5, 1000000, 5000));
    cr_assert(kept(q, refused, 0, -1), "it brings no key");
    f.now_ms += 5000;
    cr_assert(kept(q, refused, 1000000, 5000));
}

Test(duplicates, a_filter_that_has_reached_its_size_needs_no_memory)
{
    cr_assert_eq(fill(open_queue(false), 120, -1), 1000);
}

Test(duplicates, nor_does_it_when_it_comes_from_a_checkpoint)
{
    cr_assert_eq(fill(open_queue(false), 120, -1), 1000);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    fixture_close(&f);
    fixture_open(&f);
    cr_assert_eq(queue_would_take(open_queue(false), &(struct queue_bodies){.count = 1}), 0);
}

Test(duplicates, without_memory_a_queue_refuses_new_keys_until_messages_leave)
{
    struct queue *q = open_queue(true);
    uint32_t refused = fill(q, 0, -1);

    cr_assert_leq(refused, 128, "its ring has grown");
    cr_assert_not(kept(q, 5, 0, -1));
    queue_purge(q);
    cr_assert(kept(q, refused, 0, -1));
}

Test(duplicates, a_filter_knows_its_last_keys_through_checkpoints_and_crashes)
{
    enum { KEYS = 90, SIZE = 40 };
    uint32_t came_as[KEYS] = {0}, count = SIZE;
    struct queue *q = open_queue(false);
    struct rand r;

    rand_seed(&r, 1);
    for (unsigned i = 1; i <= 3000; i++) {
        uint32_t key = (uint32_t)rand_below(&r, KEYS);
        bool known = count - came_as[key] < SIZE;

        cr_assert_eq(kept(q, key, SIZE, -1), !known, "step %u", i);
        if (!known)
            came_as[key] = ++count;
        if (i % 20 == 0) {
            queue_purge(q);
            queue_table_flush(f.table, NULL);
            queue_table_tick(f.table, f.now_ms += 1000);
        }
        if (i % 500 == 0) {
            fixture_crash(&f);
            q = open_queue(false);
        }
    }
    cr_assert_gt(q->checkpoint_end, 0, "it was opened from a checkpoint");
}

Test(duplicates, a_key_ends_with_its_time)
{
    struct queue *q = open_queue(false);

    cr_assert(kept(q, 1, 10, -1) && kept(q, 2, 10, 100));
    f.now_ms += 99;
    cr_assert_not(kept(q, 2, 10, 100));
    f.now_ms += 1;
    cr_assert(kept(q, 2, 10, 100));
    cr_assert_not(kept(q, 2, 10, 100) || kept(q, 1, 10, 100));
}

Test(duplicates, a_message_that_did_not_reach_the_log_leaves_no_key)
{
    for (uint32_t size = 0; size < 2; size++) {
        struct queue *q = open_queue(size == 0);

        cr_assert(kept(q, 1, size, -1));
        q->failed = ERR_NOSPACE; /* what the append would say */
        cr_assert_eq(queue_table_flush(f.table, NULL), ERR_NOSPACE);
        q->failed = 0;
        cr_assert(kept(q, 2, 0, -1), "another message has its offset");
        cr_assert(kept(q, 1, size, -1));
        queue_purge(q);
        fixture_close(&f);
        fixture_open(&f);
    }
}

Test(duplicates, a_duplicate_counts_as_taken_in_a_forwarded_batch)
{
    struct queue *q = open_queue(true);
    int32_t expected;

    cr_assert_eq(queue_forward_begin(q, 100, 0, 0, &expected), 0);
    cr_assert(kept(q, 1, 0, -1) && !kept(q, 1, 0, -1) && kept(q, 2, 0, -1));
    cr_assert_eq(queue_forward_end(q, 100, 0, 0), 0);
    cr_assert_eq(queue_forward_taken(q, 100, 0), 3);
    fixture_crash(&f);
    q = open_queue(true);
    cr_assert_eq(queue_forward_taken(q, 100, 0), 3);
    cr_assert_not(kept(q, 2, 0, -1));
}

Test(duplicates, a_key_keeps_its_time_in_the_log_and_in_a_checkpoint)
{
    for (uint32_t crash = 0; crash < 2; crash++) {
        cr_assert(kept(open_queue(false), crash, 10, 100));
        queue_table_flush(f.table, NULL);
        if (crash) {
            fixture_crash(&f);
        } else {
            fixture_close(&f);
            fixture_open(&f);
        }
        cr_assert_not(kept(open_queue(false), crash, 10, 100));
        f.now_ms += 100;
        cr_assert(kept(open_queue(false), crash, 10, 100));
    }
}

static bool keep_handle(void *handle, const struct queue_delivery *d)
{
    *(struct queue_handle *)handle = d->handle;
    return true;
}

Test(duplicates, a_key_goes_with_its_message_though_an_older_one_stays)
{
    struct queue *q = open_queue(true);
    struct queue_handle last;
    struct queue_take take = {.max = 1, .deliver = keep_handle, .arg = &last};

    cr_assert(kept(q, 1, 0, -1) && kept(q, 2, 0, -1));
    queue_table_flush(f.table, NULL);
    for (int i = 0; i < 2; i++)
        cr_assert(queue_get(q, false, &take, f.now_ms) == 0 && take.count == 1);
    queue_settle(q, NULL, QUEUE_ACK, &last, 1);
    cr_assert(kept(q, 2, 0, -1) && !kept(q, 1, 0, -1));
}

Test(duplicates, a_filter_knows_only_what_came_through_it)
{
    struct queue_filter filter = {.size = 10, .ttl_ms = -1};
    struct queue_message m = {.properties = SLICE_LIT("\0\0"), .filter = &filter, .expiration_ms = -1};
    struct queue *q = open_queue(false);

    for (unsigned i = 0; i < 4; i++) {
        filter.id = 1 + i % 2;
        cr_assert_eq(queue_publish(q, &m, f.now_ms, NULL), 0);
    }
    cr_assert_eq(queue_ready(q), 2);
}

Test(duplicates, a_checkpoint_that_is_shortened_forgets_the_keys_of_what_was_lost)
{
    struct queue *q = open_queue(false);
    int64_t end;

    cr_assert(kept(q, 1, 10, -1));
    queue_table_flush(f.table, NULL);
    end = log_end(q->log);
    cr_assert(kept(q, 2, 10, -1));
    queue_table_flush(f.table, NULL);
    cr_assert_eq(queue_checkpoint_write(q, true), 0);
    cr_assert_eq(log_truncate(q->log, end), 0);
    cr_assert_eq(queue_checkpoint_fit(f.table, 7, q->log), 0);
    fixture_crash(&f);
    q = open_queue(false);
    cr_assert(!kept(q, 1, 10, -1) && kept(q, 2, 10, -1));
}
