/* Batches that other nodes number, and deliveries claimed after a change of leader. */
#include <criterion/criterion.h>
#include <string.h>

#include "base/err.h"
#include "fixture.h"
#include "queue/auto_delete_grace_period.h"

static struct fixture f;

static void set_up(void)
{
    fixture_init(&f);
    fixture_open(&f);
}

static void tear_down(void)
{
    fixture_fini(&f);
}

TestSuite(forward, .init = set_up, .fini = tear_down);

/* n messages as one numbered batch. */
static int forward(struct queue *q, int64_t producer, int16_t epoch, int32_t sequence, uint64_t first, uint64_t n, int32_t *expected)
{
    int err = queue_forward_begin(q, producer, epoch, sequence, expected);

    if (err != 0)
        return err;
    for (uint64_t i = 0; i < n; i++)
        publish(&f, q, first + i, 16);
    return queue_forward_end(q, producer, epoch, sequence);
}

Test(forward, batches_are_taken_once_and_in_order)
{
    struct queue *q = fixture_queue(&f, 7, true);
    int32_t expected;

    cr_assert_eq(forward(q, 100, 0, 1, 0, 3, &expected), ERR_OUT_OF_ORDER);
    cr_assert_eq(expected, 0);
    cr_assert_eq(forward(q, 100, 0, 0, 0, 3, &expected), 0);
    cr_assert_eq(forward(q, 100, 0, 0, 0, 3, &expected), ERR_DUPLICATE);
    cr_assert_eq(forward(q, 100, 0, 2, 3, 3, &expected), ERR_OUT_OF_ORDER);
    cr_assert_eq(expected, 1);
    cr_assert_eq(forward(q, 200, 0, 0, 3, 2, &expected), 0, "another producer has its own numbers");
    cr_assert_eq(forward(q, 100, 0, 1, 5, 1, &expected), 0);
    cr_assert_eq(queue_ready(q), 6u);
    cr_assert_eq(queue_producers(q), 2u);
}

/* The batch is begun by the time that the table saw last. */
Test(forward, a_time_to_live_counts_from_now_after_a_rest)
{
    struct queue *q = fixture_queue(&f, 7, true);
    int32_t expected;

    f.now_ms += 5000;
    cr_assert_eq(queue_forward_begin(q, 100, 0, 0, &expected), 0);
    cr_assert_eq(publish_with(&f, q, 1, 0, 2000), 0);
    cr_assert_eq(queue_forward_end(q, 100, 0, 0), 0);
    queue_table_tick(f.table, f.now_ms + 1999);
    cr_assert_eq(queue_ready(q), 1u);
    queue_table_tick(f.table, f.now_ms + 2000);
    cr_assert_eq(queue_ready(q), 0u);
}

/* Who refuses for a reason of its own must know first whether it has the batch: a refusal frees the number, and what got it next would be taken for the repeat. */
Test(forward, looking_at_a_number_tells_what_beginning_would_and_changes_nothing)
{
    struct queue *q = fixture_queue(&f, 7, true);
    int32_t expected;

    cr_assert_eq(queue_forward_look(q, 100, 0, 0, &expected), 0);
    cr_assert_eq(queue_producers(q), 0u);
    cr_assert_eq(forward(q, 100, 0, 0, 0, 3, &expected), 0);
    cr_assert_eq(queue_forward_look(q, 100, 0, 0, &expected), ERR_DUPLICATE);
    cr_assert_eq(queue_forward_look(q, 100, 0, 2, &expected), ERR_OUT_OF_ORDER);
    cr_assert_eq(expected, 1);
    cr_assert_eq(queue_forward_look(q, 100, 1, 0, &expected), 0);
    cr_assert_eq(queue_forward_look(q, 100, 0, 1, &expected), 0);
    cr_assert_eq(forward(q, 100, 0, 1, 3, 3, &expected), 0, "nothing was begun");
    cr_assert_eq(queue_ready(q), 6u);
}

