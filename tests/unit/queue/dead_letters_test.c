/* Dead letters: each reaches each target once, whatever is killed, repeated or taken over on the way. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "fixture.h"
#include "queue/feature_state_checkpoint.h"

enum { SOURCE = 1, FIRST = 2, SECOND = 3, NUMBERS = 3000 };

static struct fixture f;
static struct taster a;
static struct queue_spec spec;
static enum queue_death reasons[NUMBERS];
static uint64_t targets[2] = {FIRST, SECOND};
static size_t target_count;

static void setup(void)
{
    fixture_init(&f);
    f.segment_bytes = 4096;
    f.checkpoint_bytes = 4096;
    fixture_open(&f);
    taster_init(&a, &f);
    queue_spec_init(&spec, SOURCE);
    spec.durable = spec.dead_letters = true;
    target_count = 1;
}

static void teardown(void)
{
    fixture_fini(&f);
}

TestSuite(letters, .init = setup, .fini = teardown);

static struct queue *source_in(struct fixture *at)
{
    struct queue *q;

    cr_assert_eq(queue_open(at->table, &spec, f.now_ms, &q), 0);
    return q;
}

static struct queue *source(void)
{
    return source_in(&f);
}

static bool to_targets(struct queue_routing *r, const struct queue_message_view *m, enum queue_death reason)
{
    struct queue_message letter = queue_message_of(m);
    uint64_t number;

    memcpy(&number, m->body.data, sizeof(number));
    reasons[number % NUMBERS] = reason;
    letter.expiration_ms = -1;
    queue_routing_add(r, targets, target_count, 0, &letter);
    return true;
}

static void route(struct queue *q)
{
    do {
        struct queue_routing r = {.route = to_targets, .read_cold = true};

        cr_assert_eq(queue_route_dead(q, &r, f.now_ms), 0);
    } while (queue_dead_count(q) != 0);
}

static bool all_gone(const void *arg, uint64_t id)
{
    (void)arg;
    return id >= 100;
}

static int take(uint64_t target, uint64_t from, struct slice letters, int64_t *ret_end)
{
    struct queue_receipt r = {.source = from, .letters = letters, .gone = all_gone};
    int err = queue_message_batch_take(fixture_queue(&f, target, true), &r, f.now_ms);

    *ret_end = r.end;
    return err;
}

static int read_message_batch(struct queue *q, uint64_t target, size_t max_bytes, struct buf *out)
{
    while (queue_backlog_adopt(q) != 0)
        ;
    for (uint32_t i = 0; i < q->extra->backlog_count; i++) {
        if (q->extra->backlogs[i].target == target)
            return queue_message_batch_read(
                q, target,
                &(struct queue_message_batch){.max_bytes = max_bytes, .read_cold = true, .out = out});
    }
    return ERR_NOT_FOUND;
}

/* One message batch; the source hears of it when it is `answered`. */
static int carry(struct queue *q, uint64_t target, size_t max_bytes, bool answered)
{
    struct buf letters = {0};
    int64_t end = 0;
    int err = read_message_batch(q, target, max_bytes, &letters);

    if (err == 0)
        err = take(target, SOURCE, buf_slice(&letters), &end);
    if (err == 0 && answered)
        queue_message_batch_done(q, target, end);
    queue_table_flush(q->table, NULL);
    buf_fini(&letters);
    return err;
}

static void carry_all(struct queue *q, uint64_t target)
{
    int err;

    route(q);
    while ((err = carry(q, target, 1 << 16, true)) == 0)
        ;
    cr_assert_eq(err, ERR_NOT_FOUND);
}

/* Takes the next message and settles it; its number, or -1. */
static int64_t settle_next(struct queue *q, enum queue_settle how)
{
    a.count = 0;
    cr_assert_eq(taster_get(&a, q, false), 0);
    if (a.count != 0)
        queue_settle(q, NULL, how, &a.got[0].handle, 1);
    queue_table_flush(f.table, NULL);
    return a.count == 0 ? -1 : (int64_t)a.got[0].number;
}

