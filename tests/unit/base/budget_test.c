#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/fileio.h"
#include "base/memory_budget.h"
#include "base/mem.h"
#include "base/scratch_file.h"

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

Test(budget, a_request_without_claims_is_exhausted_at_the_limit)
{
    struct buf b = {0};

    budget_set(0);
    budget_set(budget_used() + 48 * MIB);
    budget_request_begin();
    while (!budget_request_is_exhausted() && b.len < 64 * MIB)
        buf_put_be64(&b, b.len);
    cr_assert_leq(b.len, 50 * MIB);
    for (size_t at = 0; at < b.len; at += 2048)
        if (be64_get(b.data + at) != at)
            cr_assert_fail("growing changed byte %zu", at);
    budget_request_end();
    cr_assert(!budget_request_is_exhausted());
    buf_fini(&b);
}

Test(budget, a_claim_outlasts_samples_until_its_request_ends)
{
    uint64_t reserved;

    budget_set(0);
    budget_set(budget_used() + 80 * MIB);
    budget_request_begin();
    cr_assert(budget_claim(50 * MIB));
    reserved = budget_request_detach();
    budget_request_end();
    budget_sample();
    cr_assert(!budget_claim(50 * MIB));
    budget_request_resume(reserved);
    cr_assert(budget_claim(50 * MIB));
    budget_request_end();
    cr_assert(budget_claim(50 * MIB));
}

/* Deferred bytes fill the budget. A claim that fits takes no new sample, so resident memory has no effect. */
Test(budget, a_small_write_of_an_admitted_request_may_use_the_margin)
{
    const uint64_t small = BUDGET_LARGE / 2, limit = (uint64_t)MIB << 20;

    budget_set(limit);
    budget_request_begin();
    budget_meter(2 * MIB); /* a long reply */
    budget_sample();
    budget_request_set_deferred(limit - budget_used() - 3 * MIB); /* within the margin of 5 MiB */
    cr_assert(budget_must_claim(small));
    cr_assert(budget_claim_admitted(small));
    budget_sample();
    budget_request_set_deferred(limit - budget_used() - 2 * MIB); /* its huge page would reach the limit */
    cr_assert(!budget_claim_admitted(small));
}

Test(budget, a_scratch_file_is_counted_in_memory_and_encrypted_on_disk)
{
    const char text[] = "a value that must not be readable on the disk";
    char stored[sizeof(text)];
    int fd;

    budget_set(0);
    budget_set(budget_used() + 200 * MIB);
    cr_assert_eq(scratch_file_create(".", 40 * MIB, true, &fd), 0);
    cr_assert(!budget_has_room(170 * MIB));
    scratch_file_close(fd);
    cr_assert_eq(scratch_file_create(".", 100 * MIB, false, &fd), 0);
    cr_assert(!budget_has_room(170 * MIB));
    scratch_file_close(fd);
    cr_assert_eq(scratch_file_create(".", 100 * MIB, true, &fd), 0);
    cr_assert(budget_has_room(170 * MIB));
    cr_assert_eq(scratch_file_write(fd, text, sizeof(text), 21), 0);
    cr_assert_eq(file_pread_all(fd, stored, sizeof(text), 21), 0);
    cr_assert_null(memmem(stored, sizeof(stored), "readable", 8));
    cr_assert_eq(scratch_file_read(fd, stored, sizeof(text) - 13, 21 + 13), 0);
    cr_assert_str_eq(stored, text + 13);
    scratch_file_close(fd);
}