Test(forward, a_later_incarnation_begins_again_and_fences_the_former)
{
    struct queue *q = fixture_queue(&f, 7, true);
    int32_t expected;

    cr_assert_eq(forward(q, 100, 0, 0, 0, 1, &expected), 0);
    cr_assert_eq(forward(q, 100, 1, 1, 1, 1, &expected), ERR_OUT_OF_ORDER);
    cr_assert_eq(expected, 0);
    cr_assert_eq(forward(q, 100, 1, 0, 1, 1, &expected), 0);
    cr_assert_eq(forward(q, 100, 0, 1, 2, 1, &expected), ERR_FENCED);
    cr_assert_eq(queue_ready(q), 2u);
}

Test(forward, incarnations_go_round)
{
    struct queue *q = fixture_queue(&f, 7, true);
    int32_t expected;

    for (int epoch = 0; epoch <= 2 * (INT16_MAX + 1); epoch += 1024)
        cr_assert_eq(forward(q, 100, (int16_t)(epoch & INT16_MAX), 0, 0, 1, &expected), 0, "%d", epoch);
    cr_assert_eq(forward(q, 100, INT16_MAX, 0, 0, 1, &expected), ERR_FENCED);
}

static void numbers_are_known_after(void (*restart)(struct fixture *f))
{
    struct queue *q = fixture_queue(&f, 7, true);
    int32_t expected;

    publish_n(&f, q, 1000, 5);
    for (int32_t i = 0; i < 20; i++)
        cr_assert_eq(forward(q, 100, 0, i, (uint64_t)i * 3, 3, &expected), 0);
    cr_assert_eq(forward(q, 100, 3, 0, 60, 1, &expected), 0);
    restart(&f);
    q = fixture_queue(&f, 7, true);
    cr_assert_eq(queue_ready(q), 66u);
    cr_assert_eq(forward(q, 100, 3, 0, 60, 1, &expected), ERR_DUPLICATE);
    cr_assert_eq(forward(q, 100, 0, 20, 60, 1, &expected), ERR_FENCED);
    cr_assert_eq(forward(q, 100, 3, 1, 61, 1, &expected), 0);
    cr_assert_eq(queue_ready(q), 67u);
}

static void stop_and_start(struct fixture *fx)
{
    fixture_close(fx);
    fixture_open(fx);
}

Test(forward, numbers_survive_a_kill_by_the_batches_themselves)
{
    numbers_are_known_after(fixture_crash);
}

Test(forward, numbers_survive_a_stop_by_the_checkpoint)
{
    numbers_are_known_after(stop_and_start);
}

Test(forward, a_batch_whose_messages_are_all_refused_uses_up_its_number)
{
    struct queue_spec spec;
    struct queue *q;
    int32_t expected;

    queue_spec_init(&spec, 9);
    spec.durable = true;
    spec.max_length = 2;
    spec.overflow = QUEUE_REJECT_PUBLISH;
    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    cr_assert(queue_refuses_when_full(q));
    cr_assert_eq(forward(q, 100, 0, 0, 0, 5, &expected), 0);
    cr_assert_eq(queue_ready(q), 2u);
    cr_assert_eq(forward(q, 100, 0, 1, 5, 2, &expected), 0);
    cr_assert_eq(queue_ready(q), 2u);
    cr_assert_eq(forward(q, 100, 0, 1, 5, 2, &expected), ERR_DUPLICATE);
    fixture_crash(&f);
    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    cr_assert_eq(forward(q, 100, 0, 1, 5, 2, &expected), ERR_DUPLICATE);
}