static void has_exactly(uint64_t target, uint64_t n)
{
    for (uint64_t i = 0; i < n; i++)
        cr_assert_eq(settle_next(fixture_queue(&f, target, true), QUEUE_ACK), (int64_t)i);
    cr_assert_eq(queue_ready(fixture_queue(&f, target, true)), 0);
}

static void reject_n(struct queue *q, uint64_t first, uint64_t n)
{
    publish_n(&f, q, first, n);
    while (settle_next(q, QUEUE_DISCARD) >= 0)
        ;
}

static void tick(int64_t ms)
{
    f.now_ms += ms;
    queue_table_tick(f.table, f.now_ms);
}

Test(letters, each_death_has_its_reason)
{
    struct queue *q;

    spec.max_length = 1;
    spec.counts_returns = true;
    spec.delivery_limit = 0;
    q = source();
    reject_n(q, 0, 1);
    publish_n(&f, q, 1, 2);
    settle_next(q, QUEUE_RETURN);
    publish_with(&f, q, 3, 0, 10);
    tick(10);
    spec.overflow = QUEUE_REJECT_PUBLISH;
    spec.dead_letters_refused = true;
    queue_respec(q, &spec, f.now_ms);
    publish_n(&f, q, 9, 1);
    cr_assert_eq(publish(&f, q, 4, 16), ERR_LIMIT);
    cr_assert_eq(queue_purge(q), 1);
    queue_table_flush(f.table, NULL);
    fixture_crash(&f);
    cr_assert_eq(queue_ready(source()), 0);
    carry_all(source(), FIRST);
    has_exactly(FIRST, 5);
    cr_assert_arr_eq(reasons,
                     ((enum queue_death[]){QUEUE_REJECTED, QUEUE_MAXLEN, QUEUE_DELIVERY_LIMIT, QUEUE_EXPIRED,
                                           QUEUE_MAXLEN}),
                     5 * sizeof(reasons[0]));
}

static bool check_failures(struct queue_routing *r, const struct queue_message_view *m,
                           enum queue_death reason)
{
    (void)r, (void)reason;
    cr_assert_eq(m->failures, 2);
    return true;
}

Test(letters, failures_are_kept_until_routing)
{
    struct queue_routing r = {.route = check_failures, .read_cold = true};

    spec.counts_returns = spec.carries_failures = true;
    for (uint64_t i = 0; i < 40; i++) { /* the table of counts is rebuilt several times */
        publish_n(&f, source(), i, 1);
        settle_next(source(), QUEUE_REQUEUE);
        settle_next(source(), QUEUE_REJECT);
        settle_next(source(), QUEUE_DISCARD);
    }
    fixture_crash(&f);
    for (int i = 0; i < 2; i++) {
        publish_n(&f, source(), 99, 1);
        fixture_close(&f);
        fixture_open(&f);
    }
    cr_assert_eq(queue_route_dead(source(), &r, f.now_ms), 0);
    cr_assert_eq(r.count, 40);
    queue_returns_sweep(source());
    cr_assert_eq(source()->extra->returns.count, 0);
}

Test(letters, a_requeue_goes_to_the_back_of_its_priority)
{
    spec.counts_returns = spec.orders_by_requeue = true;
    spec.max_priority = 3;
    for (uint64_t i = 0; i < 4; i++)
        publish_with(&f, source(), i, i < 3 ? 2 : 1, -1);
    for (int64_t i = 0; i < 6; i++)
        cr_assert_eq(settle_next(source(), QUEUE_RETURN), i % 3);
    for (int64_t i = 0; i < 4; i++)
        cr_assert_eq(settle_next(source(), QUEUE_ACK), i);
}

Test(letters, a_queue_without_any_has_no_state_for_them)
{
    struct queue *q = fixture_queue(&f, FIRST, true);

    reject_n(q, 0, 10);
    publish_n(&f, q, 0, 1);
    settle_next(q, QUEUE_RETURN);
    settle_next(q, QUEUE_ACK);
    cr_assert_null(q->extra);
}

