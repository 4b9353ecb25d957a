/* The runs of a share group, held against a model that knows each record by itself. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "base/hash.h"
#include "stream/share_state.h"
#include "tests/unit/kv/fixture.h"

enum { RECORDS = 300, LIMIT = 3 };

static struct fixture f;
static struct share_run model[RECORDS];
static const struct share_key key = {{(const uint8_t *)"g", 1}, {(const uint8_t *)"t", 1}, 7, 0};

static void begin(void)
{
    hash_seed((uint8_t[16]){0});
    fixture_init(&f, NULL);
    f.c.db = KV_DB_INTERNAL;
}

static void end(void)
{
    fixture_fini(&f);
}

TestSuite(share, .init = begin, .fini = end);

static int64_t below(int64_t n)
{
    static uint64_t x = 1;

    x = x * 6364136223846793005u + 1442695040888963407u;
    return (int64_t)((x >> 33) % (uint64_t)n);
}

static void give_back(struct share_run *r)
{
    r->state = r->deliveries >= LIMIT ? SHARE_DONE : SHARE_AVAILABLE;
}

static void acquire(struct share_state *s, const struct share_actor *a)
{
    int64_t first = share_next(s, a), most = 1 + below(12), length = 1 + below(20), n = 0;
    int64_t stop = MIN_OF(first + length, (int64_t)RECORDS);
    bool skips = below(8) == 0;
    struct buf taken = {0};

    for (int64_t i = 0; i < first; i++)
        cr_assert_neq(model[i].state, SHARE_AVAILABLE, "%d is passed over", (int)i);
    for (int64_t i = first; i < stop && n < most; i++) {
        if (model[i].state == SHARE_AVAILABLE && skips) {
            model[i].state = SHARE_DONE;
        } else if (model[i].state == SHARE_AVAILABLE) {
            model[i] = (struct share_run){0,
                                          0,
                                          SHARE_ACQUIRED,
                                          (int16_t)(model[i].deliveries + 1),
                                          a->member,
                                          a->now_ms + (uint64_t)a->lock_ms};
            n++;
        }
    }
    if (skips)
        share_skip(s, first, stop);
    else
        cr_assert_eq(share_acquire(s, a, first, stop, most, &taken), n);
    buf_fini(&taken);
}

/* False: it was refused. */
static bool acknowledge(struct share_state *s, const struct share_actor *a)
{
    uint8_t verdicts[4];
    int64_t first = s->start + below(s->end - s->start + 1), n = 1 + below(4);
    struct share_ack ack = {first, first + n - 1, slice_of(verdicts, below(2) == 0 ? 1 : (size_t)n)};
    bool good = first + n <= RECORDS;

    for (int64_t i = 0; i < n; i++) {
        verdicts[i] = (uint8_t)below(SHARE_RENEW + 1);
        good = good && model[first + i].state == SHARE_ACQUIRED && model[first + i].member == a->member;
    }
    cr_assert_eq(share_acknowledge(s, a, &ack) == 0, good);
    for (int64_t i = 0; good && i < n; i++) {
        uint8_t verdict = verdicts[ack.types.len == 1 ? 0 : i];

        if (verdict == SHARE_RELEASE)
            give_back(&model[first + i]);
        else if (verdict == SHARE_RENEW)
            model[first + i].deadline_ms = a->now_ms + (uint64_t)a->lock_ms;
        else
            model[first + i].state = SHARE_DONE;
    }
    return good;
}

static void compare(const struct share_state *s)
{
    const struct share_run *r = s->runs;
    int64_t lag = 0;
    bool same = true;

    for (int64_t i = 0; i < RECORDS; i++) {
        const struct share_run *m = &model[i];

        lag += m->state != SHARE_DONE;
        if (i < s->start || i >= s->end) {
            same = same && (i < s->start ? m->state == SHARE_DONE
                                         : m->state == SHARE_AVAILABLE && m->deliveries == 0);
            continue;
        }
        r += i == r->end;
        same = same && r->state == m->state && (m->state == SHARE_DONE || r->deliveries == m->deliveries) &&
               (m->state != SHARE_ACQUIRED || (r->member == m->member && r->deadline_ms == m->deadline_ms));
    }
    cr_assert(same);
    cr_assert_eq(share_lag(s, RECORDS), lag);
}

