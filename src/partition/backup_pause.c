/* Locks a set of partitions for a backup. See backup_pause.h. */
#include "partition/backup_pause.h"

#include "base/clock.h"
#include "base/mem.h"
#include "partition/private.h"

/* The thread-safety analysis cannot follow a set of locks. */
bool partitions_quiesce(struct partitions *ps, const uint32_t *indexes, uint32_t n,
                        uint32_t timeout_ms) NO_THREAD_SAFETY_ANALYSIS
{
    uint64_t until_ns = clock_mono_ns() + (uint64_t)timeout_ms * 1000000;

    for (uint32_t held = 0; held < n;) {
        struct partition *p = &ps->all[indexes[held]];

        if (!futex_lock_take_until(&p->lock, until_ns)) {
            partitions_unquiesce(ps, indexes, held);
            return false;
        }
        held++;
        if (!keys_are_reserved(p))
            continue;
        /* A suspended script may already have appended to topics. Wait for it without holding any lock. */
        partitions_unquiesce(ps, indexes, held);
        held = 0;
        if (clock_mono_ns() >= until_ns || !futex_lock_take_until(&p->reservation, until_ns))
            return false;
        futex_lock_release(&p->reservation);
    }
    return true;
}

void partitions_unquiesce(struct partitions *ps, const uint32_t *indexes,
                          uint32_t n) NO_THREAD_SAFETY_ANALYSIS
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
