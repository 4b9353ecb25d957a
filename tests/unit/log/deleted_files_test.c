/* Files that are deleted under an open store. The tests take the lookout's turns themselves. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <unistd.h>

#include "base/err.h"
#include "log/detect_deleted.h"
#include "rig.h"

#define DIR "p-0001/topic/a-0"

static void turn(struct rig *r)
{
    deleted_files_check(&(struct deleted_files){.due_us = 1}, r->s);
}

Test(lookout, a_sealed_segment_makes_its_log_suspect_and_the_active_one_fails_it)
{
    struct log_segment_info segs[2];
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, DIR, 7);
    rig_append(&r, l, 1500, 1000);
    cr_assert_eq(log_segments(l, segs, 2), 2);
    cr_assert_eq(unlink(rig_segment(&r, DIR, segs[0].base)), 0);
    turn(&r);
    cr_assert(log_suspect(l) && log_failed(l) == 0);
    cr_assert_eq(unlink(rig_segment(&r, DIR, segs[1].base)), 0);
    turn(&r);
    cr_assert_eq(log_failed(l), ERR_CORRUPT);
    log_close(l);
    rig_fini(&r);
}

static bool done;

static void *keep_looking(void *r)
{
    while (!__atomic_load_n(&done, __ATOMIC_ACQUIRE))
        turn(r);
    return NULL;
}

Test(lookout, what_the_store_removes_itself_is_no_damage)
{
    pthread_t thread;
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, DIR, 7);
    cr_assert_eq(pthread_create(&thread, NULL, keep_looking, &r), 0);
    for (int i = 0; i < 10; i++) {
        rig_append(&r, l, 25, 100000);
        cr_assert_eq(log_truncate(l, log_end(l) - 12), 0);
        cr_assert_eq(log_advance_start(l, log_end(l) - 1), 0);
        cr_assert_eq(log_store_sync(r.s), 0);
        cr_assert(!log_suspect(l) && log_failed(l) == 0);
        cr_assert_eq(i % 2 == 0 ? log_restart_at(l, log_end(l) + 5) : log_begin_anew(l, true), 0);
    }
    __atomic_store_n(&done, true, __ATOMIC_RELEASE);
    cr_assert_eq(pthread_join(thread, NULL), 0);
    cr_assert(!log_suspect(l) && log_failed(l) == 0);
    log_close(l);
    rig_fini(&r);
}
