#include <criterion/criterion.h>

#include "partition/pending_writes.h"
#include "rig.h"

static struct rig r;
static struct partition *p;

static void open_rig(void)
{
    rig_init(&r, 1);
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    partitions_track_appends(r.ps, true);
}

static void close_rig(void)
{
    rig_close(&r);
    rig_fini(&r);
}

/* Returns the end of the log. */
static int64_t set(const char *key)
{
    cr_assert_eq(rig_set(&r, key, "v"), 0);
    return log_end(partition_main_log(p));
}

static int64_t last_write_end(struct slice key)
{
    struct partition_guard g;
    int64_t end;

    cr_assert_eq(rig_enter(p, &g), 0);
    end = partition_last_write_end(p, kv_key_hash(key));
    cr_assert_eq(partition_leave(&g), 0);
    return end;
}

/* Of 100 keys that were never written. A few may share an entry with a written one. */
static unsigned others_written_at(int64_t end)
{
    unsigned count = 0;

    for (uint32_t other = 0; other < 100; other++)
        count += last_write_end(slice_of(&other, sizeof(other))) >= end;
    return count;
}

TestSuite(pending_writes, .init = open_rig, .fini = close_rig);

Test(pending_writes, an_append_that_was_not_tracked_concerns_every_key)
{
    int64_t untracked, end = set("a");

    cr_assert_eq(last_write_end(SLICE_LIT("a")), end);
    cr_assert_lt(others_written_at(end), 10);
    partitions_track_appends(r.ps, false);
    untracked = set("b");
    partitions_track_appends(r.ps, true);
    cr_assert_eq(others_written_at(untracked), 100);
    end = set("c");
    cr_assert_eq(others_written_at(untracked), 100);
    cr_assert_lt(others_written_at(end), 10);
}

Test(pending_writes, the_tail_of_an_earlier_epoch_concerns_every_key)
{
    int64_t inherited = set("a"), end;

    partition_set_role(p, PARTITION_LEADER, partition_epoch(p) + 1);
    cr_assert_eq(others_written_at(inherited), 100);
    end = set("b");
    cr_assert_eq(others_written_at(inherited), 100);
    cr_assert_lt(others_written_at(end), 10);
}

Test(pending_writes, an_expiry_concerns_its_key)
{
    struct partition_guard g;

    (void)set("a");
    cr_assert_eq(rig_enter(p, &g), 0);
    cr_assert(kv_key_expire_at(&g.kv, SLICE_LIT("a"), g.kv.now_ms + 60000));
    cr_assert_eq(partition_leave(&g), 0);
    cr_assert_eq(rig_enter(p, &g), 0);
    g.kv.now_ms += 120000;
    cr_assert_eq(kv_expire_cycle(&g.kv, 10), 1);
    cr_assert_eq(partition_leave(&g), 0);
    cr_assert_eq(last_write_end(SLICE_LIT("a")), g.end);
}
