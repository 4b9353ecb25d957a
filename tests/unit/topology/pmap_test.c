#include <criterion/criterion.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/rand.h"
#include "cluster/topology/pmap.h"

#define KEYS 500

static struct slice key_of(char text[16], unsigned i)
{
    return slice_of(text, (size_t)snprintf(text, 16, "k%u", i));
}

static bool count_in_order(struct slice key, void *value, void *arg)
{
    struct slice *last = arg;

    (void)value;
    cr_assert(last->data == NULL || slice_cmp(*last, key) < 0);
    *last = key;
    return true;
}

Test(pmap, random_changes_match_a_plain_array_and_old_versions_stay)
{
    static char values[KEYS];
    void *now[KEYS] = {0}, *then[KEYS];
    struct pmap m = {0}, old = {0};
    struct pmap_retired retired = {0};
    struct slice last = SLICE_NONE;
    struct rand r;
    char text[16];

    rand_seed(&r, 42);
    for (int round = 0; round < 20000; round++) {
        unsigned i = (unsigned)rand_below(&r, KEYS);
        struct slice key = key_of(text, i);

        if (rand_below(&r, 3) == 0) {
            cr_assert_eq(pmap_remove(&m, key, &retired), now[i]);
            now[i] = NULL;
        } else {
            void *value = &values[rand_below(&r, KEYS)];

            cr_assert_eq(pmap_put(&m, key, value, &retired), now[i]);
            now[i] = value;
        }
        if (round == 10000) {
            pmap_retired_free(&retired);
            old = m;
            memcpy(then, now, sizeof(then));
        }
    }
    for (unsigned i = 0; i < KEYS; i++) {
        cr_assert_eq(pmap_get(&m, key_of(text, i)), now[i]);
        cr_assert_eq(pmap_get(&old, key_of(text, i)), then[i], "an old root reads as it was");
    }
    cr_assert(pmap_each_prefix(&m, SLICE_NONE, count_in_order, &last));
    pmap_retired_free(&retired);
    pmap_free(&m);
}

static bool count_prefix(struct slice key, void *value, void *arg)
{
    (void)key;
    (void)value;
    ++*(unsigned *)arg;
    return true;
}

Test(pmap, prefixes_and_seek)
{
    struct pmap m = {0};
    struct pmap_retired retired = {0};
    const char *keys[] = {"a", "ab", "abc", "b", "ba", "c"};
    struct slice found;
    unsigned n = 0;
    void *value;

    for (size_t i = 0; i < 6; i++)
        pmap_put(&m, slice_str(keys[i]), &keys[i], &retired);
    pmap_each_prefix(&m, slice_str("ab"), count_prefix, &n);
    cr_assert_eq(n, 2);
    cr_assert(pmap_seek(&m, slice_str("abd"), &found, &value));
    cr_assert(slice_eq(found, slice_str("b")));
    cr_assert_not(pmap_seek(&m, slice_str("d"), &found, &value));
    pmap_retired_free(&retired);
    pmap_free(&m);
}

Test(pmap, numbers_are_found_side_by_side_as_one_by_one)
{
    struct pmap m = {0};
    struct pmap_retired retired = {0};
    const void *found[PMAP_AT_ONCE] = {&m};
    uint64_t numbers[PMAP_AT_ONCE] = {0};
    uint8_t key[8];

    pmap_get_numbers(&m, numbers, 1, found);
    cr_assert_null(found[0]);
    for (uint64_t i = 0; i < KEYS; i += 2) {
        be64_put(key, i * 0x9e3779b97f4a7c15u);
        pmap_put(&m, slice_of(key, sizeof(key)), (void *)(uintptr_t)(i + 1), &retired);
    }
    for (uint64_t first = 0; first < KEYS - PMAP_AT_ONCE; first++) {
        size_t count = first % (PMAP_AT_ONCE + 1);

        for (size_t i = 0; i < count; i++)
            numbers[i] = (first + i) * 0x9e3779b97f4a7c15u;
        pmap_get_numbers(&m, numbers, count, found);
        for (size_t i = 0; i < count; i++)
            cr_assert_eq((uintptr_t)found[i], (first + i) % 2 == 0 ? first + i + 1 : 0);
    }
    pmap_retired_free(&retired);
    pmap_free(&m);
}

struct walk {
    const void *values[10 * KEYS];
    size_t count, most;
};

static bool note_value(const void *value, void *arg)
{
    struct walk *w = arg;

    w->values[w->count++] = value;
    return w->count < w->most;
}

static bool note_pair(struct slice key, void *value, void *arg)
{
    (void)key;
    return note_value(value, arg);
}

static void compare_walks(const struct pmap *m, const char *prefix, size_t most)
{
    struct walk plain = {.most = most}, swept = {.most = most};

    cr_assert_eq(pmap_sweep(m, slice_str(prefix), note_value, &swept),
                 pmap_each_prefix(m, slice_str(prefix), note_pair, &plain));
    cr_assert(memcmp(&plain, &swept, sizeof(plain)) == 0, "prefix %s, at most %zu", prefix, most);
}

Test(pmap, a_sweep_meets_what_a_walk_meets_and_stops_where_it_stops)
{
    static const char *const prefixes[] = {"", "a", "k", "k0", "k1", "k27", "k4999", "k49990", "k9", "z"};
    struct pmap m = {0};
    struct pmap_retired retired = {0};
    char text[16];

    compare_walks(&m, "", 1);
    for (unsigned i = 0; i < 10 * KEYS; i++)
        pmap_put(&m, key_of(text, i), (void *)(uintptr_t)(i + 1), &retired);
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(*prefixes); i++)
        for (size_t most = 1; most < 20 * KEYS; most += most / 2 + 1)
            compare_walks(&m, prefixes[i], most);
    pmap_retired_free(&retired);
    pmap_free(&m);
}

Test(pmap, a_batch_copies_each_node_once_and_keeps_earlier_roots)
{
    struct pmap m = {0}, before;
    struct pmap_retired retired = {0};
    char text[16];

    pmap_batch_begin(&retired);
    for (unsigned i = 0; i < KEYS; i++)
        pmap_put(&m, key_of(text, i), &m, &retired);
    pmap_batch_end(&retired);
    cr_assert_eq(retired.count, 0);
    before = m;
    pmap_batch_begin(&retired);
    for (unsigned i = 0; i < KEYS; i += 2)
        cr_assert_eq(pmap_remove(&m, key_of(text, i), &retired), &m);
    pmap_batch_end(&retired);
    cr_assert_leq(retired.count, KEYS + KEYS / 2);
    for (unsigned i = 0; i < KEYS; i++) {
        cr_assert_eq(pmap_get(&before, key_of(text, i)), &m);
        cr_assert_eq(pmap_get(&m, key_of(text, i)), i % 2 == 0 ? NULL : &m);
    }
    pmap_retired_free(&retired);
    pmap_free(&m);
}
