/* What is asked of mapped logs: with pages of 64 KiB, as some kernels for ARM and POWER have them
 * (pretended), and at the end of a mapping, behind which anything may lie. */
#include <criterion/criterion.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "rig.h"

enum { PRETENDED = 65536, POPULATE_WRITE = 23 };

static uint8_t *mapped; /* the log's, from the last mmap of a file */
static size_t mapped_len;
static unsigned asked, misplaced, behind;

static void look_at(const void *at, size_t len)
{
    size_t from = (size_t)((const uint8_t *)at - mapped);

    if (mapped == NULL || from >= mapped_len)
        return;
    asked++;
    misplaced += from % PRETENDED != 0;
    behind += from + len > mapped_len;
}

/* These stand before libc's for the libraries under test. */
void *mmap(void *at, size_t len, int prot, int flags, int fd, off_t offset)
{
    void *p = (void *)syscall(SYS_mmap, at, len, prot, flags, fd, offset);

    if (fd >= 0 && (flags & MAP_SHARED) != 0 && (prot & PROT_WRITE) != 0)
        mapped = p, mapped_len = len;
    return p;
}

int msync(void *at, size_t len, int flags)
{
    look_at(at, len);
    return (int)syscall(SYS_msync, at, len, flags);
}

int madvise(void *at, size_t len, int advice)
{
    if (advice == POPULATE_WRITE || advice == MADV_DONTNEED)
        look_at(at, len);
    return (int)syscall(SYS_madvise, at, len, advice);
}

Test(log, mapped_logs_work_with_larger_pages)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.page_size = PRETENDED;
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0001/topic/a-0", 7);
    for (int i = 0; i < 20; i++) {
        rig_append(&r, l, 200, 1000);
        cr_assert_eq(log_store_sync(r.s), 0);
    }
    cr_assert_gt(asked, 20);
    cr_assert_eq(misplaced, 0);
    cr_assert_eq(rig_check(l, 0, 4000), 4000);
    log_close(l);
    rig_fini(&r);
}

Test(log, a_batch_larger_than_a_segment_behind_a_mapped_tail_harms_no_memory)
{
    struct rig r;
    struct log *l;
    struct log_store_stats st;

    rig_init(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    rig_append(&r, l, 200, 100);
    cr_assert_eq(log_seal(l), 0); /* the next segment is mapped and empty */
    cr_assert_eq(log_store_sync(r.s), 0);
    log_store_stats(r.s, &st);
    cr_assert_eq(st.hot_logs, 1);
    rig_append(&r, l, 1, 3 << 20);
    (void)log_store_sync(r.s);
    cr_assert_eq(behind, 0);
    cr_assert_eq(rig_check(l, 0, 201), 201);
    log_close(l);
    rig_fini(&r);
}
