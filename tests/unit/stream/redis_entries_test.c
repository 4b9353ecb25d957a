/* Entries as records and back: every field returns, in its place, whatever its name. */
#include <criterion/criterion.h>

#include "stream/redis_entries.h"

enum { NAMES = 5, FIELDS_MAX = 4 };

static const struct kv_stream_id id = {1000, 0};

static void comes_back(const struct slice *pairs, size_t n)
{
    struct kv_window want = {0}, got = {0};
    struct batch_builder b = {0};
    struct batch_header h;
    struct record_iter it;
    struct slice batch;
    struct record r;

    kv_window_entry(&want, id);
    for (size_t i = 0; i < n; i++)
        kv_window_pair(&want, pairs[2 * i], pairs[2 * i + 1]);
    batch_begin(&b, 1000);
    stream_entry_add(&b, pairs, n);
    batch = batch_finish(&b);
    cr_assert_eq(batch_header_read(batch.data, batch.len, &h), 0);
    record_iter_init(&it, &h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
    cr_assert_eq(record_iter_next(&it, &r), 1);
    kv_window_entry(&got, id);
    stream_entry_pairs(&r, &h, &got);
    cr_assert(slice_eq(buf_slice(&got.items), buf_slice(&want.items)));
    kv_window_fini(&want);
    kv_window_fini(&got);
    batch_builder_fini(&b);
}

Test(entries, any_fields_in_any_order_come_back_as_they_were)
{
    static const char *const names[NAMES] = {"key", "value", "other", "x-redis-order", "x-amqp"};
    static const char *const values[FIELDS_MAX] = {"-,-", "0,-", "0,1", "-,0"}; /* like orders */
    struct slice pairs[2 * FIELDS_MAX];

    for (size_t n = 1, ways = NAMES; n <= FIELDS_MAX; n++, ways *= NAMES) {
        for (size_t way = 0; way < ways; way++) {
            for (size_t i = 0, rest = way; i < n; i++, rest /= NAMES) {
                pairs[2 * i] = slice_str(names[rest % NAMES]);
                pairs[2 * i + 1] = slice_str(values[i]);
            }
            comes_back(pairs, n);
        }
    }
}
