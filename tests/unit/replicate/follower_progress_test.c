/* What a leader believes of a follower, and when: the follower here is the test itself, which
 * speaks for a node that was stopped and is still in the in-sync set. Whatever it tells that does
 * not count must leave the high watermark where it is. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "base/err.h"
#include "cluster/replicate/codec.h"
#include "cluster/replicate/private.h"
#include "fakes.h"

static struct sim s;

struct speaker {
    uint32_t node, leader;
    struct workers *ws;
    struct bus *bus;
    uint64_t session;
    /* of the last answer */
    bool unknown_session;
    enum fetch_verdict verdict; /* FETCH_OK: none */
    enum fetch_status status;   /* of the main log, or FETCH_POSITION */
    int64_t hw;                 /* -1: it was not told */
};

static struct log *main_log(const struct speaker *f)
{
    return partition_main_log(sim_partition(&s, f->leader, 0));
}

static int32_t epoch_of(const struct speaker *f)
{
    return partition_epoch(sim_partition(&s, f->leader, 0));
}

static int64_t write_one(const struct speaker *f)
{
    int64_t end;

    cr_assert_eq(sim_set(&s, f->leader, "k", "v", &end), 0);
    return end;
}

static void begin_at(struct speaker *f, uint32_t leader)
{
    *f = (struct speaker){.leader = leader, .node = leader % 3 + 1};
    write_one(f);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_stop(&s, f->node);
    cr_assert_eq(workers_new(&(struct workers_options){.count = 1, .extra = 1}, &f->ws), 0);
    cr_assert_eq(workers_start(f->ws), 0);
    f->bus = fake_bus_new(&s, f->node, workers_extra(f->ws, 0));
    fake_bus_up(f->bus, true);
}

static void begin(struct speaker *f)
{
    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;                /* it stays in the set */
    s.level = MAJORITY_COMMIT_LEVEL - 1; /* so that the high watermark shows what it counts for */
    sim_begin(&s, 3);
    begin_at(f, sim_leader(&s, 0));
}

static void end(struct speaker *f)
{
    fake_bus_up(f->bus, false);
    workers_stop(f->ws);
    fake_bus_free(f->bus);
    workers_free(f->ws);
    sim_end(&s);
}

static void take_answer(struct speaker *f, struct slice payload)
{
    struct reader r = reader_of(payload);
    struct fetch_answer a;
    struct fetch_log l;

    cr_assert_eq(fetch_answer_get(&r, &a), 0);
    f->unknown_session = a.unknown_session;
    f->verdict = FETCH_OK;
    f->status = FETCH_POSITION;
    f->hw = -1;
    if (!a.unknown_session)
        f->session = a.session;
    for (uint64_t i = 0; i < a.parts; i++) {
        uint32_t partition;
        int32_t epoch;

        cr_assert_eq(fetch_verdict_get(&r, &partition, &f->verdict, &epoch), 0);
    }
    while (reader_left(&r) > 0) {
        cr_assert_eq(fetch_log_get(&r, &l), 0);
        if (l.key.kind != LOG_MAIN)
            continue;
        f->status = l.status;
        f->hw = l.hw;
    }
}

/* One fetch; subscribe < 0: without a subscription; end < 0: without a position. */
static void tell(struct speaker *f, uint64_t session, int32_t subscribe, int64_t log_end, int32_t last_epoch,
                 int64_t durable)
{
    struct buf request = {0}, answer = {0};

    fetch_request_put(
        &request, &(struct fetch_request){.session = session, .max_bytes = 1 << 20, .parts = subscribe >= 0});
    if (subscribe >= 0)
        fetch_part_put(&request, 0, FETCH_SUBSCRIBE, subscribe);
    if (log_end >= 0)
        fetch_position_put(&request, &(struct fetch_position){.key = {.kind = LOG_MAIN},
                                                              .end = log_end,
                                                              .epoch = last_epoch,
                                                              .durable = durable});
    cr_assert_eq(
        fake_bus_ask(f->bus, workers_extra(f->ws, 0), f->leader, BUS_FETCH, buf_slice(&request), &answer), 0);
    take_answer(f, buf_slice(&answer));
    buf_fini(&request);
    buf_fini(&answer);
}

