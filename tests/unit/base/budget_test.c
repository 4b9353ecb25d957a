#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "base/memory_budget.h"
#include "base/mem.h"

enum { MIB = 1 << 20 };

Test(budget, by_default_it_is_what_the_system_has_less_some_room)
{
    budget_set(0);
    cr_assert_lt(budget_limit(), budget_of_system());
    cr_assert_geq(budget_limit(), budget_of_system() / 8 * 7);
    cr_assert(!budget_is_short());
}

Test(budget, what_passes_has_room_that_data_has_not)
{
    budget_set(0);
    budget_set(budget_used() + 80 * MIB);
    cr_assert(!budget_claim_data(80 * MIB));
    cr_assert(!budget_is_short(), "what was refused does not count");
    cr_assert(budget_claim(73 * MIB));
    cr_assert(!budget_is_short(), "what was claimed may be gone again");
}

Test(budget, memory_counts_while_it_is_held)
{
    uint8_t *data;

    budget_set(0);
    budget_set(budget_used() + 64 * MIB);
    data = mem_alloc(70 * MIB);
    memset(data, 1, 70 * MIB);
    budget_sample();
    cr_assert(budget_is_short());
    cr_assert(!budget_claim(1));
    cr_assert_eq(data[MIB], 1);
    mem_free(data);
#ifndef GM_SANITIZE /* those keep what is freed */
    cr_assert(budget_claim(MIB), "what the allocator kept is given back first");
    budget_sample();
    cr_assert(!budget_is_short());
#else
    fputs("skip return of freed memory - sanitized build: memory use is not representative\n", stderr);
#endif
}
