/* HyperLogLogs have Redis' bytes, whichever form they are in; what is wrong with them is found. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/rand.h"
#include "kv/hll.h"

enum { SPARSE_MAX = 3000 };

static void add(struct hll *h, const char *format, int i)
{
    char text[32];
    int n = snprintf(text, sizeof(text), format, i);

    cr_assert_geq(hll_raise(h, hll_update_of(slice_of(text, (size_t)n)), SPARSE_MAX), 0);
}

/* Redis 7.2 has these after PFADD of a, b and c. */
Test(hll, elements_leave_the_bytes_that_redis_has)
{
    static const char want[] = "HYLL\1\0\0\0\0\0\0\0\0\0\0\x80"
                               "\x60\xf3\x80\x50\xb1\x84\x4b\xfb\x80\x42\x5a";
    struct buf text = {0};
    struct hll h;

    hll_init(&h);
    for (int i = 'a'; i <= 'c'; i++)
        add(&h, "%c", i);
    hll_drop_count(&h);
    cr_assert(slice_eq(hll_slice(&h), slice_of(want, sizeof(want) - 1)));
    cr_assert(hll_runs(hll_slice(&h), &text));
    cr_assert(slice_eq(buf_slice(&text), SLICE_LIT("Z:8436 v:1,1 Z:4274 v:2,1 Z:3068 v:1,1 Z:603")));
    buf_fini(&text);
}

Test(hll, counts_are_those_of_redis)
{
    static const struct {
        int elements;
        uint64_t count, len;
    } known[] = {{0, 0, 18}, {10, 10, 48}, {1000, 1008, 1906}, {5000, 4968, HLL_DENSE_SIZE}};

    for (size_t k = 0; k < sizeof(known) / sizeof(known[0]); k++) {
        uint64_t count;
        struct hll h;

        hll_init(&h);
        for (int i = 0; i < known[k].elements; i++)
            add(&h, "e%d", i);
        cr_assert(hll_count(hll_slice(&h), &count));
        cr_assert_eq(count, known[k].count);
        cr_assert_eq(h.len, known[k].len);
    }
}

Test(hll, both_forms_hold_the_same_registers)
{
    struct rand r;

    rand_seed(&r, 7);
    for (int round = 0; round < 100; round++) {
        uint8_t model[HLL_REGISTERS] = {0}, registers[HLL_REGISTERS] = {0};
        uint32_t n = (uint32_t)rand_below(&r, 600), near = (uint32_t)rand_below(&r, HLL_REGISTERS - 700);
        struct hll h;

        hll_init(&h);
        for (uint32_t i = 0; i < n; i++) {
            /* Close to each other, so that runs of equal registers join and part. */
            struct hll_update m = {near + (uint32_t)rand_below(&r, 700), (uint8_t)(1 + rand_below(&r, 3))};

            cr_assert_eq(hll_register(hll_slice(&h), m.index), model[m.index]);
            cr_assert_eq(hll_raise(&h, m, SPARSE_MAX), m.value > model[m.index]);
            if (m.value > model[m.index])
                model[m.index] = m.value;
        }
        cr_assert(round % 2 == 0 || hll_make_dense(&h));
        cr_assert(hll_merge(hll_slice(&h), registers));
        cr_assert_arr_eq(registers, model, sizeof(model));
    }
}

/* Clients may write whatever they like into the string. */
Test(hll, damage_is_an_error_and_nothing_worse)
{
    uint8_t registers[HLL_REGISTERS];
    struct rand r;
    unsigned found = 0;

    rand_seed(&r, 11);
    for (int round = 0; round < 3000; round++) {
        struct hll h, copy;
        uint64_t count;
        struct slice s;
        uint8_t *own;

        hll_init(&h);
        for (int i = 0; i < round % 300; i++)
            add(&h, "%d", i * round);
        h.len = HLL_HEAD + (size_t)rand_below(&r, h.len - HLL_HEAD + 1);
        for (int i = 0; i < 3 && h.len > HLL_HEAD; i++)
            h.bytes[HLL_HEAD + rand_below(&r, h.len - HLL_HEAD)] = (uint8_t)rand_u64(&r);
        own = malloc(h.len); /* to the byte, for sanitizers */
        memcpy(own, h.bytes, h.len);
        s = slice_of(own, h.len);
        cr_assert(hll_header_ok(s));
        memset(registers, 0, sizeof(registers));
        cr_assert_eq(hll_count(s, &count), hll_merge(s, registers));
        found += !hll_count(s, &count);
        cr_assert(hll_load(&copy, s));
        for (uint32_t i = 0; i < 40; i++) {
            struct hll_update m = {(uint32_t)rand_below(&r, HLL_REGISTERS),
                                   (uint8_t)(1 + rand_below(&r, 40))};

            hll_register(s, m.index);
            hll_raise(&copy, m, SPARSE_MAX);
        }
        free(own);
    }
    cr_assert_gt(found, 2000);
    cr_assert_not(hll_header_ok(SLICE_LIT("HYLL")));
    cr_assert_not(hll_header_ok(SLICE_LIT("HYLL\2\0\0\0\0\0\0\0\0\0\0\0\0")));
    cr_assert_not(
        hll_header_ok(SLICE_LIT("HYLL\0\0\0\0\0\0\0\0\0\0\0\0\0"))); /* dense ones have one length */
}