/* The other follower has everything by now, and shows nobody what may vanish (rule 2). */
static void expect_held(const struct speaker *f, int64_t upto)
{
    struct log *other = partition_main_log(sim_partition(&s, 6 - f->leader - f->node, 0));

    for (int i = 0; i < 60; i++) {
        cr_assert_lt(log_hw(main_log(f)), upto);
        cr_assert_lt(log_hw(other), upto);
        sim_nap();
    }
}

Test(session, a_member_of_the_set_that_a_new_leader_has_not_heard_holds_the_watermark)
{
    int64_t upto;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    cr_assert_eq(sim_set(&s, 1, "k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_isolate(&s, 3, true);
    sim_fence(&s, 1, false);
    cr_assert(
        SIM_WAIT(sim_leader(&s, 0) == 2 && partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    sim_activate(&s, 1); /* it follows: two have it, and two are asked for */
    cr_assert_eq(sim_set(&s, 2, "k", "w", &upto), 0);
    cr_assert(SIM_WAIT(log_end(partition_main_log(sim_partition(&s, 1, 0))) == upto));
    for (int i = 0; i < 200; i++) {
        cr_assert_lt(log_hw(partition_main_log(sim_partition(&s, 2, 0))), upto);
        sim_nap();
    }
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(log_hw(partition_main_log(sim_partition(&s, 2, 0))) == upto));
    sim_end(&s);
}

/* The controller may have put it into the set: its next leader may be elected from there. */
Test(session, a_member_whose_addition_got_no_answer_holds_the_watermark)
{
    struct log *at_3, *at_1;
    int64_t upto;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert_eq(sim_leader(&s, 0), 1);
    at_1 = partition_main_log(sim_partition(&s, 1, 0));
    at_3 = partition_main_log(sim_partition(&s, 3, 0));
    sim_isolate(&s, 3, true);
    cr_assert_eq(sim_set(&s, 1, "k", "v", &upto), 0);
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, 3) && log_hw(at_1) == upto));
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST); /* the leader from the controller */
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(log_end(at_3) == upto));
    cr_assert(SIM_WAIT(sim_has_proposed(&s, 3)));
    sim_isolate(&s, 3, true);
    for (int i = 0; i < 400; i++) /* nor was it there a moment ago (R16) */
        sim_nap();
    cr_assert_eq(sim_set(&s, 1, "k", "w", &upto), 0);
    cr_assert(SIM_WAIT(log_end(partition_main_log(sim_partition(&s, 2, 0))) == upto));
    for (int i = 0; i < 800; i++) { /* until it is no more lately that it was there, and a scan more */
        cr_assert_lt(log_hw(at_1), upto);
        sim_nap();
    }
    __atomic_store_n(&s.cut[1][0], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(log_hw(at_1) == upto));
    cr_assert(!sim_is_insync(&s, 0, 3));
    sim_end(&s);
}

/* ... and may not have: with the leader gone nobody would know of the copy. */
Test(session, a_member_whose_addition_got_no_answer_is_none_of_those_asked_for)
{
    struct log *at_1, *at_2;
    int64_t upto;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert_eq(sim_leader(&s, 0), 1);
    at_1 = partition_main_log(sim_partition(&s, 1, 0));
    at_2 = partition_main_log(sim_partition(&s, 2, 0));
    sim_isolate(&s, 2, true);
    sim_isolate(&s, 3, true);
    cr_assert_eq(sim_set(&s, 1, "k", "v", &upto), 0);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 1));
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST); /* the leader from the controller */
    __atomic_store_n(&s.cut[1][2], false, __ATOMIC_SEQ_CST);
    __atomic_store_n(&s.cut[2][1], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(log_end(at_2) == upto));
    cr_assert(SIM_WAIT(sim_has_proposed(&s, 2)));
    for (int i = 0; i < 600; i++) {
        cr_assert_lt(log_hw(at_1), upto);
        sim_nap();
    }
    __atomic_store_n(&s.cut[1][0], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(log_hw(at_1) == upto));
    sim_end(&s);
}