Test(letters, once_each_through_crashes_and_lost_answers)
{
    static uint8_t dead[NUMBERS], seen[NUMBERS];
    unsigned seed = 7;
    uint64_t next = 0;

    target_count = 2;
    while (next < NUMBERS - 20) {
        unsigned what = (unsigned)rand_r(&seed) % 100, n = 1 + (unsigned)rand_r(&seed) % 20;
        struct queue *q = source();

        for (unsigned i = 0; what < 25 && i < n; i++, next++) {
            dead[next] = true;
            publish_with(&f, q, next, 0, i % 3 == 0 ? 50 * (int64_t)n : -1);
        }
        queue_table_flush(f.table, NULL);
        for (unsigned i = 0; what >= 25 && what < 45 && i < n; i++) {
            int64_t number = settle_next(q, i % 4 == 3 ? QUEUE_ACK : QUEUE_DISCARD);

            if (number >= 0 && i % 4 == 3)
                dead[number] = false;
        }
        if (what >= 45 && what < 55)
            route(q);
        if (what >= 55 && what < 80) /* the second lags */
            carry(q, what < 75 ? FIRST : SECOND, 100 * n, n % 3 != 0);
        if (what >= 80 && what < 97)
            tick(10 * n);
        if (what == 97 || what == 98)
            fixture_crash(&f);
        if (what == 99) {
            fixture_close(&f);
            fixture_open(&f);
        }
    }
    reject_n(source(), 0, 0);
    for (size_t t = 0; t < target_count; t++) {
        carry_all(source(), targets[t]);
        memset(seen, 0, sizeof(seen));
        for (int64_t n; (n = settle_next(fixture_queue(&f, targets[t], true), QUEUE_ACK)) >= 0;)
            seen[n]++;
        cr_assert_arr_eq(seen, dead, sizeof(dead));
    }
    cr_assert(!queue_has_dead_letters(source()));
    tick(2000);
    cr_assert_lt(log_bytes(queue_log(source())), 4 * f.segment_bytes, "what has arrived is let go");
}

Test(letters, checkpoints_keep_what_is_on_its_way)
{
    struct queue *q = source();

    for (uint64_t i = 0; i < 300; i += 10)
        reject_n(q, i, 10);
    tick(2000);
    cr_assert_gt(q->checkpoint_end, 0);
    cr_assert_eq(queue_route_dead(q, &(struct queue_routing){.route = to_targets}, f.now_ms), 0);
    cr_assert_gt(queue_dead_count(q), 0);
    fixture_crash(&f);
    route(source());
    cr_assert_eq(carry(source(), FIRST, 4000, false), 0);
    publish_n(&f, source(), 0, 200);
    queue_purge(source());
    tick(2000);
    fixture_close(&f);
    fixture_open(&f);
    carry_all(source(), FIRST);
    has_exactly(FIRST, 300);
}

#define SOURCE_DIR "p-0007/queue/0000000000000001"

static struct log *follower_init(struct fixture *next)
{
    struct log_options lo = {.kind = LOG_QUEUE, .dir = SOURCE_DIR, .log_id = SOURCE, .segment_bytes = 4096};
    struct log *copy;

    fixture_init(next);
    fixture_open(next);
    cr_assert_eq(log_open(next->store, &lo, &copy), 0);
    cr_assert_eq(log_recover(copy), 0);
    return copy;
}

/* The next batches of the source's log, below `to`. */
static void fetch(struct log *copy, int64_t to)
{
    struct buf bytes = {0};
    struct log_span span;
    int64_t end;

    cr_assert_eq(log_read(source()->log, log_end(copy), to, 3000, false, &span), 0);
    cr_assert_eq(log_span_copy(&span, &bytes), 0);
    cr_assert_eq(log_append_replica(copy, bytes.data, bytes.len, &end), 0);
    log_span_release(&span);
    buf_fini(&bytes);
}

Test(letters, a_follower_goes_on_where_its_leader_was)
{
    struct queue *q = source();
    struct queue_followed got;
    struct fixture next;
    struct log *copy = follower_init(&next);

    reject_n(q, 0, 200);
    route(q);
    cr_assert_eq(carry(q, FIRST, 2000, true), 0);
    cr_assert_eq(carry(q, FIRST, 2000, false), 0);
    reject_n(q, 200, 100);
    while (log_end(copy) < log_end(q->log)) {
        fetch(copy, log_end(q->log));
        cr_assert_eq(log_store_sync(next.store), 0);
        cr_assert_eq(queue_follow(next.table, SOURCE, copy, true, &got), 0);
    }
    cr_assert_lt(log_bytes(copy), log_bytes(q->log), "it drops the segments of those that were routed");
    cr_assert_eq(queue_dead_count(source_in(&next)), 100);
    carry_all(source_in(&next), FIRST);
    has_exactly(FIRST, 300);
    log_close(copy);
    fixture_fini(&next);
}

