#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/private.h"

/* As much of a store as outcomes need; the bus is only looked at for being there. */
static struct topology_store teller, asker;

static void setup(void)
{
    teller = (struct topology_store){.process = 1, .o.bus = (struct bus *)&teller};
    asker = (struct topology_store){.process = 7, .o.bus = (struct bus *)&asker};
}

static void teardown(void)
{
    outcomes_forget(&teller);
    outcomes_forget(&asker);
}

static int decode(struct slice in, bool *ret_whole)
{
    struct reader r = reader_of(in);

    return outcomes_decode(&asker, &r, ret_whole);
}

Test(outcomes, a_snapshot_tells_each_proposer_its_own, .init = setup, .fini = teardown)
{
    const struct topo_result created = {.id = 300, .producer_id = 5000},
                             refused = {.err = ERR_EXISTS, .id = 4};
    struct topo_result got;
    struct buf b = {0};
    bool whole;

    outcomes_note(&teller, 7, 1, &created);
    outcomes_note(&teller, 8, 2, &created);
    outcomes_note(&teller, 7, 3, &refused);
    outcomes_encode(&teller, &b);
    cr_assert_eq(decode(buf_slice(&b), &whole), 0);
    cr_assert(whole);
    cr_assert(outcomes_find(&asker, 1, &got));
    cr_assert(got.err == 0 && got.id == 300 && got.producer_id == 5000);
    cr_assert(!outcomes_find(&asker, 2, &got), "another process' mark");
    cr_assert(outcomes_find(&asker, 3, &got));
    cr_assert(got.err == ERR_EXISTS && got.id == 4);
    for (size_t cut = 1; cut < b.len; cut++)
        cr_assert_eq(decode(slice_of(b.data, cut), &whole), ERR_CORRUPT, "cut at %zu", cut);
    cr_assert_eq(decode(SLICE_NONE, &whole), 0, "a snapshot of level 2 ends before");
    cr_assert(!whole);
    buf_fini(&b);
}

Test(outcomes, who_has_forgotten_some_says_so, .init = setup, .fini = teardown)
{
    const struct topo_result done = {0};
    struct buf b = {0};
    bool whole = true;

    for (uint64_t seq = 1; seq <= 65537; seq++)
        outcomes_note(&teller, 7, seq, &done);
    outcomes_encode(&teller, &b);
    cr_assert_eq(decode(buf_slice(&b), &whole), 0);
    cr_assert(!whole);
    /* And so does who knows it from there. */
    buf_clear(&b);
    outcomes_encode(&asker, &b);
    whole = true;
    cr_assert_eq(decode(buf_slice(&b), &whole), 0);
    cr_assert(!whole);
    buf_fini(&b);
}
