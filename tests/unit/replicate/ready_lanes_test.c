/* The order in which a leader sends logs to a follower. The test supplies the time. */
#include <criterion/criterion.h>

#include "cluster/replicate/private.h"
#include "topic_queue_fixture.h"

enum { BURST = 1000 };

static struct ready_lanes lanes;
static struct rlog rlogs[BURST + 1];
static struct rpos positions[BURST + 1];
static struct log *with_records; /* stands for every log */
static uint64_t now;

static void setup(void)
{
    sim_init(&s, 1, 1);
    sim_begin(&s, 1);
    cr_assert_eq(
        log_open(s.node[1].store, &(struct log_options){.kind = LOG_QUEUE, .memory = true}, &with_records),
        0);
    append(with_records, 2, 10);
    lanes_init(&lanes);
    now = replication_now_us();
}

static void teardown(void)
{
    log_close(with_records);
    sim_end(&s);
}

static struct rpos *add(unsigned i, enum log_kind kind, bool is_wide, int64_t follower_end)
{
    rlogs[i] = (struct rlog){.key.kind = kind, .log = with_records, .is_wide = is_wide};
    positions[i] = (struct rpos){.log = &rlogs[i], .known = follower_end > 0, .end = follower_end};
    lanes_add(&lanes, &positions[i], now);
    return &positions[i];
}

/* Returns the number of logs in the response. */
static unsigned respond(void)
{
    unsigned count = 0;

    lanes_begin_response(&lanes, now);
    for (struct rpos *pos; (pos = lanes_pop(&lanes, now)) != NULL; count++) {
        pos->inflight = pos->sent_data = true;
        pos->served_us = now;
        lanes_note_records(&lanes, pos, now);
    }
    return count;
}

TestSuite(ready_lanes, .init = setup, .fini = teardown, .timeout = 60);

Test(ready_lanes, a_topic_is_in_the_first_response_after_a_burst_of_queues_and_wide_topics)
{
    const struct rpos *light;

    for (unsigned i = 0; i < BURST; i++)
        add(i, i % 2 == 0 ? LOG_QUEUE : LOG_TOPIC, i % 2 == 1, 1);
    light = add(BURST, LOG_TOPIC, false, 1);
    cr_assert_eq(respond(), ANSWER_APPENDS);
    cr_assert(light->inflight);
}

Test(ready_lanes, a_steady_queue_overtakes_a_burst_and_keeps_responses_small)
{
    struct rpos *steady = add(BURST, LOG_QUEUE, false, 1);

    cr_assert_eq(respond(), 1);
    lanes_note_records(&lanes, steady, now);
    for (unsigned i = 0; i < BURST; i++)
        add(i, LOG_QUEUE, false, 1);
    steady->inflight = false;
    lanes_add(&lanes, steady, now);
    (void)respond();
    cr_assert(steady->inflight);
    cr_assert_leq(respond(), ANSWER_APPENDS / 4);
}

Test(ready_lanes, only_a_window_of_new_logs_is_in_flight)
{
    unsigned window;

    for (unsigned i = 0; i < BURST; i++)
        add(i, LOG_QUEUE, false, 0);
    window = respond();
    cr_assert(window > 1 && window < ANSWER_APPENDS);
    cr_assert_not(lanes_have_news(&lanes, now));
    lanes_note_answered(&lanes, &positions[0], true, now);
    cr_assert_eq(respond(), 1);
    now += 2000000; /* the others were deleted, and the follower never answers */
    cr_assert_eq(respond(), window);
}
