/* Long delays among short ones: they keep no segments, and each comes once and at its time. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "fixture.h"
#include "queue/feature_state_checkpoint.h"

enum { MESSAGES = 2000, EVERY = 20, HOUR_MS = 3600000, SEGMENT_BYTES = 16384 };

static struct fixture f;
static unsigned came[MESSAGES];
static int64_t began_ms;

static void set_up(void)
{
    fixture_init(&f);
    f.segment_bytes = SEGMENT_BYTES;
    f.checkpoint_bytes = 4 * SEGMENT_BYTES;
    fixture_open(&f);
    began_ms = f.now_ms;
}

static void tear_down(void)
{
    fixture_fini(&f);
}

TestSuite(gather, .init = set_up, .fini = tear_down);

static int64_t delay_of(struct slice properties)
{
    uint32_t number = be32_get(properties.data);

    return number % EVERY == 0 ? HOUR_MS + number : 100;
}

static struct queue *queue(void)
{
    struct queue_spec s;
    struct queue *q;

    queue_spec_init(&s, 1);
    s.durable = s.dead_letters = true;
    s.delay_of = delay_of;
    cr_assert_eq(queue_open(f.table, &s, f.now_ms, &q), 0);
    return q;
}

static bool note(struct queue_routing *r, const struct queue_message_view *m, enum queue_death reason)
{
    (void)r;
    cr_assert_eq(reason, QUEUE_EXPIRED);
    cr_assert_eq(m->expire_at_ms, began_ms + delay_of(m->properties));
    cr_assert_leq(m->expire_at_ms, f.now_ms);
    cr_assert(slice_eq(m->routing_key, SLICE_LIT("key")) && slice_eq(m->blind_keys, SLICE_LIT("blind")));
    cr_assert_eq(m->body.len, 200);
    came[be32_get(m->body.data)]++;
    return true;
}

/* Ticks only when the table asks for it. */
static void pass(int64_t ms)
{
    f.now_ms += ms;
    for (unsigned i = 0; i < 1000; i++) {
        struct queue *q = queue();

        if (queue_dead_count(q) != 0)
            cr_assert_eq(
                queue_route_dead(q, &(struct queue_routing){.route = note, .read_cold = true}, f.now_ms), 0);
        else if (queue_table_next_tick(f.table) <= f.now_ms + 1)
            queue_table_tick(f.table, f.now_ms);
        else
            break;
        (void)queue_table_flush(f.table, NULL);
    }
}

static void let_the_short_ones_pass(void)
{
    for (uint32_t number = 0; number < MESSAGES; number++) {
        uint8_t bytes[200] = {0};
        struct slice body = slice_of(bytes, sizeof(bytes));
        struct queue_message m = {.routing_key = SLICE_LIT("key"),
                                  .blind_keys = SLICE_LIT("blind"),
                                  .properties = slice_of(bytes, 4),
                                  .body = &body,
                                  .body_count = 1};

        be32_put(bytes, number);
        cr_assert_eq(queue_publish(queue(), &m, f.now_ms, NULL), 0);
        if (number % 10 == 9)
            cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    }
    pass(100);
}

static void each_comes_once(void)
{
    cr_assert_eq(queue_ready(queue()), MESSAGES / EVERY);
    pass(began_ms + HOUR_MS + MESSAGES / 2 - 1 - f.now_ms);
    cr_assert_eq(queue_ready(queue()), MESSAGES / EVERY / 2);
    pass(MESSAGES);
    for (unsigned i = 0; i < MESSAGES; i++)
        cr_assert_eq(came[i], 1, "message %u came %u times", i, came[i]);
}

Test(gather, segments_go_while_long_delays_wait)
{
    let_the_short_ones_pass();
    cr_assert_gt(log_bytes(queue_log(queue())), MESSAGES * 200);
    for (unsigned i = 0; i < 10; i++)
        pass(1000);
    cr_assert_lt(log_bytes(queue_log(queue())), 5 * SEGMENT_BYTES);
    each_comes_once();
}

/* A power cut would leave neither the originals nor the copies. */
Test(gather, no_checkpoint_tells_of_copies_that_are_not_synced)
{
    cr_assert(log_store_never_syncs(f.store));
    f.table->options.commit_at_end = false;
    let_the_short_ones_pass();
    for (unsigned i = 0; i < 10; i++)
        pass(1000);
    cr_assert_leq(queue_checkpoint_covers(f.dir, 7, 1), log_durable(queue_log(queue())));
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(log_store_sync(f.store), 0);
        pass(1000);
    }
    cr_assert_lt(log_bytes(queue_log(queue())), 5 * SEGMENT_BYTES);
    each_comes_once();
}

Test(gather, replay_finds_the_copies_and_not_the_originals)
{
    int64_t end;

    let_the_short_ones_pass();
    end = log_end(queue_log(queue()));
    f.now_ms += 5000;
    queue_table_tick(f.table, f.now_ms);
    cr_assert_gt(log_end(queue_log(queue())), end);
    fixture_crash(&f);
    each_comes_once();
}

Test(gather, an_append_that_fails_leaves_the_originals)
{
    int64_t end;

    let_the_short_ones_pass();
    fixture_close(&f);
    f.failpoint = "append:1:enospc";
    fixture_open(&f);
    end = log_end(queue_log(queue()));
    queue_compact_earn(queue(), 1 << 20);
    f.now_ms += 5000;
    queue_compact(queue(), f.now_ms);
    cr_assert_gt(queue()->extra->compact_at, 0, "it has tried");
    (void)queue_table_flush(f.table, NULL);
    cr_assert_eq(log_end(queue_log(queue())), end);
    f.failpoint = NULL;
    each_comes_once();
}