Test(session, a_position_counts_in_its_session_alone)
{
    struct speaker f;
    uint64_t old;
    int64_t upto;

    begin(&f);
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto, epoch_of(&f), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto));
    old = f.session;
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto - 1, epoch_of(&f), 0);
    cr_assert_neq(f.session, old);
    tell(&f, old, -1, upto, epoch_of(&f), 0); /* of the connection before */
    cr_assert(f.unknown_session);
    expect_held(&f, upto);
    tell(&f, f.session, -1, upto, epoch_of(&f), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto));
    end(&f);
}

Test(session, a_position_counts_only_of_what_was_subscribed_in_this_epoch)
{
    struct speaker f;
    int64_t upto;

    begin(&f);
    upto = write_one(&f);
    tell(&f, 0, -1, upto, epoch_of(&f), 0);
    expect_held(&f, upto);
    tell(&f, f.session, epoch_of(&f) - 1, upto, epoch_of(&f), 0);
    cr_assert_eq(f.verdict, FETCH_FENCED);
    expect_held(&f, upto);
    tell(&f, f.session, epoch_of(&f) + 1, upto, epoch_of(&f), 0);
    cr_assert_eq(f.verdict, FETCH_AHEAD);
    expect_held(&f, upto);
    tell(&f, f.session, epoch_of(&f), upto, epoch_of(&f), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto));
    end(&f);
}

/* It lost its disk, say: what it had told of before is not there. */
Test(session, what_a_subscription_does_not_name_is_empty)
{
    struct speaker f;
    int64_t upto;

    begin(&f);
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto, epoch_of(&f), upto);
    cr_assert(
        SIM_WAIT(replication_acked(s.node[f.leader].r, sim_partition(&s, f.leader, 0), upto, false) == 2));
    tell(&f, 0, -1, -1, 0, 0); /* a new session tells all anew */
    cr_assert_eq(replication_acked(s.node[f.leader].r, sim_partition(&s, f.leader, 0), upto, false), 1);
    tell(&f, f.session, epoch_of(&f), -1, 0, 0);
    cr_assert_eq(f.status, FETCH_DATA);
    cr_assert_eq(replication_acked(s.node[f.leader].r, sim_partition(&s, f.leader, 0), upto, false), 1);
    upto = write_one(&f);
    expect_held(&f, upto);
    end(&f);
}

Test(session, an_end_in_another_epoch_is_not_ours)
{
    struct speaker f;
    int64_t upto;
    int32_t last;

    begin(&f);
    last = log_last_epoch(main_log(&f));
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto - 1, last, 0);
    tell(&f, f.session, -1, upto, last + 1, 0); /* as long, and of a leader that we never had */
    cr_assert(f.status == FETCH_DIVERGED || f.status == FETCH_RANGE);
    expect_held(&f, upto);
    tell(&f, f.session, -1, upto + 1, last, 0); /* longer than ours */
    cr_assert(f.status == FETCH_DIVERGED || f.status == FETCH_RANGE);
    expect_held(&f, upto);
    upto = write_one(&f); /* nor when ours has grown */
    expect_held(&f, upto - 1);
    tell(&f, f.session, -1, upto, last, 0);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto));
    end(&f);
}

