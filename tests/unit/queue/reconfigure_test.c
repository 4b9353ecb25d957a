/* What changes in a queue that is open: its limits, its single active consumer, having priorities. */
#include <criterion/criterion.h>

#include "fixture.h"
#include "queue/internal.h"

static struct fixture f;
static struct taster a, b;

static void open_fixture(void)
{
    fixture_init(&f);
    fixture_open(&f);
    taster_init(&a, &f);
    taster_init(&b, &f);
}

static void close_fixture(void)
{
    (void)queue_consumer_remove(&a.c, f.now_ms);
    (void)queue_consumer_remove(&b.c, f.now_ms);
    fixture_fini(&f);
}

TestSuite(respec, .init = open_fixture, .fini = close_fixture);

static void tick_while_due(void)
{
    for (int i = 0; i < 100; i++)
        queue_table_tick(f.table, ++f.now_ms);
}

static struct queue *with_backlog(uint64_t n, size_t size)
{
    struct queue *q = fixture_queue(&f, 1, true);

    for (uint64_t i = 0; i < n; i++)
        cr_assert_eq(publish(&f, q, i, size), 0);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    return q;
}

Test(respec, a_long_backlog_is_cut_a_part_at_a_time)
{
    struct queue *q = with_backlog(5000, 8);
    struct queue_spec s = q->spec;

    s.max_length = 10;
    queue_respec(q, &s, f.now_ms);
    cr_assert_eq(publish(&f, q, 5000, 8), 0);
    cr_assert_geq(queue_ready(q), 3000);
    tick_while_due();
    cr_assert_eq(queue_ready(q), 10);
}

Test(respec, a_limit_of_bytes_counts_a_backlog_whose_size_was_not_known)
{
    struct queue *q = with_backlog(5000, 100);
    struct queue_spec s = q->spec;

    s.max_length = 3000; /* dropping by number does not look at sizes */
    queue_respec(q, &s, f.now_ms);
    tick_while_due();
    cr_assert(q->bytes_inexact);
    s.max_length_bytes = 250000;
    queue_respec(q, &s, f.now_ms);
    cr_assert_eq(taster_get(&a, q, true), 0);
    tick_while_due();
    cr_assert_eq(queue_ready(q), 2500);
    cr_assert_eq(q->ready_bytes, 250000);
}

Test(respec, a_new_ttl_holds_for_what_is_there_and_an_expiry_runs_from_now)
{
    struct queue *q = with_backlog(10, 8);
    struct queue_spec s = q->spec;

    f.now_ms += 10000;
    s.message_ttl_ms = 5000;
    s.expires_ms = 5000;
    queue_respec(q, &s, f.now_ms);
    tick_while_due();
    cr_assert_eq(queue_ready(q), 0);
    cr_assert_eq(f.ended_count, 0);
    f.now_ms += 5000;
    tick_while_due();
    cr_assert_eq(f.ended_count, 1);
}

Test(respec, the_active_consumer_gives_way_when_it_holds_nothing)
{
    struct queue_spec s;
    struct queue *q;

    queue_spec_init(&s, 1);
    s.single_active = s.yields = true;
    cr_assert_eq(queue_open(f.table, &s, f.now_ms, &q), 0);
    cr_assert_eq(queue_consumer_add(q, &a.c, f.now_ms), 0);
    publish_n(&f, q, 0, 2);
    cr_assert_eq(taster_drain(&a), 2);
    publish_n(&f, q, 2, 2); /* granted to the first, and not taken */
    b.c.priority = 1;
    cr_assert_eq(queue_consumer_add(q, &b.c, f.now_ms), 0);
    taster_settle(&a, QUEUE_ACK, 0, 1);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    cr_assert_eq(taster_drain(&a) + taster_drain(&b), 0);
    taster_settle(&a, QUEUE_ACK, 1, 1);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    cr_assert_eq(taster_drain(&a), 0);
    cr_assert_eq(taster_drain(&b), 2);
}

static struct queue *with_priorities_on_demand(void)
{
    struct queue_spec s;
    struct queue *q;

    queue_spec_init(&s, 1);
    s.durable = s.ranks_on_demand = true;
    s.max_priority = 31;
    cr_assert_eq(queue_open(f.table, &s, f.now_ms, &q), 0);
    return q;
}

static void expect_next(struct queue *q, uint64_t number)
{
    cr_assert_eq(taster_get(&a, q, false), 0);
    cr_assert_eq(a.got[a.count - 1].number, number);
}

Test(respec, the_first_priority_sorts_what_is_ready)
{
    struct queue *q = with_priorities_on_demand();

    publish_n(&f, q, 0, 4);
    expect_next(q, 0);
    expect_next(q, 1);
    queue_settle(q, NULL, QUEUE_REQUEUE, &a.got[1].handle, 1);
    cr_assert_null(q->rings);
    cr_assert_eq(publish_with(&f, q, 4, 9, -1), 0);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    cr_assert_eq(publish_with(&f, q, 5, 200, -1), 0);
    queue_settle(q, NULL, QUEUE_REQUEUE, &a.got[0].handle, 1);
    for (const char *order = "540123"; *order != '\0'; order++)
        expect_next(q, (uint64_t)(*order - '0'));
    cr_assert_eq(queue_ready(q), 0);
}

Test(respec, a_long_backlog_is_sorted_at_its_next_opening_by_log_or_checkpoint)
{
    struct queue *q = with_priorities_on_demand();

    publish_n(&f, q, 0, 17000);
    cr_assert_eq(publish_with(&f, q, 17000, 9, -1), 0);
    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    expect_next(q, 0);
    fixture_crash(&f);
    expect_next(with_priorities_on_demand(), 17000);
    fixture_close(&f);
    fixture_open(&f);
    expect_next(with_priorities_on_demand(), 17000);
}
