#include <criterion/criterion.h>

#include "base/map.h"

struct entry {
    struct map_slot slot;
    uint64_t value;
};

static bool is_below(const void *entry, const void *limit)
{
    return ((const struct entry *)entry)->value < *(const uint64_t *)limit;
}

Test(map, entries_survive_growth_and_filtering)
{
    struct map m = {0};
    uint64_t sum = 0;

    map_rebuild(&m, NULL, NULL);
    cr_assert_null(map_next(&m, NULL));
    for (uint64_t i = 0; i < 1000; i++) {
        cr_assert_null(map_lookup(&m, i * i));
        ((struct entry *)map_insert(&m, i * i, sizeof(struct entry)))->value += i;
    }
    for (uint64_t i = 0; i < 1000; i++)
        cr_assert_eq(((struct entry *)map_insert(&m, i * i, sizeof(struct entry)))->value, i);
    cr_assert(m.count == 1000 && m.cap == 2048);
    map_rebuild(&m, is_below, &(uint64_t){10});
    cr_assert(m.count == 10 && m.cap == 32);
    for (uint64_t i = 0; i < 1000; i++)
        cr_assert_eq(map_lookup(&m, i * i) != NULL, i < 10);
    for (const struct entry *e = NULL; (e = map_next(&m, e)) != NULL;)
        sum += map_key(&e->slot);
    cr_assert_eq(sum, 285);
    map_fini(&m);
    cr_assert_null(map_lookup(&m, 0));
}
