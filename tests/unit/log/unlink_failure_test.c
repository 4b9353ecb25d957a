/* Segments that were dropped, and whose files the disk would not remove. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "log/private.h"
#include "rig.h"

static const char *const queue = "p-0001/queue/q";

static bool is_stuck(struct log_store *s)
{
    bool some;

    mutex_lock(&s->mutex);
    some = !list_empty(&s->stuck);
    mutex_unlock(&s->mutex);
    return some;
}

/* Three segments, of which the second is dropped and stays: a directory has its name. */
static struct log *leave_one_stuck(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    for (unsigned i = 0; i < 3; i++) {
        rig_append(r, l, 10, 100);
        cr_assert_eq(log_seal(l), 0);
    }
    cr_assert_eq(unlink(rig_segment(r, queue, 10)), 0);
    cr_assert_eq(mkdir(rig_segment(r, queue, 10), 0700), 0);
    cr_assert_eq(log_drop_segment(l, 10), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
    while (!is_stuck(r->s))
        usleep(1000);
    return l;
}

static struct log *with_one_stuck(struct rig *r)
{
    rig_init(r);
    return leave_one_stuck(r);
}

static void make_it_a_file(struct rig *r)
{
    cr_assert_eq(rmdir(rig_segment(r, queue, 10)), 0);
    cr_assert_eq(mknod(rig_segment(r, queue, 10), S_IFREG | 0600, 0), 0);
}

Test(stuck, a_cut_below_it_removes_it, .timeout = 60)
{
    struct rig r;
    struct log *l = with_one_stuck(&r);

    make_it_a_file(&r);
    cr_assert_eq(log_truncate(l, 5), 0);
    cr_assert_neq(access(rig_segment(&r, queue, 10), F_OK), 0);
    log_close(l);
    rig_fini(&r);
}

Test(stuck, a_cut_that_cannot_remove_it_fails, .timeout = 60)
{
    struct rig r;
    struct log *l = with_one_stuck(&r);

    cr_assert_eq(log_truncate(l, 5), ERR_IO);
    log_close(l);
    rig_fini(&r);
}

Test(stuck, the_next_start_removes_it_behind_a_stop_in_order_too, .timeout = 60)
{
    struct rig r;
    struct log *l = with_one_stuck(&r);

    log_close(l);
    rig_close(&r);
    make_it_a_file(&r);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 30);
    cr_assert_neq(access(rig_segment(&r, queue, 10), F_OK), 0);
    log_close(l);
    rig_fini(&r);
}

static const char *const topic = "p-0001/topic/t";

static void appended_behind_its_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 2);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_store_sync(r->s), 0);
    rig_append(r, l, 10, 100);
}

Test(stuck, a_stop_in_order_and_a_reboot_are_no_power_cut, .timeout = 60)
{
    static const uint8_t next_boot[16] = {2};
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, appended_behind_its_mark);
    rig_open(&r);
    log_close(leave_one_stuck(&r));
    rig_close(&r);
    make_it_a_file(&r);
    r.opt.boot_id = next_boot;
    rig_open(&r);
    cr_expect_not(log_store_power_lost(r.s));
    l = rig_log(&r, LOG_TOPIC, topic, 2);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 20);
    cr_assert_eq(rig_check(l, 0, 20), 20);
    log_close(l);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 30);
    cr_assert_neq(access(rig_segment(&r, queue, 10), F_OK), 0);
    log_close(l);
    rig_fini(&r);
}