/* As the front end goes about it: load, expire, change, save. */
static bool step(struct share_actor *a)
{
    struct share_state s;
    int64_t what = below(50);
    bool more;

    cr_assert_eq(share_state_load(&f.c, &key, &s), 0);
    compare(&s);
    a->now_ms += (uint64_t)below(3);
    a->member = 1 + (uint64_t)below(2);
    a->term += what == 0;
    share_expire(&s, a);
    for (int64_t i = 0; i < RECORDS; i++) {
        if (model[i].state == SHARE_ACQUIRED && what == 0)
            model[i].state = SHARE_AVAILABLE;
        else if (model[i].state == SHARE_ACQUIRED &&
                 (model[i].deadline_ms <= a->now_ms || (what == 1 && model[i].member == a->member)))
            give_back(&model[i]);
    }
    share_state_save(&f.c, &key, &s);
    if (what == 1) {
        share_release_all(&s, a);
    } else if (what == 2) {
        int64_t start = MIN_OF(s.start + 3, (int64_t)RECORDS);

        share_clamp_to_log(&s, start, RECORDS);
        while (start > 0)
            model[--start].state = SHARE_DONE;
    } else if (what < 12) {
        acquire(&s, a);
    } else if (!acknowledge(&s, a)) {
        s.changed = false;
    }
    share_state_save(&f.c, &key, &s);
    fixture_commit(&f);
    more = s.start < RECORDS;
    cr_assert(more || s.count == 0);
    share_state_fini(&s);
    return more;
}

Test(share, runs_say_of_each_record_what_happened_to_it)
{
    for (int round = 0; round < 10; round++) {
        struct share_actor a = {.term = 1, .lock_ms = 40, .delivery_limit = LIMIT, .max_open = RECORDS + 1};
        struct share_state s;

        memset(model, 0, sizeof(model));
        share_state_init(&s, 0);
        share_state_save(&f.c, &key, &s);
        while (step(&a))
            ;
    }
}

Test(share, offsets_that_the_log_has_lost_are_delivered_when_they_come_again)
{
    struct share_actor a = {.lock_ms = 40, .delivery_limit = LIMIT, .max_open = 100};
    struct share_state s;

    share_state_init(&s, 10);
    share_skip(&s, 10, 20);
    share_clamp_to_log(&s, 0, 15);
    cr_assert_eq(share_next(&s, &a), 15);
    share_clamp_to_log(&s, 0, 5);
    cr_assert(share_next(&s, &a) == 5 && s.start == 5 && s.count == 0);
    share_state_fini(&s);
}

static bool is_seven(uint64_t topic_id, struct slice topic, void *arg)
{
    (void)topic;
    (void)arg;
    return topic_id == 7;
}

Test(share, a_topic_that_is_gone_takes_its_state_along)
{
    struct share_key other = {S("g"), S("t"), 8, 0};
    struct share_state s;

    share_state_init(&s, 1);
    share_state_save(&f.c, &key, &s);
    share_state_init(&s, 2);
    share_state_save(&f.c, &other, &s);
    share_topic_add(&f.c, S("g"), 7, S("t"));
    share_forget_topics(&f.c, is_seven, NULL);
    cr_assert_not(share_topic_any(&f.c, S("g")));
    cr_assert_eq(share_state_load(&f.c, &key, &s), ERR_NOT_FOUND);
    cr_assert(share_state_load(&f.c, &other, &s) == 0 && s.start == 2);
    share_state_fini(&s);
}

Test(share, batches_that_are_done_make_no_runs)
{
    struct share_actor a = {.member = 1, .lock_ms = 40, .delivery_limit = LIMIT, .max_open = 100};
    struct buf taken = {0};
    struct share_state s;

    share_state_init(&s, 0);
    cr_assert_eq(share_acquire(&s, &a, 0, 1, 1, &taken), 1);
    share_skip(&s, 1, 1000);
    cr_assert_eq(share_acquire(&s, &a, 1000, 1001, 1, &taken), 1);
    for (int64_t i = 1; i < 999; i += 2) {
        cr_assert_eq(share_acquire(&s, &a, i, i + 1, 1, &taken), 0);
        share_skip(&s, i + 1, i + 2);
    }
    cr_assert_eq(s.count, 3);
    buf_fini(&taken);
    share_state_fini(&s);
}

Test(share, records_in_front_of_a_batch_that_is_skipped_are_not_passed)
{
    struct share_actor a = {.max_open = 100};
    struct share_state s;

    share_state_init(&s, 0);
    share_skip(&s, 5, 10);
    cr_assert(s.end == 0 && share_next(&s, &a) == 0);
    share_state_fini(&s);
}

Test(share, each_topic_partition_keeps_its_own_start_and_epoch)
{
    struct share_key k = key;
    struct share_state s;

    for (k.index = 0; k.index < 2; k.index++) {
        share_state_init(&s, 10 + k.index);
        s.epoch = 5;
        share_state_save(&f.c, &k, &s);
    }
    for (k.index = 0; k.index < 2; k.index++) {
        cr_assert_eq(share_state_load(&f.c, &k, &s), 0);
        cr_assert(s.start == 10 + k.index && s.epoch == 5);
        share_state_fini(&s);
    }
}
