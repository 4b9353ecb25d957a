/* See still.h. */
#include "partition/still.h"

#include "base/clock.h"
#include "base/mem.h"
#include "partition/private.h"

/* The analysis cannot follow a set of locks. */
bool partitions_hold_still(struct partitions *ps, const uint32_t *indexes, uint32_t n,
                           uint32_t timeout_ms) NO_THREAD_SAFETY_ANALYSIS
{
    uint64_t until_ns = clock_mono_ns() + (uint64_t)timeout_ms * 1000000;

    for (uint32_t i = 0; i < n; i++) {
        if (!futex_lock_take_until(&ps->all[indexes[i]].lock, until_ns)) {
            partitions_let_go(ps, indexes, i);
            return false;
        }
    }
    return true;
}

void partitions_let_go(struct partitions *ps, const uint32_t *indexes, uint32_t n) NO_THREAD_SAFETY_ANALYSIS
{
    while (n > 0)
        partition_unlock(&ps->all[indexes[--n]]);
}

int partition_snapshot_start(const struct partition *p, int64_t *ret)
{
    char *dir = partition_kv_dir(p);
    int err = partition_newest_snapshot(dir, ret);

    mem_free(dir);
    return err;
}
