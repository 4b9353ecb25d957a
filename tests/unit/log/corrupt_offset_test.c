/* No CRC covers a batch's offset. A walk over headers that begins at an index entry knows which offset
 * stands there, and must not believe another. Every batch here is long enough to have an entry. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "rig.h"

enum { BATCHES = 4, EACH = 24, RECORD_BYTES = 3000, FIRST_MS = 1000 };
enum { OFFSET = 7, DELTA = 25 }; /* bytes of a header */

static const char topic[] = "p-0001/topic/t-0";
static struct rig r;
static struct log *l;

/* At OFFSET the first batch then says 16 instead of 0, and the third 32 instead of 48. At DELTA a batch
 * seems to have 4096 records more. */
static void open_with_a_flip(unsigned batch, unsigned byte)
{
    static const uint8_t value[RECORD_BYTES];
    int64_t base;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    for (int64_t at = 0; at < BATCHES * EACH; at += EACH) {
        batch_begin(&r.b, FIRST_MS + at);
        for (int i = 0; i < EACH; i++)
            batch_add(&r.b, FIRST_MS + at + i, SLICE_NONE, slice_of(value, sizeof(value)));
        cr_assert_eq(log_append(l, &r.b, &base), 0);
    }
    cr_assert_eq(log_store_sync(r.s), 0);
    rig_flip(rig_segment(&r, topic, 0), log_bytes(l) / BATCHES * batch + byte);
}

static void finish(void)
{
    log_close(l);
    rig_fini(&r);
}

Test(header, a_cursor_does_not_learn_its_next_offset_from_the_damaged_batch)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    int rc;

    open_with_a_flip(2, OFFSET);
    log_cursor_init(&c, l, 0, 100000);
    for (int64_t next = 0; (rc = log_cursor_next(&c, &h, &batch)) == 1; next += EACH)
        cr_assert_eq(h.base_offset, next);
    cr_assert_eq(rc, ERR_CORRUPT);
    log_cursor_fini(&c);
    finish();
}

Test(header, a_remembered_place_has_the_offset_that_was_remembered)
{
    struct log_place third = {.offset = 2 * EACH};
    struct log_span span;

    open_with_a_flip(2, OFFSET);
    third.pos = log_bytes(l) / BATCHES * 2;
    cr_assert_eq(log_read_at(l, third.offset, third, log_end(l), 1, false, &span), ERR_CORRUPT);
    finish();
}

Test(header, a_time_is_not_found_at_another_offset)
{
    int64_t offset = -1, time_ms;

    open_with_a_flip(0, OFFSET);
    cr_assert_eq(log_find_timestamp(l, FIRST_MS + 1, &offset, &time_ms), ERR_CORRUPT, "found at %lld",
                 (long long)offset);
    finish();
}

Test(header, a_cut_takes_nothing_that_was_to_stay)
{
    for (unsigned byte = OFFSET - 1; byte <= OFFSET; byte++) { /* it seems to lie behind the cut; across it */
        open_with_a_flip(0, byte);
        cr_assert_eq(log_truncate(l, EACH), ERR_CORRUPT, "cut at %lld", (long long)log_end(l));
        finish();
    }
}

Test(header, nor_where_a_batch_seems_to_reach_over_it)
{
    open_with_a_flip(1, DELTA);
    cr_assert_eq(log_truncate(l, 2 * EACH), ERR_CORRUPT, "cut at %lld", (long long)log_end(l));
    finish();
}
