/* Batches that are too long for an answer, and come in pieces. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/codec.h"
#include "topic_queue_fixture.h"
#include "fakes.h"

Test(pieces, a_long_batch_comes_in_pieces)
{
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    append(l, 3, 10);
    append(l, 1, LONG);
    append(l, 3, 10);
    append(l, 2, LONG);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 10)));
    cr_assert_lt(__atomic_load_n(&s.longest, __ATOMIC_SEQ_CST), 6u << 20);
    log_close(l);
    sim_end(&s);
}

/* It takes longer than a follower may lag; the partition's other logs go on in front of its end. */
/* tier: slow */
Test(pieces, a_follower_that_takes_a_long_batch_is_in_sync_and_in_its_other_logs_too)
{
    struct log *l, *other;
    uint32_t leader;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 2000;
    sim_begin(&s, 3);
    create_topic("t", 2, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    other = open_topic(leader, "t", 1);
    append(l, 1, 10);
    append(other, 1, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 1 && log_hw(other) == 1));
    /* The two followers take turns: 60 ms a piece, a quarter of what a piece may take, and nearly 3 s for all. */
    __atomic_store_n(&s.slow_ms, 30, __ATOMIC_SEQ_CST);
    append(l, 1, 2 * LONG);
    for (int i = 0; log_hw(l) == 1; i++) {
        if (i % 50 == 0 && log_hw(other) == log_end(other) && log_end(other) < 5)
            append(other, 1, 10);
        cr_assert_eq(sim_insync(&s, 0), 3);
        sim_nap();
    }
    cr_assert_eq(log_end(other), 5);
    cr_assert_eq(log_hw(other), 5);
    log_close(other);
    log_close(l);
    sim_end(&s);
}

Test(pieces, a_long_batch_comes_through_a_lossy_network)
{
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 1);
    s.seed = 7;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    __atomic_store_n(&s.loss, 50, __ATOMIC_SEQ_CST);
    append(l, 1, LONG);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 2)));
    log_close(l);
    sim_end(&s);
}

Test(pieces, a_long_batch_whose_leader_goes_makes_room_for_the_next_leaders)
{
    uint32_t old, now;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    old = sim_leader(&s, 0);
    l = open_topic(old, "t", 0);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, old, 5)));
    __atomic_store_n(&s.slow_ms, 20, __ATOMIC_SEQ_CST);
    append(l, 1, LONG);
    append(l, 1, 10);
    for (int i = 0; i < 150; i++) /* some of its pieces are there */
        sim_nap();
    cr_assert_eq(log_hw(l), 5);
    log_close(l);
    sim_stop(&s, old);
    sim_fence(&s, old, false);
    now = sim_leader(&s, 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, now, 0)) == PARTITION_LEADER));
    __atomic_store_n(&s.slow_ms, 0, __ATOMIC_SEQ_CST);
    l = open_topic(now, "t", 0);
    cr_assert_eq(log_end(l), 5);
    append(l, 1, LONG + 1);
    append(l, 2, 10);
    sim_start(&s, old);
    cr_assert(SIM_WAIT(same_ends("t", 0, now, 8)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    log_close(l);
    sim_end(&s);
}

Test(pieces, a_full_disk_gets_back_what_half_a_long_batch_took)
{
    uint32_t leader, follower;
    struct log *l, *copy;
    char *part;

    sim_init(&s, 2, 1);
    s.failpoint = "append:9:enospc"; /* of a follower, one of its pieces */
    sim_begin(&s, 2);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    follower = leader % 2 + 1;
    l = open_topic(leader, "t", 0);
    copy = open_topic(follower, "t", 0);
    part = mem_printf("%s/%s/%020d.part", s.node[follower].dir, log_dir(copy), 0);
    __atomic_store_n(&s.slow_ms, 10, __ATOMIC_SEQ_CST);
    append(l, 1, LONG);
    cr_assert(SIM_WAIT(access(part, F_OK) == 0));
    cr_assert(SIM_WAIT(access(part, F_OK) != 0));
    cr_assert_eq(log_end(copy), 0);
    __atomic_store_n(&s.slow_ms, 0, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 1)));
    mem_free(part);
    log_close(copy);
    log_close(l);
    sim_end(&s);
}

/* Damage that only a follower's fetch comes upon is the leader's to find. */
Test(pieces, a_long_batch_that_is_damaged_fails_its_leaders_log)
{
    uint32_t leader, away;
    struct log *l;
    char *path;
    FILE *f;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    l = open_topic(leader, "t", 0);
    sim_isolate(&s, away, true);
    append(l, 1, LONG);
    cr_assert(SIM_WAIT(log_hw(l) == 1));
    path = mem_printf("%s/%s/%020d.log", s.node[leader].dir, log_dir(l), 0);
    f = fopen(path, "r+");
    cr_assert_not_null(f);
    fseek(f, LONG / 2, SEEK_SET);
    fputc('x', f);
    fclose(f);
    mem_free(path);
    cr_assert_eq(log_failed(l), 0);
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(log_failed(l) == ERR_CORRUPT));
    log_close(l);
    sim_end(&s);
}

/* Bytes of data of a topic's log in the answer to a first fetch that says `flags`; *ret_status is how they come. */
static size_t first_fetch(struct bus *b, struct worker *w, uint32_t leader, unsigned flags,
                          enum fetch_status *ret_status)
{
    struct fetch_answer head;
    struct buf request = {0}, answer = {0};
    struct reader r;
    size_t n = 0;

    fetch_request_put(&request, &(struct fetch_request){.max_bytes = 1 << 20, .parts = 1});
    fetch_part_put(&request, 0, flags, partition_epoch(sim_partition(&s, leader, 0)));
    cr_assert_eq(fake_bus_ask(b, w, leader, BUS_FETCH, buf_slice(&request), &answer), 0);
    buf_fini(&request);
    r = reader_of(buf_slice(&answer));
    cr_assert_eq(fetch_answer_get(&r, &head), 0);
    cr_assert(!head.unknown_session && head.parts == 0);
    while (reader_left(&r) > 0) {
        struct fetch_log l;

        cr_assert_eq(fetch_log_get(&r, &l), 0);
        if (l.key.kind != LOG_TOPIC)
            continue;
        *ret_status = l.status;
        n = l.data.len;
    }
    buf_fini(&answer);
    return n;
}

Test(pieces, a_long_batch_is_announced_by_its_header)
{
    struct workers *ws;
    enum fetch_status status;
    uint32_t leader, old;
    struct bus *b;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    old = leader % 3 + 1;
    sim_stop(&s, old);
    l = open_topic(leader, "t", 0);
    append(l, 1, LONG);
    cr_assert_eq(workers_new(&(struct workers_options){.count = 1, .extra = 1}, &ws), 0);
    cr_assert_eq(workers_start(ws), 0);
    b = fake_bus_new(&s, old, workers_extra(ws, 0));
    fake_bus_up(b, true);
    cr_assert_lt(first_fetch(b, workers_extra(ws, 0), leader, FETCH_SUBSCRIBE | FETCH_PIECES, &status), 100);
    cr_assert_eq(status, FETCH_LONG);
    fake_bus_up(b, false);
    workers_stop(ws);
    fake_bus_free(b);
    workers_free(ws);
    log_close(l);
    sim_end(&s);
}
