#include "base/engine_reserve.h"

#include <criterion/criterion.h>

#define MIB (UINT64_C(1) << 20)

/* In MiB, with 5 % reserved for each engine. */
struct space {
    struct reserve reserve;
    uint64_t size, used[ENGINES];
};

static int64_t left(struct space *s, enum engine e)
{
    const uint64_t used[ENGINES] = {s->used[0] * MIB, s->used[1] * MIB, s->used[2] * MIB};

    reserve_update(&s->reserve, used, (int64_t)(s->size * MIB - used[0] - used[1] - used[2]), 5);
    return (int64_t)((reserve_threshold(&s->reserve, e) + s->reserve.share) / MIB) - (int64_t)s->used[e];
}

static uint64_t fill(struct space *s, enum engine e)
{
    while (left(s, e) > 0)
        s->used[e]++;
    return s->used[e];
}

Test(reserve, one_engine_gets_all_but_the_shares_of_the_others)
{
    struct space s = {.size = 1000};

    cr_assert_eq(fill(&s, ENGINE_TOPICS), 900);
    cr_assert_eq(fill(&s, ENGINE_KEYS), 50);
    cr_assert_eq(fill(&s, ENGINE_QUEUES), 50);
}

Test(reserve, a_large_engine_keeps_its_share_when_a_smaller_one_grows)
{
    struct space s = {.size = 1000, .used = {[ENGINE_KEYS] = 700}};

    cr_assert_eq(fill(&s, ENGINE_QUEUES), 200);
    cr_assert_eq(left(&s, ENGINE_KEYS), 50);
    s.used[ENGINE_QUEUES] = 0;
    cr_assert_eq(left(&s, ENGINE_KEYS), 200);
}

Test(reserve, a_passing_shortage_moves_no_share_to_the_exhausted_engine)
{
    struct space s = {.size = 1000};

    fill(&s, ENGINE_TOPICS);
    s.size = 900;
    cr_assert_lt(left(&s, ENGINE_KEYS), 50);
    s.size = 1000;
    cr_assert_eq(left(&s, ENGINE_KEYS), 50);
    cr_assert_eq(left(&s, ENGINE_TOPICS), 0);
}

Test(reserve, freed_space_refills_the_least_used_share_first)
{
    struct space s = {.size = 1000, .used = {[ENGINE_QUEUES] = 100}};

    fill(&s, ENGINE_TOPICS);
    s.used[ENGINE_KEYS] = 10;
    cr_assert_eq(left(&s, ENGINE_KEYS), 40);
    s.used[ENGINE_QUEUES] -= 15;
    cr_assert_eq(left(&s, ENGINE_KEYS), 50);
    cr_assert_eq(left(&s, ENGINE_TOPICS), 5);
}

Test(reserve, promising_more_than_is_free_moves_no_share_to_the_exhausted_engine)
{
    struct space s = {.size = 1000, .used = {[ENGINE_KEYS] = 400}};

    fill(&s, ENGINE_TOPICS);
    s.used[ENGINE_KEYS] += 200;
    cr_assert_eq(left(&s, ENGINE_QUEUES), 50);
    s.used[ENGINE_KEYS] -= 200;
    cr_assert_eq(left(&s, ENGINE_KEYS), 50);
    cr_assert_eq(left(&s, ENGINE_TOPICS), 0);
}