/* A follower has its leader's checkpoint before the log below it, and shortens that after a power cut. The
 * deaths that it knows come again in the log, behind those of many messages that it does not know. */
Test(letters, a_checkpoint_that_was_shortened_doubles_none)
{
    enum { EARLY = 4 * QUEUE_WAITING_MAX, LATE = 10 };
    struct queue *q = source();
    struct buf checkpoint = {0};
    struct fixture next;
    struct log *copy = follower_init(&next);
    char path[160];

    publish_n(&f, q, LATE, EARLY);
    while (log_end(copy) < log_end(q->log))
        fetch(copy, log_end(q->log));
    publish_n(&f, q, 0, LATE);
    while (queue_ready(q) != 0)
        cr_assert_eq(taster_get(&a, q, false), 0);
    for (size_t i = EARLY; i < EARLY + LATE; i++)
        queue_settle(q, NULL, QUEUE_DISCARD, &a.got[i].handle, 1);
    route(q);
    for (size_t i = 0; i < EARLY; i++) {
        queue_settle(q, NULL, QUEUE_DISCARD, &a.got[i].handle, 1);
        queue_table_flush(f.table, NULL); /* a run for each */
    }
    queue_checkpoint_encode(q, &checkpoint);
    (void)snprintf(path, sizeof(path), "%s/" SOURCE_DIR "/checkpoint", next.dir);
    cr_assert_eq(file_replace(path, checkpoint.data, checkpoint.len), 0);
    cr_assert_eq(queue_checkpoint_fit(next.table, SOURCE, copy), 0);
    while (log_end(copy) < log_end(q->log))
        fetch(copy, log_end(q->log));
    cr_assert_eq(queue_dead_count(source_in(&next)), EARLY);
    carry_all(source_in(&next), FIRST);
    has_exactly(FIRST, EARLY + LATE);
    buf_fini(&checkpoint);
    log_close(copy);
    fixture_fini(&next);
}

Test(letters, those_of_a_queue_in_memory_go_along_with_a_handover)
{
    struct buf pieces = {0};
    struct fixture next;

    spec.durable = false;
    reject_n(source(), 0, 50);
    route(source());
    cr_assert_eq(carry(source(), FIRST, 500, false), 0);
    reject_n(source(), 50, 50);
    fixture_init(&next);
    fixture_open(&next);
    cr_assert(!queue_carry(f.table, true, true, 1 << 20, &pieces));
    cr_assert_eq(queue_carried(next.table, buf_slice(&pieces)), 0);
    carry_all(source_in(&next), FIRST);
    has_exactly(FIRST, 100);
    buf_fini(&pieces);
    fixture_fini(&next);
}

Test(letters, a_target_that_is_down_costs_little_and_holds_up_nobody)
{
    struct queue_info info;
    struct queue *q;

    spec.durable = false;
    spec.max_length = 0;
    target_count = 2;
    q = source();
    for (uint64_t i = 0; i < 100; i++) {
        publish_n(&f, q, i * 500, 500);
        route(q);
        queue_message_batch_done(q, FIRST, INT64_MAX);
        queue_table_flush(f.table, NULL);
    }
    queue_info(q, &info);
    cr_assert_lt(info.memory_bytes, 50000, "less than a byte a letter");
    carry_all(q, SECOND);
    cr_assert_eq(queue_ready(fixture_queue(&f, SECOND, true)), 50000);
    cr_assert_eq(log_start(q->log), log_end(q->log));
}

