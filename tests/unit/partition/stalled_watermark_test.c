/* A partition whose high watermark stands, since its replicas are missing. */
#include <criterion/criterion.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "rig.h"

static void note_result(void *arg, int err)
{
    __atomic_store_n((int *)arg, err, __ATOMIC_RELEASE);
}

static int await(const int *result)
{
    while (__atomic_load_n(result, __ATOMIC_ACQUIRE) == 1)
        usleep(1000);
    return *result;
}

/* Snapshots are taken one at a time. The first try behind the watermark gives way to the other partition, and
 * the next one does not even begin. */
/* tier: slow */
Test(standing, a_watermark_does_not_keep_other_partitions_from_their_snapshots, .timeout = 60)
{
    int stands = 1, again = 1, other = 1;
    struct log *l;
    struct rig r;

    rig_init(&r, 2);
    rig_open(&r);
    l = partition_main_log(partitions_get(r.ps, 0));
    cr_assert_eq(rig_set_all(&r, 2, "committed"), 0);
    log_set_replicated(l, true, log_end(l));
    cr_assert_eq(rig_set_all(&r, 2, "not yet"), 0);
    partitions_snapshot(r.ps, 0, note_result, &stands);
    partitions_snapshot(r.ps, 0, note_result, &again);
    partitions_snapshot(r.ps, 1, note_result, &other);
    cr_assert_eq(await(&other), 0);
    cr_assert_eq(await(&stands), ERR_TIMEOUT);
    cr_assert_eq(await(&again), ERR_TIMEOUT);
    log_set_hw(l, log_end(l));
    again = 1;
    partitions_snapshot(r.ps, 0, note_result, &again);
    cr_assert_eq(await(&again), 0);
    rig_close(&r);
    rig_fini(&r);
}
