/* The coordinator's steps that take too long over the wire: spent epochs, idle ids, old markers. */
#include <criterion/criterion.h>

#include "base/hash.h"
#include "tests/unit/kv/fixture.h"
#include "stream/txn_coordinator.h"
#include "stream/txn_offsets.h"

#define IDLE_MS 1000

static struct fixture f;
static struct txn t;
static int64_t next_id;

static int64_t take(void *arg)
{
    (void)arg;
    return next_id < 0 ? -1 : next_id++;
}

static const struct txn_ids ids = {take, NULL};
static const struct txn_producer nobody = {-1, -1};

static struct txn *loaded(void)
{
    (void)txn_load(&f.c, S("id"), IDLE_MS, &t);
    return &t;
}

static void begin(void)
{
    uint8_t zero[16] = {0};

    hash_seed(zero);
    fixture_init(&f, NULL);
    f.c.db = KV_DB_INTERNAL;
    f.c.fx->now_ms = 5000;
    cr_assert_eq(txn_init(&f.c, loaded(), nobody, 100, &ids), TXN_OK);
}

static void end(void)
{
    fixture_fini(&f);
}

TestSuite(txn, .init = begin, .fini = end);

/* With a transaction open at the last epoch that a producer may have. */
static struct txn_producer open_at_the_last_epoch(bool renews)
{
    loaded()->producer.epoch = INT16_MAX - 2;
    cr_assert_eq(txn_init(&f.c, &t, nobody, 100, &ids), TXN_OK);
    cr_assert_eq(txn_begin(&f.c, loaded(), (struct txn_producer){0, INT16_MAX - 1}, renews), TXN_OK);
    return t.producer;
}

Test(txn, the_last_epoch_is_the_markers_and_the_producer_goes_on_under_a_new_id)
{
    struct txn_producer old = open_at_the_last_epoch(true);

    next_id = -1;
    cr_assert_eq(txn_end(&f.c, loaded(), old, true, true, &ids), TXN_ERR_NO_ID);
    cr_assert_eq(loaded()->state, TXN_ONGOING);
    next_id = 7;
    for (int repeat = 0; repeat < 2; repeat++) {
        cr_assert_eq(txn_end(&f.c, loaded(), old, true, true, &ids), TXN_OK);
        cr_assert(t.producer.id == 7 && t.producer.epoch == 0);
        cr_assert(t.marked.id == 0 && t.marked.epoch == INT16_MAX);
    }
}

Test(txn, nobody_works_at_the_epoch_that_a_timeout_has_spent)
{
    struct txn_producer old = open_at_the_last_epoch(false);

    txn_time_out(&f.c, loaded());
    txn_complete(&f.c, loaded(), f.c.fx->now_ms);
    cr_assert_eq(txn_begin(&f.c, loaded(), old, false), TXN_ERR_FENCED);
    cr_assert_eq(txn_begin(&f.c, loaded(), (struct txn_producer){0, INT16_MAX}, false), TXN_ERR_FENCED);
    cr_assert_eq(txn_init(&f.c, loaded(), nobody, 100, &ids), TXN_OK);
    cr_assert(t.producer.id == 1 && t.producer.epoch == 0);
}

Test(txn, decisions_of_one_millisecond_are_told_apart)
{
    struct txn_producer p = t.producer;

    for (int i = 0; i < 2; i++) {
        cr_assert_eq(txn_begin(&f.c, loaded(), p, false), TXN_OK);
        cr_assert_eq(txn_end(&f.c, loaded(), p, true, false, &ids), TXN_OK);
        txn_complete(&f.c, loaded(), 5000);
    }
    cr_assert_eq(loaded()->state, TXN_PREPARE_COMMIT);
    cr_assert_eq(txn_begin(&f.c, loaded(), p, false), TXN_ERR_BUSY);
}

Test(txn, an_idle_id_is_forgotten_but_not_with_a_transaction)
{
    struct txn_producer p = t.producer;

    cr_assert_eq(txn_begin(&f.c, loaded(), p, false), TXN_OK);
    f.c.fx->now_ms += 2 * IDLE_MS;
    cr_assert_eq(txn_expire_ids(&f.c, 0, IDLE_MS), 0);
    cr_assert_eq(txn_end(&f.c, loaded(), p, false, false, &ids), TXN_OK);
    txn_complete(&f.c, loaded(), f.c.fx->now_ms);
    f.c.fx->now_ms += 2 * IDLE_MS;
    cr_assert_eq(txn_begin(&f.c, loaded(), p, false), TXN_ERR_UNKNOWN_PRODUCER);
    cr_assert_eq(txn_expire_ids(&f.c, 0, IDLE_MS), 0);
    cr_assert_not(txn_load(&f.c, S("id"), INT64_MAX, &t));
}

