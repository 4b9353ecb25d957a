/* Expiry anywhere in a queue; counts of returns, and delayed retries. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "fixture.h"
#include "queue/feature_state_checkpoint.h"

static struct fixture f;
static struct queue_spec spec;
static struct queue_delivery last; /* its slices mean nothing */
static uint64_t last_number;

static void setup(void)
{
    fixture_init(&f);
    fixture_open(&f);
    queue_spec_init(&spec, 1);
    spec.durable = true;
}

static void teardown(void)
{
    fixture_fini(&f);
}

TestSuite(times, .init = setup, .fini = teardown);

static struct queue *queue(void)
{
    struct queue *q;

    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    return q;
}

static bool note(void *arg, const struct queue_delivery *d)
{
    (void)arg;
    last = *d;
    memcpy(&last_number, d->body.data, sizeof(last_number));
    return true;
}

static bool get(void)
{
    struct queue_take take = {.max = 1, .deliver = note, .read_cold = true};

    cr_assert_eq(queue_get(queue(), false, &take, f.now_ms), 0);
    queue_table_flush(f.table, NULL);
    return take.count != 0;
}

static void settle(enum queue_settle how, struct queue_handle h)
{
    queue_settle(queue(), NULL, how, &h, 1);
    queue_table_flush(f.table, NULL);
}

/* Ticks only when the table asks for it. */
static void pass(int64_t ms)
{
    (void)queue();
    queue_table_flush(f.table, NULL);
    f.now_ms += ms;
    for (unsigned i = 0; i < 1000 && queue_table_next_tick(f.table) <= f.now_ms + (i != 0); i++)
        queue_table_tick(f.table, f.now_ms);
}

static void restart(bool crash)
{
    if (crash) {
        fixture_crash(&f);
    } else {
        fixture_close(&f);
        fixture_open(&f);
    }
}

static void expires_by_a_model(uint8_t priorities)
{
    enum { N = 2000 };
    static int64_t due[N]; /* 0: acknowledged */
    unsigned seed = 3;

    spec.max_priority = priorities;
    for (uint64_t next = 0; next < N;) {
        unsigned what = (unsigned)rand_r(&seed) % 100;
        struct queue_handle held[8];
        uint64_t want = 0;
        unsigned n = 0;

        for (unsigned i = 0; what < 40 && i < 25; i++, next++) {
            int64_t ttl = i % 5 == 0 ? -1 : 1 + rand_r(&seed) % 3000;

            due[next] = ttl < 0 ? INT64_MAX : f.now_ms + ttl;
            publish_with(&f, queue(), next, (uint8_t)(i % 3), ttl);
        }
        while (what >= 40 && what < 70 && n < ARRAY_LEN(held) && get()) {
            cr_assert_gt(due[last_number], f.now_ms);
            held[n++] = last.handle;
            if (n % 3 == 0)
                due[last_number] = 0;
        }
        for (unsigned i = 0; i < n; i++)
            settle(i % 3 == 2 ? QUEUE_ACK : QUEUE_REQUEUE, held[i]);
        if (what >= 95)
            restart(what % 2 == 0);
        pass(rand_r(&seed) % 60);
        for (uint64_t i = 0; i < next; i++)
            want += due[i] > f.now_ms;
        cr_assert_eq(queue_ready(queue()), want);
    }
    queue_purge(queue());
    cr_assert_eq(queue()->acks.live, 0);
}

Test(times, messages_expire_anywhere)
{
    expires_by_a_model(0);
}

Test(times, messages_expire_anywhere_among_priorities)
{
    expires_by_a_model(2);
}

Test(times, what_a_client_holds_does_not_expire)
{
    publish_with(&f, queue(), 0, 0, 100);
    publish_with(&f, queue(), 1, 0, -1);
    cr_assert(get());
    pass(200);
    cr_assert_eq(queue()->acks.live, 2);
    settle(QUEUE_REQUEUE, last.handle);
    pass(0);
    cr_assert_eq(queue()->acks.live, 1);
}