Test(letters, a_full_target_takes_the_first_and_the_rest_later)
{
    struct queue_spec small;
    struct queue *target;

    queue_spec_init(&small, FIRST);
    small.durable = true;
    small.max_length = 3;
    small.overflow = QUEUE_REJECT_PUBLISH;
    cr_assert_eq(queue_open(f.table, &small, f.now_ms, &target), 0);
    reject_n(source(), 0, 10);
    route(source());
    for (int64_t i = 0; i < 7; i++) {
        cr_assert_eq(carry(source(), FIRST, 1 << 16, true), 0);
        cr_assert_eq(carry(source(), FIRST, 1 << 16, true), ERR_LIMIT);
        cr_assert_eq(settle_next(target, QUEUE_ACK), i);
    }
    target->unclaimed = true; /* as after a failover, when publishes pass the limit */
    cr_assert_eq(carry(source(), FIRST, 1 << 16, true), ERR_AGAIN);
}

Test(letters, a_source_that_lost_its_tail_is_heard_again)
{
    spec.durable = false;
    reject_n(source(), 0, 3);
    carry_all(source(), FIRST);
    fixture_crash(&f);
    f.now_ms++;
    reject_n(source(), 3, 3);
    carry_all(source(), FIRST);
    has_exactly(FIRST, 6);
}

Test(letters, a_rejection_holds_while_the_disk_is_full)
{
    fixture_close(&f);
    f.failpoint = "append:3:enospc";
    fixture_open(&f);
    publish_n(&f, source(), 0, 1);
    cr_assert_eq(taster_get(&a, source(), false), 0);
    queue_table_flush(f.table, NULL);
    queue_settle(source(), NULL, QUEUE_DISCARD, &a.got[0].handle, 1);
    spec.max_length = 0;
    queue_respec(source(), &spec, f.now_ms);
    publish(&f, source(), 1, 16); /* it dies at once, and is taken back with its batch */
    cr_assert_eq(queue_table_flush(f.table, NULL), ERR_NOSPACE);
    cr_assert_eq(queue_dead_count(source()), 1);
    f.failpoint = NULL;
    tick(2000);
    fixture_crash(&f);
    carry_all(source(), FIRST);
    has_exactly(FIRST, 1);
}

static bool but_each_third(struct queue_routing *r, const struct queue_message_view *m,
                           enum queue_death reason)
{
    uint64_t number;

    memcpy(&number, m->body.data, sizeof(number));
    return number % 3 != 1 && to_targets(r, m, reason);
}

static void route_what_can(struct queue *q)
{
    struct queue_routing r;

    do {
        r = (struct queue_routing){.route = but_each_third, .read_cold = true, .version = 1};
        cr_assert_eq(queue_route_dead(q, &r, f.now_ms), 0);
    } while (!r.deferred);
}

Test(letters, those_without_a_route_are_passed_and_keep_their_order)
{
    enum { ALL = 600, TRIED = 3 * QUEUE_WAITING_MAX - 1 };
    struct queue *target;

    spec.max_length = 0;
    publish_n(&f, source(), 0, ALL);
    for (int life = 0; life < 2; life++) {
        route_what_can(source());
        cr_assert_eq(queue_dead_count(source()), ALL - TRIED + QUEUE_WAITING_MAX);
        fixture_crash(&f);
        cr_assert_eq(queue_dead_count(source()), ALL - TRIED + QUEUE_WAITING_MAX);
    }
    route_what_can(source());
    carry_all(source(), FIRST);
    target = fixture_queue(&f, FIRST, true);
    for (int64_t i = 0; i < TRIED; i++) {
        if (i % 3 != 1)
            cr_assert_eq(settle_next(target, QUEUE_ACK), i);
    }
    for (int64_t i = 0; i < ALL; i++) {
        if (i % 3 == 1 || i >= TRIED)
            cr_assert_eq(settle_next(target, QUEUE_ACK), i);
    }
    cr_assert_eq(queue_ready(target), 0);
}

Test(letters, an_unused_queue_ends_when_its_letters_have_left)
{
    spec.expires_ms = spec.message_ttl_ms = 100;
    publish_n(&f, source(), 0, 1);
    tick(100);
    cr_assert_eq(f.ended_count, 0);
    carry_all(source(), FIRST);
    tick(1);
    cr_assert_eq(f.ended_count, 1);
}