/* The next leader has room, and no idea that the batch was refused: the repeat must be new to it. */
Test(forward, a_batch_that_a_full_disk_refused_is_taken_by_the_next_leader)
{
    struct queue *q;
    int32_t expected;

    fixture_close(&f);
    f.disk_reserve_bytes = UINT64_MAX / 4;
    fixture_open(&f);
    q = fixture_queue(&f, 7, true);
    cr_assert_eq(forward(q, 100, 0, 0, 0, 3, &expected), ERR_NOSPACE);
    cr_assert_eq(queue_ready(q), 0u);
    cr_assert_eq(log_end(queue_log(q)), 0);
    f.disk_reserve_bytes = 0;
    fixture_crash(&f);
    q = fixture_queue(&f, 7, true);
    cr_assert_eq(forward(q, 100, 0, 0, 0, 3, &expected), 0);
    cr_assert_eq(queue_ready(q), 3u);
}

Test(forward, the_log_tells_how_many_of_a_batch_were_taken)
{
    struct queue_spec spec;
    struct queue *q;
    int32_t expected;

    queue_spec_init(&spec, 9);
    spec.durable = true;
    spec.max_length = 2;
    spec.overflow = QUEUE_REJECT_PUBLISH;
    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    cr_assert_eq(forward(q, 100, 0, 0, 0, 5, &expected), 0);
    cr_assert_eq(forward(q, 200, 0, 0, 5, 3, &expected), 0);
    for (unsigned turn = 0; turn < 2; turn++) {
        cr_assert_eq(queue_forward_taken(q, 100, 0), 2);
        cr_assert_eq(queue_forward_taken(q, 200, 0), 0);
        cr_assert_eq(queue_forward_taken(q, 200, 1), -1, "it was never sent");
        fixture_crash(&f);
        cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    }
    stop_and_start(&f);
    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    cr_assert_eq(queue_forward_taken(q, 100, 0), -1, "a checkpoint has the numbers alone");
}

Test(forward, a_large_batch_with_a_length_limit_is_one_batch)
{
    struct queue_spec spec;
    struct queue *q;
    int32_t expected;

    queue_spec_init(&spec, 9);
    spec.durable = true;
    spec.max_length_bytes = 100 << 10;
    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    cr_assert_eq(queue_forward_begin(q, 100, 0, 0, &expected), 0);
    for (uint64_t i = 0; i < 300; i++) /* more than a pending batch may hold by itself */
        cr_assert_eq(publish(&f, q, i, 8 << 10), 0);
    cr_assert_eq(log_end(queue_log(q)), 0, "nothing is written before its end");
    cr_assert_eq(queue_forward_end(q, 100, 0, 0), 0);
    cr_assert_leq(queue_ready(q), 13u);
    cr_assert_gt(queue_ready(q), 8u);
}

static bool is_odd(void *arg, int64_t id)
{
    (void)arg;
    return id % 2 != 0;
}

Test(forward, producers_that_ended_are_forgotten)
{
    struct queue *q = fixture_queue(&f, 7, false);
    int32_t expected;

    for (int64_t id = 0; id < 10; id++)
        cr_assert_eq(forward(q, id, 0, 0, (uint64_t)id, 1, &expected), 0);
    queue_producers_forget(q, is_odd, NULL);
    cr_assert_eq(queue_producers(q), 5u);
    cr_assert_eq(forward(q, 4, 0, 0, 0, 1, &expected), ERR_DUPLICATE);
    cr_assert_eq(forward(q, 5, 0, 0, 0, 1, &expected), 0);
}

/* Ten messages, of which a client holds those in `held`; the queue's memory is lost and found again. */
static struct queue *taken_over(struct taster *client, struct queue_handle *held, size_t n)
{
    struct queue *q = fixture_queue(&f, 7, true);

    taster_init(client, &f);
    publish_n(&f, q, 0, 10);
    cr_assert_eq(queue_consumer_add(q, &client->c, f.now_ms), 0);
    queue_table_flush(f.table, NULL);
    cr_assert_eq(taster_drain(client), 10u);
    for (size_t i = 0; i < n; i++)
        held[i] = client->got[i * 2].handle; /* 0, 2, 4 ... */
    queue_consumer_remove(&client->c, f.now_ms);
    fixture_crash(&f);
    return fixture_queue(&f, 7, true);
}

