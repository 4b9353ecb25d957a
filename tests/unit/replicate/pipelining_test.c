/* Interim fetch responses. Node 1 leads the only partition. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "partition/replica_reads.h"
#include "sim.h"

static struct sim s;
static int64_t end;

static void init(void)
{
    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
}

static uint64_t interim_replies(void)
{
    return __atomic_load_n(&s.interim_replies, __ATOMIC_SEQ_CST);
}

static int64_t committed(void)
{
    return log_hw(partition_main_log(sim_partition(&s, 1, 0)));
}

static void write_one(void)
{
    char key[32];

    snprintf(key, sizeof(key), "k%lld", (long long)end);
    cr_assert_eq(sim_set(&s, 1, key, key, &end), 0);
}

static void write_until_pipelined(uint64_t replies)
{
    uint64_t goal = interim_replies() + replies;

    cr_assert(SIM_WAIT((write_one(), interim_replies() >= goal)));
}

static void finish(void)
{
    cr_assert(SIM_WAIT(committed() >= end && sim_equal(&s)));
    cr_assert_eq(sim_insync(&s, 0), 3);
    sim_end(&s);
}

TestSuite(pipelining, .init = init);

Test(pipelining, writes_commit_while_more_keep_coming)
{
    int64_t earlier;

    sim_begin(&s, 3);
    write_until_pipelined(50);
    earlier = end;
    cr_assert(SIM_WAIT((write_one(), committed() >= earlier)));
    finish();
}

Test(pipelining, sent_records_do_not_commit_without_a_report)
{
    int64_t before_cut;

    sim_begin(&s, 3);
    write_until_pipelined(10);
    __atomic_store_n(&s.cut[2][1], true, __ATOMIC_SEQ_CST);
    __atomic_store_n(&s.cut[3][1], true, __ATOMIC_SEQ_CST);
    before_cut = end;
    for (int i = 0; i < 100; i++) {
        write_one();
        sim_nap();
    }
    cr_assert_leq(committed(), before_cut);
    sim_isolate(&s, 1, false);
    finish();
}

Test(pipelining, lost_responses_are_sent_again)
{
    s.seed = 1;
    sim_begin(&s, 3);
    __atomic_store_n(&s.loss, 30, __ATOMIC_SEQ_CST);
    write_until_pipelined(200);
    __atomic_store_n(&s.loss, 0, __ATOMIC_SEQ_CST);
    finish();
}

Test(pipelining, records_that_a_follower_could_not_append_are_sent_again)
{
    sim_begin(&s, 3);
    sim_stop(&s, 3);
    s.failpoint = "append:20:enospc";
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    write_until_pipelined(150);
    finish();
}

Test(pipelining, a_reader_on_one_follower_ends_it_for_all)
{
    uint64_t before;

    sim_begin(&s, 3);
    partition_note_replica_read(sim_partition(&s, 2, 0));
    write_one();
    cr_assert(SIM_WAIT(committed() >= end));
    before = interim_replies();
    for (int i = 0; i < 100; i++) {
        write_one();
        sim_nap();
    }
    cr_assert_eq(interim_replies(), before);
    finish();
}