Test(letters, deleted_sources_are_forgotten_and_nonsense_is_refused)
{
    struct buf letters = {0};
    int64_t end;

    reject_n(source(), 0, 1);
    route(source());
    cr_assert_eq(read_message_batch(source(), FIRST, 1, &letters), 0);
    for (size_t n = 0; n < letters.len; n++)
        cr_assert_eq(take(FIRST, SOURCE, slice_of(letters.data, n), &end), ERR_MALFORMED);
    for (uint64_t from = 99; from < 300; from++)
        cr_assert_eq(take(FIRST, from, buf_slice(&letters), &end), 0);
    queue_table_flush(f.table, NULL);
    fixture_crash(&f);
    cr_assert_eq(take(FIRST, 99, buf_slice(&letters), &end), 0);
    cr_assert_eq(queue_ready(fixture_queue(&f, FIRST, true)), 201);
    cr_assert_leq(fixture_queue(&f, FIRST, true)->extra->source_count, 32);
    buf_fini(&letters);
}

Test(letters, a_parcel_waits_for_its_last_intent_and_stays_while_its_target_is_down)
{
    struct buf letters = {0};
    struct queue_message_batch p = {.max_bytes = 1 << 16, .read_cold = true, .out = &letters};
    struct queue_dead_letter l;

    reject_n(source(), 0, 3);
    route(source());
    cr_assert_eq(queue_backlog_adopt(source()), FIRST);
    cr_assert_eq(queue_message_batch_read(source(), FIRST, &p), 0);
    for (struct reader in = reader_of(buf_slice(&letters)); queue_dead_letter_next(&in, &l);)
        cr_assert_lt(l.offset, p.end);
    queue_message_batch_failed(source(), FIRST);
    cr_assert(queue_has_dead_letters(source()) && !queue_relay_can_progress(source()));
    buf_fini(&letters);
}

Test(letters, those_that_the_disk_of_their_target_refused_are_no_repeats)
{
    reject_n(source(), 0, 3);
    route(source());
    fixture_close(&f);
    f.failpoint = "append:1:enospc";
    fixture_open(&f);
    cr_assert_eq(carry(source(), FIRST, 1 << 16, true), ERR_NOSPACE);
    while (!log_store_may_grow(f.store))
        usleep(1000);
    carry_all(source(), FIRST);
    has_exactly(FIRST, 3);
}

static void open_with_free_bytes(uint64_t of_a_reserve_of_100)
{
    fixture_close(&f);
    f.disk_reserve_bytes = 100;
    f.disk_free = of_a_reserve_of_100;
    fixture_open(&f);
}

Test(letters, trickle_to_consumers_while_half_of_the_reserve_is_left)
{
    struct queue_routing r = {.route = to_targets, .read_cold = true};

    reject_n(source(), 0, 2);
    route(source());
    reject_n(source(), 2, 1);
    open_with_free_bytes(49);
    cr_assert_eq(carry(source(), FIRST, 1, true), ERR_NOSPACE);
    open_with_free_bytes(50);
    for (int64_t i = 0; i < 2; i++) {
        cr_assert_eq(queue_route_dead(source(), &r, f.now_ms), ERR_NOSPACE, "its lane is not empty");
        cr_assert_eq(carry(source(), FIRST, 1, true), 0);
        cr_assert_eq(carry(source(), FIRST, 1, true), i == 0 ? ERR_NOSPACE : ERR_NOT_FOUND);
        cr_assert_eq(settle_next(fixture_queue(&f, FIRST, true), QUEUE_ACK), i);
    }
    carry_all(source(), FIRST);
    cr_assert_eq(settle_next(fixture_queue(&f, FIRST, true), QUEUE_ACK), 2);
}

Test(letters, a_deleted_source_is_remembered_while_it_sends)
{
    enum { SOURCES = 40 };
    struct buf letters = {0};
    int64_t end;

    reject_n(source(), 0, 1);
    route(source());
    cr_assert_eq(read_message_batch(source(), FIRST, 1, &letters), 0);
    for (uint64_t i = 0; i < 2 * SOURCES; i++)
        cr_assert_eq(take(FIRST, 100 + i / 2, buf_slice(&letters), &end), 0);
    cr_assert_eq(queue_ready(fixture_queue(&f, FIRST, true)), SOURCES);
    buf_fini(&letters);
}