Test(times, waiting_costs_less_than_a_byte_a_message_and_nothing_once_it_is_consumed)
{
    struct queue_info info;

    spec.durable = false;
    for (unsigned round = 0; round < 3; round++) {
        queue_purge(queue());
        for (uint64_t i = 0; i < 40000; i++)
            publish_with(&f, queue(), i, 0, 3600000 + (int64_t)(i * 7919 % 100000));
    }
    queue_info(queue(), &info);
    cr_assert_lt(info.memory_bytes, 40000);
    cr_assert_lt(queue()->extra->spans.count, 2 * 40000 / 64 + 8);
}

Test(times, counts_outlive_crashes_and_checkpoints)
{
    spec.counts_returns = true;
    spec.delivery_limit = 200;
    publish_n(&f, queue(), 0, 1);
    for (uint32_t i = 0; i <= 200; i++) {
        cr_assert(get());
        cr_assert_eq(last.returns, i);
        settle(i % 2 ? QUEUE_RETURN : QUEUE_REQUEUE, last.handle);
        if (i % 50 == 1)
            restart(i % 100 == 1);
    }
    cr_assert(!get());
    cr_assert_eq(queue()->acks.live, 0);
}

Test(times, a_return_that_is_repeated_to_the_next_leader_counts_once)
{
    spec.counts_returns = true;
    publish_n(&f, queue(), 0, 1);
    cr_assert(get());
    settle(QUEUE_REQUEUE, last.handle);
    restart(true);
    cr_assert(queue_claim(queue(), NULL, &last.handle));
    settle(QUEUE_REQUEUE, last.handle);
    cr_assert(get());
    cr_assert_eq(last.returns, 1);
}

Test(times, what_never_reached_its_client_is_not_counted)
{
    spec.counts_returns = true;
    spec.delivery_limit = 0;
    publish_n(&f, queue(), 0, 1);
    cr_assert(get());
    settle(QUEUE_UNSEEN, last.handle);
    cr_assert(get());
    cr_assert_eq(last.returns, 0);
}

Test(times, retries_wait_longer_each_time_also_through_a_restart)
{
    static const int64_t delays[] = {100, 200, 250, 250};

    spec.counts_returns = true;
    spec.retry = QUEUE_RETRY_FAILED;
    spec.retry_min_ms = 100;
    spec.retry_max_ms = 250;
    publish_n(&f, queue(), 0, 1);
    cr_assert(get());
    settle(QUEUE_RETURN, last.handle);
    for (unsigned i = 0; i < ARRAY_LEN(delays); i++) {
        cr_assert(get());
        cr_assert(last.returns == i + 1 && last.failures == i);
        settle(QUEUE_REQUEUE, last.handle);
        if (i > 0)
            restart(i == 1);
        pass(delays[i] - 1);
        cr_assert(!get());
        pass(1);
    }
    cr_assert_eq(queue_ready(queue()), 1);
    cr_assert_eq(queue_unacked(queue()), 0);
}

static uint8_t usual_priority(struct slice properties)
{
    (void)properties;
    return 4;
}

Test(times, what_a_claim_passes_keeps_its_place_among_priorities)
{
    spec.ranks_on_demand = true;
    spec.max_priority = 31;
    spec.priority_of = usual_priority;
    publish_n(&f, queue(), 0, 4);
    for (int i = 0; i < 3; i++)
        cr_assert(get());
    restart(true);
    cr_assert(queue_claim(queue(), NULL, &last.handle));
    settle(QUEUE_REQUEUE, last.handle);
    cr_assert_eq(publish_with(&f, queue(), 4, 1, -1), 0);
    queue_table_flush(f.table, NULL);
    for (uint64_t i = 0; i < 5; i++)
        cr_assert(get() && last_number == i);
}
