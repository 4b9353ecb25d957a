/* Streams that come whole: what is placed is what replay makes of its effects. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/err.h"
#include "fixture.h"
#include "kv/stream.h"

static struct kv_stream_id at(uint64_t ms)
{
    return (struct kv_stream_id){ms, ms % 3};
}

static int add(struct kv_stream_load *l, uint64_t ms)
{
    struct buf fields = {0};
    char text[24];
    int err;

    snprintf(text, sizeof(text), "%llu", (unsigned long long)ms);
    buf_put_lslice(&fields, S(ms % 50 == 0 ? "other" : "name"));
    buf_put_lslice(&fields, S(text));
    err = kv_stream_load_entry(l, at(ms), 1, buf_slice(&fields));
    buf_fini(&fields);
    return err;
}

Test(stream_load, replay_makes_the_same_of_it)
{
    enum { ENTRIES = 10000, PENDING = 3000 };
    struct kv *copy = kv_new(NULL);
    struct kv_stream_load *l;
    struct kv_stream_info info;
    struct fixture f;

    fixture_init(&f, NULL);
    l = kv_stream_load_new(f.kv);
    for (uint64_t ms = 1; ms <= ENTRIES; ms++)
        cr_assert_eq(add(l, ms), 0);
    cr_assert_eq(kv_stream_load_state(l, at(ENTRIES + 5), at(ENTRIES + 5), ENTRIES + 1), 0);
    for (int g = 0; g < 2; g++) {
        cr_assert_eq(kv_stream_load_group(l, S(g == 0 ? "" : "g"), at(PENDING), g == 0 ? -1 : PENDING), 0);
        for (uint64_t ms = 1; ms <= PENDING; ms++)
            cr_assert_eq(kv_stream_load_pending(l, at(ms), (int64_t)(ms * 7 % 1000), ms % 5), 0);
        for (uint64_t c = 0; c < 3; c++) {
            cr_assert_eq(kv_stream_load_consumer(l, slice_of("abc", c), 500, c == 0 ? -1 : 400), 0);
            for (uint64_t ms = 1; ms <= PENDING; ms++)
                if (ms % 3 == c)
                    cr_assert_eq(kv_stream_load_assign(l, at(ms)), 0);
        }
    }
    cr_assert_eq(kv_stream_load_end(l), 0);
    kv_stream_load_store(l, &f.c, S("k"));
    kv_stream_load_free(l);
    fixture_commit(&f);
    fixture_replay(&f, 0, copy);
    cr_expect_eq(kv_state_hash(copy), kv_state_hash(f.kv));
    cr_assert_eq(kv_stream_info(&f.c, S("k"), &info), 0);
    cr_expect(info.length == ENTRIES && info.groups == 2 && info.entries_added == ENTRIES + 1);
    cr_expect(kv_key_del(&f.c, S("k")));
    kv_free(copy);
    fixture_fini(&f);
}

/* Redis before 7.0 does not say how far a group has read. */
Test(stream_load, how_far_a_group_has_read_follows_from_its_last_id)
{
    static const int64_t read[] = {0, 1, -1, 3};
    struct kv_group_info g;
    struct fixture f;

    fixture_init(&f, NULL);
    for (uint64_t ms = 0; ms < 4; ms++) {
        struct kv_stream_load *l = kv_stream_load_new(f.kv);

        for (uint64_t entry = 1; entry <= 3; entry++)
            cr_assert_eq(add(l, entry), 0);
        cr_assert_eq(kv_stream_load_state(l, at(3), at(0), 3), 0);
        cr_assert_eq(kv_stream_load_group(l, S("g"), at(ms), KV_ENTRIES_GUESS), 0);
        kv_key_del(&f.c, S("k"));
        kv_stream_load_store(l, &f.c, S("k"));
        kv_stream_load_free(l);
        cr_assert_eq(kv_group_info(&f.c, S("k"), S("g"), &g), 0);
        cr_expect_eq(g.entries_read, read[ms]);
    }
    fixture_fini(&f);
}

Test(stream_load, parts_that_do_not_go_together_are_refused)
{
    struct kv *kv = kv_new(NULL);
    struct kv_stream_load *l = kv_stream_load_new(kv);

    cr_expect_eq(add(l, 5), 0);
    cr_expect_eq(add(l, 5), ERR_MALFORMED, "not above the last one");
    cr_expect_eq(kv_stream_load_entry(l, at(6), 0, SLICE_NONE), ERR_MALFORMED, "no fields");
    cr_expect_eq(kv_stream_load_state(l, at(4), at(0), 1), ERR_MALFORMED, "a last id below an entry's");
    cr_expect_eq(kv_stream_load_state(l, at(5), at(0), 0), ERR_MALFORMED, "fewer added than there are");
    cr_expect_eq(kv_stream_load_pending(l, at(5), 0, 1), ERR_MALFORMED, "without a group");
    cr_expect_eq(kv_stream_load_consumer(l, S("c"), 0, 0), ERR_MALFORMED, "the same");
    cr_expect_eq(kv_stream_load_group(l, S("g"), at(5), -1), 0);
    cr_expect_eq(kv_stream_load_assign(l, at(5)), ERR_MALFORMED, "without a consumer");
    cr_expect_eq(kv_stream_load_pending(l, at(5), 0, 1), 0);
    cr_expect_eq(kv_stream_load_pending(l, at(5), 0, 1), ERR_MALFORMED, "twice");
    cr_expect_eq(kv_stream_load_end(l), ERR_MALFORMED, "pending for nobody");
    cr_expect_eq(kv_stream_load_group(l, S("h"), at(5), -1), ERR_MALFORMED, "the same");
    cr_expect_eq(kv_stream_load_consumer(l, S("c"), 0, 0), 0);
    cr_expect_eq(kv_stream_load_consumer(l, S("c"), 0, 0), ERR_MALFORMED, "twice");
    cr_expect_eq(kv_stream_load_assign(l, at(6)), ERR_MALFORMED, "not pending in the group");
    cr_expect_eq(kv_stream_load_assign(l, at(5)), 0);
    cr_expect_eq(kv_stream_load_assign(l, at(5)), ERR_MALFORMED, "twice");
    cr_expect_eq(kv_stream_load_end(l), 0);
    cr_expect_eq(kv_stream_load_group(l, S("g"), at(5), -1), ERR_MALFORMED, "twice");
    kv_stream_load_free(l);
    kv_free(kv);
}
