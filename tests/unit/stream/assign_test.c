/* The server's assignors: even, sticky, and only to subscribers. */
#include <criterion/criterion.h>
#include <string.h>

#include "base/check.h"
#include "stream/group_assignors.h"

enum { MEMBERS = 1001, PARTITIONS = 10000, TOPICS = 10 };

static uint32_t first[TOPICS + 1], holder[PARTITIONS], before[PARTITIONS], subscription_of[MEMBERS];
static const uint32_t all_topics[TOPICS] = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9};
static uint32_t load[MEMBERS];

static struct assign_job job_of(const struct assign_subscription *subscriptions, uint32_t count,
                                uint32_t members, uint32_t partitions_each)
{
    for (uint32_t t = 0; t <= TOPICS; t++)
        first[t] = t * partitions_each;
    memset(holder, 0xff, sizeof(holder));
    for (uint32_t m = 0; m < MEMBERS; m++)
        subscription_of[m] = m % count;
    return (struct assign_job){TOPICS, count, members, first, subscriptions, subscription_of, holder};
}

/* Returns how many partitions were taken from a member. */
static unsigned run_uniform(const struct assign_job *job)
{
    unsigned moved = 0;

    memcpy(before, holder, sizeof(holder));
    assign_uniform(job);
    memset(load, 0, sizeof(load));
    for (uint32_t p = 0; p < first[TOPICS]; p++) {
        moved += before[p] != ASSIGN_NOBODY && before[p] != holder[p];
        if (holder[p] != ASSIGN_NOBODY)
            load[holder[p]]++;
    }
    return moved;
}

Test(assign, a_member_more_or_less_among_a_thousand_moves_only_its_share)
{
    struct assign_subscription all = {all_topics, TOPICS};
    struct assign_job job = job_of(&all, 1, 1000, 1000);

    (void)run_uniform(&job);
    for (uint32_t m = 0; m < 1000; m++)
        cr_assert_eq(load[m], 10);
    job.member_count = 1001;
    cr_assert_eq(run_uniform(&job), 9);
    cr_assert_eq(run_uniform(&job), 0);
    for (uint32_t p = 0; p < PARTITIONS; p++)
        holder[p] = holder[p] >= 999 ? ASSIGN_NOBODY : holder[p];
    job.member_count = 999;
    cr_assert_eq(run_uniform(&job), 0);
    for (uint32_t m = 0; m < 999; m++)
        cr_assert(load[m] == 10 || load[m] == 11);
}

static bool takes(const struct assign_subscription *s, uint32_t topic)
{
    return s->topic_count != 0 && topic >= s->topics[0] && topic < s->topics[0] + s->topic_count;
}

Test(assign, with_subscriptions_that_differ_no_move_is_left_that_would_even_out)
{
    static const struct assign_subscription some[] = {
        {all_topics, 9}, {all_topics, 1}, {all_topics + 1, 3}, {all_topics + 3, 2}, {all_topics, 0}};
    struct assign_job job = job_of(some, ARRAY_LEN(some), 0, 13);

    for (job.member_count = 1; job.member_count < 40; job.member_count++) {
        job.subscription_count = MIN_OF(job.member_count, (uint32_t)ARRAY_LEN(some));
        (void)run_uniform(&job);
        for (uint32_t p = 0; p < first[9]; p++) {
            CHECK(holder[p] < job.member_count && takes(&some[subscription_of[holder[p]]], p / 13));
            for (uint32_t m = 0; m < job.member_count; m++)
                CHECK(!takes(&some[subscription_of[m]], p / 13) || load[holder[p]] <= load[m] + 1);
        }
        cr_assert_eq(holder[first[9]], ASSIGN_NOBODY);
        cr_assert_eq(run_uniform(&job), 0);
    }
}

Test(assign, ranges_of_like_topics_go_to_the_same_members)
{
    static const struct assign_subscription two[] = {{all_topics, 3}, {all_topics, 2}};
    static const uint32_t expected[] = {0, 0, 1, 1, 2, 0, 0, 1, 1, 2, 0, 0, 0, 2, 2, ASSIGN_NOBODY};
    struct assign_job job = job_of(two, 2, 3, 5);

    assign_range(&job);
    cr_assert_arr_eq(holder, expected, sizeof(expected));
}
