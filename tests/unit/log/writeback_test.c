/* Who begins the write-back of long writes. This program's sync_file_range stands in for the C library's. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "rig.h"

enum { BATCH = 65536, BATCHES_A_MIB = 16 };

static _Thread_local bool is_writer;
static atomic_bool disk_is_busy;
static atomic_uint by_writer, by_others, within_pages;

int sync_file_range(int fd, off64_t offset, off64_t count, unsigned int flags)
{
    atomic_fetch_add(is_writer ? &by_writer : &by_others, 1);
    within_pages += (offset + count) % 65536 != 0;
    while (disk_is_busy && !is_writer)
        usleep(1000);
    return (int)syscall(SYS_sync_file_range, fd, offset, count, flags);
}

Test(writeback, a_writer_waits_for_the_disk_only_when_he_is_far_ahead_of_it, .timeout = 120)
{
    struct rig r;
    struct log *l;
    unsigned before;

    rig_init(&r);
    rig_close(&r);
    r.opt.segment_bytes = 1U << 30;
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0001/topic/a-0", 7);
    is_writer = true;
    disk_is_busy = true;
    rig_append(&r, l, 100 * BATCHES_A_MIB, BATCH);
    cr_assert_eq(by_writer, 0);
    rig_append(&r, l, 40 * BATCHES_A_MIB, BATCH);
    before = by_writer;
    cr_assert_gt(before, 0);
    disk_is_busy = false;
    while (by_others < 100)
        usleep(1000);
    rig_append(&r, l, 10 * BATCHES_A_MIB, BATCH);
    cr_assert_eq(by_writer, before, "the janitor has caught up");
    cr_assert_eq(within_pages, 0, "the page that is written next is left alone");
    log_close(l);
    rig_fini(&r);
}