Test(forward, claimed_deliveries_are_held_and_the_rest_comes_again)
{
    static struct taster before, holder, other;
    struct queue_handle held[3];
    struct queue *q = taken_over(&before, held, 3);

    taster_init(&holder, &f);
    taster_init(&other, &f);
    holder.c.prefetch = 3;
    cr_assert_eq(queue_consumer_add(q, &holder.c, f.now_ms), 0);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(queue_claim(q, &holder.c, &held[2 - i])); /* in any order */
    cr_assert_not(queue_claim(q, &holder.c, &held[0]), "it has it already");
    cr_assert_eq(queue_ready(q), 7u);
    cr_assert_eq(queue_unacked(q), 3u);
    cr_assert_eq(queue_consumer_add(q, &other.c, f.now_ms), 0);
    queue_table_flush(f.table, NULL);
    cr_assert_eq(taster_drain(&holder), 0u, "its prefetch is used up");
    cr_assert_eq(taster_drain(&other), 7u);
    for (unsigned i = 0; i < 7; i++) {
        static const uint64_t rest[] = {1, 3, 5, 6, 7, 8, 9};

        cr_assert_eq(other.got[i].number, rest[i]);
        cr_assert(other.got[i].redelivered);
    }
    queue_settle(q, &holder.c, QUEUE_ACK, held, 2);
    queue_settle(q, &holder.c, QUEUE_REQUEUE, held + 2, 1);
    queue_table_flush(f.table, NULL);
    cr_assert_eq(taster_drain(&holder) + taster_drain(&other), 1u);
    cr_assert_eq(queue_unacked(q), 8u);
    queue_consumer_remove(&holder.c, f.now_ms);
    queue_consumer_remove(&other.c, f.now_ms);
}

Test(forward, what_was_settled_or_never_delivered_cannot_be_claimed)
{
    static struct taster before;
    struct queue_handle held[2], wrong;
    struct queue *q = taken_over(&before, held, 2);

    wrong = held[0];
    wrong.offset_flags += 100000ull << 16;
    cr_assert_not(queue_claim(q, NULL, &wrong));
    cr_assert(queue_claim(q, NULL, &held[0]));
    queue_settle(q, NULL, QUEUE_ACK, held, 1);
    cr_assert_not(queue_claim(q, NULL, &held[0]));
    cr_assert_eq(queue_ready(q), 9u);
    cr_assert_eq(queue_unacked(q), 0u);
}

/* ---- until all have told ---- */

static struct queue *open_with(const struct queue_spec *spec)
{
    struct queue *q = NULL;

    cr_assert_eq(queue_open(f.table, spec, f.now_ms, &q), 0);
    return q;
}

Test(forward, nothing_is_dealt_dropped_or_expired_before_all_claims_are_told)
{
    static struct taster before, holder, other;
    struct queue_handle held[3];
    struct queue_spec spec;
    struct queue *q;

    f.asks = true;
    q = taken_over(&before, held, 3);
    cr_assert(queue_awaits_claims(q));
    queue_table_close(f.table);
    cr_assert_eq(f.opened, 1u, "who waits for claims hears that the queue is closed");
    queue_spec_init(&spec, 7);
    spec.durable = spec.auto_delete = true;
    spec.max_length = 8;
    spec.message_ttl_ms = 5000;
    q = open_with(&spec);
    taster_init(&holder, &f);
    taster_init(&other, &f);
    cr_assert_eq(queue_consumer_add(q, &other.c, f.now_ms), 0);
    queue_table_flush(f.table, NULL);
    cr_assert_eq(taster_drain(&other), 0u);
    f.now_ms += 10000;
    queue_table_tick(f.table, f.now_ms);
    publish_n(&f, q, 10, 1);
    cr_assert_eq(queue_ready(q), 11u, "what is held neither expires nor counts as too many");
    queue_consumer_remove(&other.c, f.now_ms);
    cr_assert_eq(f.ended_count, 0u, "there may be other consumers");
    cr_assert_eq(queue_consumer_add(q, &holder.c, f.now_ms), 0);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(queue_claim(q, &holder.c, &held[i]));
    queue_claims_told(f.table, 7, f.asked - 1);
    cr_assert(queue_awaits_claims(q), "those were of a former opening");
    queue_claims_told(f.table, 7, f.asked);
    cr_assert_not(queue_awaits_claims(q));
    cr_assert_eq(f.opened, 2u);
    queue_table_flush(f.table, NULL);
    cr_assert_eq(taster_drain(&holder), 1u, "the rest has expired");
    cr_assert_eq(holder.got[0].number, 10u);
    cr_assert_eq(queue_unacked(q), 4u);
    queue_consumer_remove(&holder.c, f.now_ms);
    cr_assert_eq(f.ended_count, 1u);
}

