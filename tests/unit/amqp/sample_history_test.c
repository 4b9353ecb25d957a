/* The history behind the management API's samples, over days of simulated time. */
#include <criterion/criterion.h>

#include "protocols/amqp/stats/sample_history.h"

enum { STEP_MS = 5000, MINUTE_MS = 60000, HOUR_MS = 60 * MINUTE_MS };

static bool exists(uint64_t key, const void *deleted)
{
    return deleted == NULL || key != *(const uint64_t *)deleted;
}

/* The publish counter at that age; -1: unknown. */
static int64_t published(struct history *h, uint64_t key, uint64_t now_ms, uint64_t age_ms)
{
    const uint64_t fields[] = {age_ms, STEP_MS, 1, key};
    struct buf question = {0}, answer = {0};
    struct reader r;
    int64_t value;

    for (size_t i = 0; i < 4; i++)
        buf_put_uvarint(&question, fields[i]);
    r = reader_of(buf_slice(&question));
    cr_assert_eq(history_report(h, now_ms, &r, &answer), 0);
    r = reader_of(buf_slice(&answer));
    value = reader_uvarint(&r) == 0 ? -1 : (int64_t)reader_uvarint(&r);
    buf_fini(&question);
    buf_fini(&answer);
    return value;
}

Test(sample_history, old_points_are_thinned_out_and_dropped)
{
    const uint64_t key = history_key(HISTORY_VHOST, 1), now = UINT64_C(30) * HOUR_MS;
    const int64_t total = (int64_t)now / STEP_MS;
    struct history *h = history_new();

    for (uint64_t at = STEP_MS; at <= now; at += STEP_MS) {
        history_add(h, key, (uint64_t[HISTORY_VALUES]){1});
        history_commit(h, at, exists, NULL);
    }
    cr_assert_eq(published(h, key, now, UINT64_C(119) * STEP_MS), total - 119);
    cr_assert_eq(published(h, key, now, UINT64_C(715) * STEP_MS), total - 721);
    cr_assert_eq(published(h, key, now, UINT64_C(17200) * STEP_MS), total - 17281);
    cr_assert_eq(published(h, key, now, UINT64_C(25) * HOUR_MS), 0);
    history_free(h);
}

Test(sample_history, a_queue_beyond_the_limit_is_unknown_until_another_is_deleted)
{
    const uint64_t first = history_key(HISTORY_QUEUE, 0),
                   last = history_key(HISTORY_QUEUE, HISTORY_SERIES_MAX);
    struct history *h = history_new();

    for (uint64_t id = 0; id <= HISTORY_SERIES_MAX; id++)
        history_add(h, history_key(HISTORY_QUEUE, id), (uint64_t[HISTORY_VALUES]){1});
    history_commit(h, STEP_MS, exists, NULL);
    cr_assert_eq(published(h, last, STEP_MS, 0), -1);
    history_commit(h, MINUTE_MS, exists, &first);
    history_add(h, last, (uint64_t[HISTORY_VALUES]){7});
    history_commit(h, HOUR_MS, exists, NULL);
    cr_assert_eq(published(h, last, HOUR_MS, 0), 7);
    history_free(h);
}
