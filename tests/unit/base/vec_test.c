#include <criterion/criterion.h>

#include "base/vec.h"

Test(vec, doubles_only_when_full_and_keeps_its_items)
{
    unsigned *items = NULL, cap = 0;

    for (unsigned count = 0; count < 12; count++) {
        VEC_RESERVE(items, count, cap, 3);
        cr_assert_eq(cap, count < 3 ? 3 : count < 6 ? 6 : 12);
        items[count] = count;
    }
    for (unsigned i = 0; i < 12; i++)
        cr_assert_eq(items[i], i);
    mem_free(items);
}