Test(forward, a_queue_is_not_unused_while_claims_are_awaited)
{
    static struct taster before;
    struct queue_handle held[1];
    struct queue_spec spec;

    (void)taken_over(&before, held, 1);
    queue_table_close(f.table);
    f.asks = true;
    queue_spec_init(&spec, 7);
    spec.durable = true;
    spec.expires_ms = 100;
    cr_assert(queue_awaits_claims(open_with(&spec)));
    f.now_ms += 1000;
    queue_table_tick(f.table, f.now_ms);
    cr_assert_eq(f.ended_count, 0u, "there may be consumers at other nodes");
    queue_claims_told(f.table, 7, f.asked);
    queue_table_tick(f.table, f.now_ms + 99);
    cr_assert_eq(f.ended_count, 0u);
    queue_table_tick(f.table, f.now_ms + 100);
    cr_assert_eq(f.ended_count, 1u);
}

Test(forward, a_queue_that_never_held_anything_asks_for_its_consumers_when_it_is_inherited)
{
    struct queue_spec spec;
    struct queue *q;

    f.asks = true;
    queue_spec_init(&spec, 7);
    spec.expires_ms = 100;
    q = open_with(&spec);
    cr_assert_not(queue_awaits_claims(q), "a new one has none");
    queue_inherit(q);
    f.now_ms += 1000;
    queue_table_tick(f.table, f.now_ms);
    cr_assert_eq(f.ended_count, 0u);
    queue_claims_told(f.table, 7, f.asked);
    queue_table_tick(f.table, f.now_ms + 100);
    cr_assert_eq(f.ended_count, 1u);
}

Test(forward, a_queue_that_is_spared_ends_later_unless_a_consumer_came)
{
    static struct taster t;

    for (unsigned i = 0; i < 3; i++) {
        struct queue_spec spec;
        struct queue *q;
        int64_t steady_ms = 100000 * i + 1;

        queue_spec_init(&spec, 7 + i);
        spec.auto_delete = i != 0;
        spec.expires_ms = i == 0 ? 100 : -1;
        q = open_with(&spec);
        taster_init(&t, &f);
        cr_assert_eq(queue_consumer_add(q, &t.c, f.now_ms), 0);
        queue_start_grace(q, steady_ms);
        queue_consumer_remove(&t.c, f.now_ms);
        f.now_ms += 3600000; /* the wall clock steps */
        steady_ms += QUEUE_GRACE_MS - 1;
        queue_table_end_grace(f.table, steady_ms);
        queue_table_tick(f.table, f.now_ms);
        cr_assert_eq(f.ended_count, i);
        if (i == 2) {
            cr_assert_eq(queue_consumer_add(q, &t.c, f.now_ms), 0);
            queue_consumer_remove(&t.c, f.now_ms);
        } else {
            cr_assert_leq(queue_table_grace_until(f.table), steady_ms + 1000);
            queue_table_end_grace(f.table, queue_table_grace_until(f.table));
            cr_assert_leq(queue_table_next_tick(f.table), f.now_ms);
            queue_table_tick(f.table, f.now_ms);
        }
        cr_assert_eq(f.ended_count, i + 1);
        queue_delete(f.table, spec.id);
    }
}

