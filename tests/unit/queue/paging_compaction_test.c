/* Memory and disk follow what is live: paging of non-durable queues, compaction of durable ones. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "base/thread.h"
#include "fixture.h"

enum { BUDGET = 2 << 20, SEGMENT = 64 << 10, MESSAGES = 2000, EVERY = 50 };

static struct fixture f;
static struct taster taster;

static void set_up(void)
{
    fixture_init(&f);
    f.segment_bytes = SEGMENT;
    f.checkpoint_bytes = SEGMENT / 4;
    fixture_open(&f);
    taster_init(&taster, &f);
}

static void tear_down(void)
{
    fixture_fini(&f);
}

TestSuite(space, .init = set_up, .fini = tear_down, .timeout = 120);

static void publish_patiently(struct queue *q, uint64_t number, size_t size)
{
    int err;

    while ((err = publish(&f, q, number, size)) == ERR_NOMEM)
        thread_sleep_ms(1);
    cr_assert_eq(err, 0);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
}

static uint64_t get(struct queue *q, bool no_ack)
{
    size_t before = taster.count;

    cr_assert_eq(taster_get(&taster, q, no_ack), 0);
    cr_assert_eq(taster.count, before + 1);
    return taster.got[before].number;
}

static void check_paging(uint64_t queues)
{
    engine_budget_set(ENGINE_QUEUES, ENGINE_MEMORY, BUDGET);
    for (uint64_t i = 0; i < MESSAGES; i++) {
        publish_patiently(fixture_queue(&f, 1 + i % queues, false), i, 4000);
        cr_assert_lt(engine_usage(ENGINE_QUEUES, ENGINE_MEMORY), BUDGET + BUDGET / 8);
    }
    cr_assert_gt(engine_usage(ENGINE_QUEUES, ENGINE_DISK), 2ull * BUDGET);
    for (uint64_t i = 0; i < MESSAGES; i++)
        cr_assert_eq(get(fixture_queue(&f, 1 + i % queues, false), true), i);
    fixture_close(&f);
    cr_assert_eq(engine_usage(ENGINE_QUEUES, ENGINE_MEMORY), 0);
    cr_assert_eq(engine_usage(ENGINE_QUEUES, ENGINE_DISK), 0);
    fixture_open(&f);
}

Test(space, a_long_backlog_stays_within_the_memory_budget)
{
    check_paging(1);
}

Test(space, so_do_many_short_ones)
{
    check_paging(MESSAGES / 2);
}

Test(space, only_the_disk_budget_of_queues_stops_a_queue)
{
    struct queue *q = fixture_queue(&f, 1, true);

    engine_budget_set(ENGINE_TOPICS, ENGINE_DISK, 0);
    cr_assert_eq(publish(&f, q, 0, 100), 0);
    engine_budget_set(ENGINE_QUEUES, ENGINE_DISK, 0);
    cr_assert_eq(publish(&f, q, 1, 100), ERR_NOSPACE);
}

/* Holds every EVERY-th message of long batches, and leaves the cursor amid the last of them. */
static struct queue *scatter(void)
{
    struct queue *q = fixture_queue(&f, 1, true);

    for (uint64_t i = 0; i < MESSAGES; i++) {
        cr_assert_eq(publish(&f, q, i, 500), 0);
        if (i % 100 == 99)
            cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    }
    for (uint64_t i = 0; i < MESSAGES - 2; i++)
        cr_assert_eq(get(q, i % EVERY != 0), i);
    return q;
}

static void pass_time(struct queue *q)
{
    queue_checkpoint_renew(q);
    thread_sleep_ms(5); /* for the janitor's checksums */
    f.now_ms += 5000;
    queue_table_tick(f.table, f.now_ms);
}

Test(space, held_messages_keep_their_places_and_little_else)
{
    struct queue *q = scatter();

    while (log_bytes(queue_log(q)) > SEGMENT)
        pass_time(q);
    cr_assert_eq(get(q, true), MESSAGES - 2);
    queue_settle(q, NULL, QUEUE_ACK, &taster.got[0].handle, 1);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    fixture_crash(&f);
    q = fixture_queue(&f, 1, true);
    for (uint64_t i = EVERY; i < MESSAGES; i += EVERY)
        cr_assert_eq(get(q, true), i);
    cr_assert_eq(get(q, true), MESSAGES - 1);
    cr_assert_eq(queue_ready(q), 0);
}
