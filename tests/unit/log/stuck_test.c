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
static struct log *with_one_stuck(struct rig *r)
{
    struct log *l;

    rig_init(r);
    l = rig_log(r, LOG_QUEUE, queue, 1);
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