/* The leader before went on alone for a while: its epoch ended earlier for everybody else. */
Test(session, an_end_beyond_that_of_its_epoch_is_not_ours)
{
    int64_t first_end, upto;
    struct speaker f;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    cr_assert_eq(sim_set(&s, 1, "k", "v", &first_end), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_fence(&s, 1, false);
    cr_assert(
        SIM_WAIT(sim_leader(&s, 0) == 2 && partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    begin_at(&f, 2);
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto, log_last_epoch(main_log(&f)) - 1, 0);
    cr_assert_eq(f.status, FETCH_DIVERGED);
    expect_held(&f, upto);
    tell(&f, f.session, -1, first_end, log_last_epoch(main_log(&f)) - 1, 0); /* cut to where it ended */
    cr_assert_eq(f.status, FETCH_DATA);
    end(&f);
}

/* It told of all, and then that its log parts from ours: what it told of first does not count any
 * more. */
Test(session, who_parts_from_its_leader_has_nothing_until_it_is_cut)
{
    struct speaker f;
    int64_t upto;
    int32_t last;
    uint32_t third;

    begin(&f);
    last = log_last_epoch(main_log(&f));
    third = f.node % 3 + 1;
    sim_isolate(&s, third, true);
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto, last, 0);
    tell(&f, f.session, -1, upto, last + 1, 0);
    sim_isolate(&s, third, false);
    cr_assert(SIM_WAIT(log_end(partition_main_log(sim_partition(&s, third, 0))) == upto));
    expect_held(&f, upto);
    tell(&f, f.session, -1, upto - 1, last, 0);
    expect_held(&f, upto);
    tell(&f, f.session, -1, upto, last, 0);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto));
    end(&f);
}

/* It took nothing of the answer that told it to cut. */
Test(session, who_was_cut_is_told_the_watermark_again)
{
    struct speaker f;
    int64_t upto;
    int32_t last;

    begin(&f);
    last = log_last_epoch(main_log(&f));
    upto = log_end(main_log(&f));
    tell(&f, 0, epoch_of(&f), upto, last + 1, 0);
    cr_assert(f.status == FETCH_DIVERGED || f.status == FETCH_RANGE);
    tell(&f, f.session, -1, upto, last, 0);
    cr_assert_eq(f.hw, upto);
    tell(&f, f.session, -1, upto, last, 0);
    cr_assert_eq(f.hw, -1, "it knows");
    end(&f);
}

Test(session, a_disk_counts_up_to_what_it_has)
{
    struct speaker f;
    struct partition *p;
    int64_t upto;

    begin(&f);
    p = sim_partition(&s, f.leader, 0);
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto, epoch_of(&f), upto - 1);
    cr_assert(SIM_WAIT(replication_acked(s.node[f.leader].r, p, upto, true) == 1));
    cr_assert(SIM_WAIT(replication_acked(s.node[f.leader].r, p, upto, false) == 2));
    tell(&f, f.session, -1, upto, epoch_of(&f), upto);
    cr_assert_eq(replication_acked(s.node[f.leader].r, p, upto, true), 2);
    end(&f);
}

/* ---- joining the set ------------------------------------------------------------------------ */

/* It is a member that is not in the set; the two others go on without it. */
static void begin_outside(struct speaker *f)
{
    begin(f);
    sim_fence(&s, f->node, false);
    sim_enter(&s, f->node); /* it started again */
    sim_activate(&s, f->node);
    fake_bus_set_epoch(f->bus, sim_epoch(&s, f->node));
    cr_assert(!sim_is_insync(&s, 0, f->node));
}

static void naps(int ms)
{
    for (int i = 0; i < ms; i++)
        sim_nap();
}

/* The leader heard a moment ago that it had everything; it is another start of that node now, which
 * may have lost some. */
Test(session, who_started_again_does_not_join_by_what_it_told_before)
{
    struct speaker f;
    int64_t upto;

    begin_outside(&f);
    for (int i = 0; i < 800; i++) {
        cr_assert(!sim_is_insync(&s, 0, f.node));
        sim_nap();
    }
    upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto, log_last_epoch(main_log(&f)), 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, f.node)));
    end(&f);
}