Test(txn, a_late_marker_leaves_the_offsets_of_the_next_transaction_waiting)
{
    struct group_offset o = {.offset = 5, .commit_ms = 1}, got;

    txn_offsets_end(&f.c, S("g"), 3, 100, true);
    cr_assert_not(txn_offsets_vouched(&f.c, S("g"), 3, 99));
    cr_assert(txn_offsets_vouched(&f.c, S("g"), 3, 100));
    txn_offsets_put(&f.c, S("g"), 3, S("t"), 0, &o);
    txn_offsets_put(&f.c, S("g"), 4, S("t"), 0, &o);
    txn_offsets_end(&f.c, S("g"), 3, 100, true);
    txn_offsets_end(&f.c, S("g"), 4, 100, false);
    cr_assert(txn_offsets_unstable(&f.c, S("g"), S("t"), 0));
    cr_assert_not(group_offset_get(&f.c, S("g"), S("t"), 0, &got));

    group_offset_put(&f.c, S("g"), S("t"), 0, &(struct group_offset){.offset = 9, .commit_ms = 2});
    txn_offsets_invalidate(&f.c, S("g"), S("t"), 0);
    txn_offsets_end(&f.c, S("g"), 3, 101, true);
    cr_assert_not(txn_offsets_unstable(&f.c, S("g"), S("t"), 0));
    cr_assert(group_offset_get(&f.c, S("g"), S("t"), 0, &got) && got.offset == 9, "the newer one stays");
    cr_assert_eq(txn_offsets_expire(&f.c, 0, 101), 0);
    cr_assert(!txn_offsets_vouched(&f.c, S("g"), 3, 0) && txn_offsets_vouched(&f.c, S("g"), 4, 0));
}

static void put_offset(int64_t producer_id, int64_t offset)
{
    txn_offsets_put(&f.c, S("g"), producer_id, S("t"), 0,
                    &(struct group_offset){.offset = offset, .commit_ms = 1000});
}

static int64_t offset_after(int64_t producer_id, int64_t decided_ms, bool commit)
{
    struct group_offset got;

    txn_offsets_end(&f.c, S("g"), producer_id, decided_ms, commit);
    return group_offset_get(&f.c, S("g"), S("t"), 0, &got) ? got.offset : -1;
}

Test(txn, the_offset_that_was_written_later_counts_also_within_a_millisecond)
{
    put_offset(3, 1);
    cr_assert_eq(offset_after(3, 1, true), 1);
    put_offset(3, 2);
    cr_assert_eq(offset_after(3, 2, true), 2);
    put_offset(4, 3);
    put_offset(3, 4);
    put_offset(4, 5);
    put_offset(5, 6);
    cr_assert_eq(offset_after(4, 3, true), 5);
    cr_assert_eq(offset_after(3, 3, true), 5);
    cr_assert(txn_offsets_any(&f.c, S("g")));
    cr_assert_eq(offset_after(5, 3, true), 6);
    put_offset(3, 7);
    put_offset(4, 8);
    cr_assert_eq(offset_after(4, 4, false), 6);
    cr_assert_eq(offset_after(3, 4, true), 7);
    cr_assert_not(txn_offsets_any(&f.c, S("g")));
}

static const struct txn_target target = {{(const uint8_t *)"t", 1}, 7, 0};

static struct txn_producer open_one(bool renews)
{
    struct txn_producer p = loaded()->producer;

    cr_assert_eq(txn_begin(&f.c, &t, p, renews), TXN_OK);
    txn_add(&f.c, &t, &target);
    cr_assert_eq(txn_verify(&f.c, loaded(), p, &target), TXN_OK);
    return p;
}

static void count_due(struct slice id, int64_t due_ms, void *count)
{
    *(unsigned *)count += slice_eq(id, S("id")) && due_ms == 0;
}

Test(txn, a_commit_takes_no_more_batches_and_stands_until_its_markers_are_written)
{
    struct txn_producer p = open_one(false);
    unsigned due = 0;

    cr_assert_eq(txn_end(&f.c, loaded(), p, true, false, &ids), TXN_OK);
    cr_assert_eq(txn_verify(&f.c, loaded(), p, &target), TXN_ERR_STATE);
    cr_assert_eq(txn_init(&f.c, loaded(), nobody, 100, &ids), TXN_ERR_BUSY);
    cr_assert_eq(loaded()->state, TXN_PREPARE_COMMIT);
    txn_each_incomplete(&f.c, count_due, &due);
    cr_assert_eq(due, 1);
}

Test(txn, a_new_instance_fences_the_old_one_with_its_abort)
{
    struct txn_producer p = open_one(false);

    cr_assert_eq(txn_init(&f.c, loaded(), nobody, 100, &ids), TXN_ERR_BUSY);
    cr_assert_gt(loaded()->marked.epoch, p.epoch);
    txn_complete(&f.c, &t, t.decided_ms);
    cr_assert_eq(txn_begin(&f.c, loaded(), p, false), TXN_ERR_FENCED);
}

Test(txn, what_was_aborted_is_never_answered_as_committed)
{
    struct txn_producer p = open_one(false);

    cr_assert_eq(txn_end(&f.c, loaded(), p, false, false, &ids), TXN_OK);
    cr_assert_eq(txn_end(&f.c, loaded(), p, true, false, &ids), TXN_ERR_STATE);
    txn_complete(&f.c, &t, t.decided_ms);
    p = open_one(true);
    txn_time_out(&f.c, loaded());
    cr_assert_eq(txn_end(&f.c, loaded(), p, true, true, &ids), TXN_ERR_STATE);
    cr_assert_eq(txn_end(&f.c, loaded(), p, false, true, &ids), TXN_OK);
}

Test(txn, an_era_that_is_over_does_not_come_back)
{
    struct txn_producer p = open_one(false);

    txn_begin_era(&f.c, 3);
    txn_begin_era(&f.c, 0);
    cr_assert_eq(txn_end(&f.c, loaded(), p, true, false, &ids), TXN_ERR_FENCED);
}
