/* A damaged log is given up: what the files say afterwards, wherever a crash ends that. What the core
 * does with it is for raft_sim. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "cluster/raft/raft_log.h"

enum { TERM = 7 };

static char dir[] = "/tmp/gomsg-unit-XXXXXX";

/* A vote, a snapshot and an entry behind it; the test runs in that directory. */
static void build(void)
{
    struct raft_log_loaded in;
    struct raft_log *l;

    diag_set_level((enum diag_level)(DIAG_ERROR + 1));
    cr_assert_not_null(mkdtemp(dir));
    cr_assert_eq(chdir(dir), 0);
    cr_assert_eq(raft_log_load(dir, &l, &in), 0);
    cr_assert_eq(raft_log_vote(l, TERM, &(struct raft_node){.id = 2}), 0);
    cr_assert_eq(raft_log_install(l, &(struct raft_snapshot){.index = 5, .term = 3}, SLICE_LIT("")), 0);
    raft_log_add(l, &(struct raft_entry){.term = TERM, .kind = RAFT_ENTRY_NOOP});
    cr_assert_eq(raft_log_flush(l), 0);
    raft_log_loaded_fini(&in);
    raft_log_close(l);
}

static void clean(void)
{
    file_remove_tree(dir);
}

TestSuite(raft_repair, .init = build, .fini = clean);

static void spoil(const char *name)
{
    cr_assert_eq(file_replace(name, "nonsense", 8), 0);
}

/* The scalars of what opening finds. */
static int load(struct raft_recovered *ret)
{
    struct raft_log_loaded in;
    struct raft_log *l;
    int err = raft_log_load(dir, &l, &in);

    if (err != 0)
        return err;
    *ret = in.rec;
    raft_log_loaded_fini(&in);
    raft_log_close(l);
    return 0;
}

static void give_up(void)
{
    struct raft_recovered rec = {0};

    cr_assert_eq(load(&rec), ERR_CORRUPT);
    cr_assert_eq(raft_log_give_up(dir), 0);
}

static void expect_empty_in(uint64_t term)
{
    for (int start = 0; start < 2; start++) {
        struct raft_recovered rec = {0};

        cr_assert_eq(load(&rec), 0);
        cr_assert(rec.term == term && rec.repair_term == term && rec.vote.id == 0);
        cr_assert(rec.snapshot.index == 0 && rec.base == 0 && rec.entry_count == 0);
    }
}

Test(raft_repair, an_empty_log_follows_in_a_term_never_seen)
{
    spoil("log-5");
    give_up();
    expect_empty_in(TERM + 1);
    cr_assert_eq(access("damaged-8/log-5", F_OK), 0);
    cr_assert_eq(access("damaged-8/snapshot-5", F_OK), 0);
}

Test(raft_repair, a_crash_between_log_and_snapshot_begins_again)
{
    spoil("log-5");
    give_up();
    cr_assert_eq(rename("damaged-8/snapshot-5", "snapshot-5"), 0);
    give_up();
    expect_empty_in(TERM + 1);
}

Test(raft_repair, a_damaged_mark_is_damage_again)
{
    spoil("snapshot-5");
    give_up();
    expect_empty_in(TERM + 1);
    spoil("repair");
    give_up();
    expect_empty_in(TERM + 2);
}

Test(raft_repair, a_log_that_is_gone_does_not_pass_for_an_empty_one)
{
    cr_assert(unlink("log-5") == 0 && unlink("snapshot-5") == 0);
    give_up();
    expect_empty_in(TERM + 1);
}

Test(raft_repair, without_its_vote_nothing_is_given_up)
{
    spoil("vote");
    cr_assert_eq(raft_log_give_up(dir), ERR_CORRUPT);
    cr_assert(access("log-5", F_OK) == 0 && access("repair", F_OK) != 0);
}