/* tier: slow */
Test(session, who_lacks_what_is_committed_does_not_join)
{
    struct speaker f;
    int64_t first, upto;
    int32_t last;

    begin_outside(&f);
    last = log_last_epoch(main_log(&f));
    first = write_one(&f);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == first));
    tell(&f, 0, epoch_of(&f), first - 1, last, 0);
    naps(1200); /* nobody waits for it any more (R16) */
    upto = write_one(&f);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto));
    tell(&f, f.session, -1, first, last, 0); /* all there was when it was heard last */
    for (int i = 0; i < 400; i++) {
        cr_assert(!sim_is_insync(&s, 0, f.node));
        sim_nap();
    }
    tell(&f, f.session, -1, upto, last, 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, f.node)));
    end(&f);
}

/* The former leader may have committed more than this one knows. */
Test(session, who_lacks_what_the_leader_inherited_does_not_join)
{
    struct speaker f;
    int64_t inherited;
    int32_t last;

    sim_without_majority_commit();
    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    begin_at(&f, 1);
    inherited = write_one(&f);
    last = log_last_epoch(main_log(&f));
    f.leader = 3;
    cr_assert(SIM_WAIT(log_end(main_log(&f)) == inherited));
    sim_stop(&s, 1);
    sim_fence(&s, f.node, false);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 3, 0)) == PARTITION_LEADER));
    cr_assert(SIM_WAIT((tell(&f, 0, epoch_of(&f), inherited, last, 0), f.verdict == FETCH_OK)));
    tell(&f, f.session, -1, inherited - 1, last, 0);
    cr_assert_lt(log_hw(main_log(&f)), inherited);
    sim_activate(&s, f.node);
    for (int i = 0; i < 100; i++) {
        tell(&f, f.session, -1, inherited - 1, last, 0);
        cr_assert(!sim_is_insync(&s, 0, f.node));
        sim_nap();
    }
    cr_assert(SIM_WAIT((tell(&f, f.session, -1, inherited, last, inherited), sim_is_insync(&s, 0, f.node))));
    end(&f);
}

/* Rule 1, logs of a partition: a topic's that it does not name is one that it does not have. */
Test(session, who_lacks_one_log_does_not_join)
{
    struct batch_builder batch = {0};
    struct speaker f;
    struct buf b = {0};
    struct log *l;
    int64_t at;

    begin_outside(&f);
    topo_cmd_topic_create(
        &b,
        &(struct topo_topic){.name = SLICE_LIT("t"), .uuid = {1}, .partitions = 1, .replication_factor = 3});
    cr_assert_eq(sim_apply(&s, &b), 0);
    cr_assert_eq(
        log_open(s.node[f.leader].store,
                 &(struct log_options){.kind = LOG_TOPIC,
                                       .dir = "p-0000/topic/t-0",
                                       .log_id = topo_topic_find(&s.state.v, SLICE_LIT("t"))->id << 20},
                 &l),
        0);
    batch_begin(&batch, 1000);
    batch_add(&batch, 1000, SLICE_NONE, SLICE_LIT("v"));
    cr_assert_eq(log_append(l, &batch, &at), 0);
    cr_assert(SIM_WAIT(log_hw(l) == 1));
    tell(&f, 0, epoch_of(&f), log_end(main_log(&f)), log_last_epoch(main_log(&f)), 0);
    for (int i = 0; i < 400; i++) {
        cr_assert(!sim_is_insync(&s, 0, f.node));
        sim_nap();
    }
    batch_builder_fini(&batch);
    log_close(l);
    end(&f);
}