static void note_handoff(void *arg, uint32_t partition, int32_t epoch, struct slice ids)
{
    (void)partition, (void)epoch;
    buf_put_slice(arg, ids);
}

static struct queue *open_auto_delete(uint64_t id)
{
    struct queue_spec spec;

    queue_spec_init(&spec, id);
    spec.auto_delete = true;
    return open_with(&spec);
}

Test(forward, a_leader_that_steps_down_names_the_auto_delete_queues_that_had_a_consumer)
{
    static struct taster t;
    struct buf ids = {0};

    queue_table_on_handoff(f.table, note_handoff, &ids);
    taster_init(&t, &f);
    (void)open_auto_delete(7);
    cr_assert_eq(queue_consumer_add(open_auto_delete(8), &t.c, f.now_ms), 0);
    queue_consumer_remove(&t.c, f.now_ms);
    queue_table_close(f.table);
    cr_assert_eq(ids.len, 8u);
    cr_assert_eq(be64_get(ids.data), 8u);
    buf_fini(&ids);
}

Test(forward, a_queue_that_was_bequeathed_ends_unless_it_is_in_use)
{
    enum { DECLARED_BEFORE, DECLARED_AFTER, CLAIMED, UNUSED };
    static struct taster t;

    f.asks = true;
    taster_init(&t, &f);
    for (unsigned use = DECLARED_BEFORE; use <= UNUSED; use++) {
        struct queue *q = open_auto_delete(7 + use);

        if (use == DECLARED_BEFORE)
            queue_touch(q, f.now_ms);
        queue_take_handoff(q, 0);
        if (use == DECLARED_AFTER)
            queue_touch(q, f.now_ms);
        queue_table_end_grace(f.table, QUEUE_GRACE_MS);
        cr_assert_eq(f.ended_count, 0u, "other nodes have not told of their consumers");
        if (use == CLAIMED)
            cr_assert_eq(queue_consumer_add(q, &t.c, f.now_ms), 0);
        queue_claims_told(f.table, 7 + use, f.asked);
        cr_assert_eq(f.ended_count, use == UNUSED);
    }
    queue_consumer_remove(&t.c, f.now_ms);
}

Test(forward, the_active_consumer_is_the_one_that_holds_something)
{
    static struct taster before, first, second;
    struct queue_handle held[1];
    struct queue_spec spec;
    struct queue *q;

    (void)taken_over(&before, held, 1);
    queue_table_close(f.table);
    f.asks = true;
    queue_spec_init(&spec, 7);
    spec.durable = spec.single_active = true;
    q = open_with(&spec);
    taster_init(&first, &f);
    taster_init(&second, &f);
    cr_assert_eq(queue_consumer_add(q, &first.c, f.now_ms), 0);
    cr_assert_eq(queue_consumer_add(q, &second.c, f.now_ms), 0);
    cr_assert(queue_claim(q, &second.c, &held[0]));
    queue_claims_told(f.table, 7, f.asked);
    queue_table_flush(f.table, NULL);
    cr_assert_eq(taster_drain(&first), 0u);
    cr_assert_eq(taster_drain(&second), 9u);
    queue_consumer_remove(&second.c, f.now_ms);
    queue_consumer_remove(&first.c, f.now_ms);
}

Test(forward, what_a_claim_has_passed_makes_room_by_its_size)
{
    static struct taster before;
    struct queue_handle held[5];
    struct queue_spec spec;
    struct queue *q;

    (void)taken_over(&before, held, 5);
    queue_table_close(f.table);
    queue_spec_init(&spec, 7);
    spec.durable = true;
    spec.max_length_bytes = 10 * held[0].size;
    q = open_with(&spec);
    cr_assert(queue_claim(q, NULL, &held[4]));
    publish_n(&f, q, 10, 2);
    cr_assert_eq(queue_ready(q), 10u);
}
