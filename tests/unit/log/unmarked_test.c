/* Logs that the ledger has heard of, and that no round has marked yet. */
#include <criterion/criterion.h>

#include "log/log.h"
#include "rig.h"

static const char *const dir = "p-0001/main";
static const uint8_t boots[2][16] = {{1}, {2}};

static void cut_below_its_start(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_advance_start(l, 8), 0);
    cr_assert_eq(log_truncate(l, 5), 0); /* tells the ledger at once */
}

static void cut_in_a_listed_segment(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    for (unsigned i = 0; i < 3; i++) {
        rig_append(r, l, 10, 100);
        cr_assert_eq(log_seal(l), 0);
    }
    cr_assert_eq(log_drop_segment(l, 10), 0); /* lists the first, as the janitor does in its time */
    cr_assert_eq(log_truncate(l, 5), 0);
}

static void opens_behind_a_power_cut(uint32_t level, void (*work)(struct rig *r))
{
    struct rig r;
    struct log *l;
    int64_t start;

    rig_init(&r);
    rig_close(&r);
    r.opt.level = level;
    r.opt.boot_id = boots[0];
    rig_crash(&r, work);
    r.opt.boot_id = boots[1];
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0, "level %u", level);
    start = log_start(l);
    cr_assert_geq(start, 0);
    cr_assert_eq(log_end(l), start);
    rig_append(&r, l, 5, 100);
    cr_assert_eq(rig_check(l, start, start + 5), 5);
    log_close(l);
    rig_fini(&r);
}

Test(unmarked, a_log_that_was_cut_opens_behind_a_power_cut)
{
    for (uint32_t level = 1; level <= 2; level++) {
        opens_behind_a_power_cut(level, cut_in_a_listed_segment);
        opens_behind_a_power_cut(level, cut_below_its_start);
    }
}