/* It had everything, and died before anybody could put it into the set. */
Test(session, who_is_silent_does_not_join)
{
    struct speaker f;
    int64_t upto;

    begin_outside(&f);
    upto = write_one(&f);
    __atomic_store_n(&s.cut[f.leader][0], true, __ATOMIC_SEQ_CST); /* the leader from the controller */
    tell(&f, 0, epoch_of(&f), upto, log_last_epoch(main_log(&f)), 0);
    naps(1700);
    __atomic_store_n(&s.cut[f.leader][0], false, __ATOMIC_SEQ_CST);
    for (int i = 0; i < 800; i++) {
        cr_assert(!sim_is_insync(&s, 0, f.node));
        sim_nap();
    }
    tell(&f, f.session, -1, upto, log_last_epoch(main_log(&f)), 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, f.node)));
    end(&f);
}

/* R16: else the watermark would always be a step ahead of who follows closely, and it would never
 * get in. */
Test(session, who_is_about_to_join_is_waited_for)
{
    struct speaker f;
    int64_t first, second, upto;
    uint64_t told_us;
    int32_t last;

    begin_outside(&f);
    last = log_last_epoch(main_log(&f));
    first = write_one(&f);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == first));
    told_us = clock_mono_us();
    tell(&f, 0, epoch_of(&f), first - 1, last, 0);
    second = write_one(&f);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == second));
    tell(&f, f.session, -1, first, last, 0);
    upto = write_one(&f);
    cr_assert(SIM_WAIT(log_hw(main_log(&f)) == upto)); /* not for ever */
    cr_assert_geq(clock_mono_us() - told_us, 800000);
    end(&f);
}

static bool has_caught_up_since(const struct speaker *f, uint64_t since_us)
{
    struct replica_info replicas[2];

    cr_assert_eq(replication_replicas(s.node[f->leader].r, 0, replicas, 2), 2);
    return clock_mono_us() - replicas[replicas[1].node_id == f->node].lag_ms * 1000 >= since_us;
}

/* R21 */
Test(session, a_constant_backlog_does_not_make_the_lag_grow)
{
    enum { BACKLOG = 4 };
    struct speaker f;
    uint64_t since_us;
    int64_t upto = 0;

    begin(&f);
    for (int i = 0; i < BACKLOG; i++)
        upto = write_one(&f);
    tell(&f, 0, epoch_of(&f), upto - BACKLOG, epoch_of(&f), 0);
    since_us = clock_mono_us() + 200000;
    cr_assert(SIM_WAIT(clock_mono_us() > since_us));
    for (int i = 0; i < 3 * BACKLOG; i++)
        tell(&f, f.session, -1, write_one(&f) - BACKLOG, epoch_of(&f), 0);
    cr_assert(SIM_WAIT(has_caught_up_since(&f, since_us)));
    end(&f);
}

/* Its disk is full, say: it opens a snapshot, cannot take it, and comes again. Others have to get theirs meanwhile. */
Test(session, who_opens_snapshots_again_and_again_has_one)
{
    struct log_key key = {.kind = LOG_MAIN};
    struct buf request = {0}, answer = {0};
    struct speaker f;

    begin(&f);
    log_key_put(&request, &key);
    for (int i = 0; i < 40; i++) {
        buf_clear(&answer);
        cr_assert_eq(fake_bus_ask(f.bus, workers_extra(f.ws, 0), f.leader, BUS_SNAPSHOT_OPEN,
                                  buf_slice(&request), &answer),
                     0, "%d", i);
    }
    buf_fini(&request);
    buf_fini(&answer);
    end(&f);
}

Test(session, a_stall_of_the_leader_moves_no_time_into_the_future)
{
    struct follower followers[2] = {0};
    struct rpart part = {.followers = followers, .follower_count = 2};

    list_init(&part.logs);
    part.followers[0].caught_us = 100;
    part.followers[1].caught_us = 900; /* this node became its leader during the stall */
    insync_excuse(&part, 500, 1000);
    cr_assert_eq(part.followers[0].caught_us, 600);
    cr_assert_eq(part.followers[1].caught_us, 1000);
}
