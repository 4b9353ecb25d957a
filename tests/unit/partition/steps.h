/* Steps that the partition and snapshot tests share. Unlike rig.h, they need Criterion. */
#ifndef GM_TESTS_UNIT_PARTITION_STEPS_H
#define GM_TESTS_UNIT_PARTITION_STEPS_H

#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "rig.h"

static inline void fill(struct rig *r, int n, const char *tag)
{
    char k[40], v[60];

    for (int i = 0; i < n; i++) {
        snprintf(k, sizeof(k), "%s:%d", tag, i);
        snprintf(v, sizeof(v), "value of %s %d", tag, i);
        cr_assert_eq(rig_set(r, k, v), 0);
    }
}

static inline void wait_open(struct rig *r)
{
    for (uint32_t i = 0; i < r->po.count; i++) {
        struct partition *p = partitions_get(r->ps, i);

        for (int n = 0; n < 5000 && partition_state(p) == PARTITION_RECOVERING; n++)
            usleep(1000);
        cr_assert_eq(partition_state(p), PARTITION_OPEN);
    }
}

struct waited {
    int err;
    bool done; /* atomic */
};

static inline void snapshot_done(void *arg, int err)
{
    struct waited *w = arg;

    w->err = err;
    __atomic_store_n(&w->done, true, __ATOMIC_RELEASE);
}

static inline int snapshot(struct rig *r, uint32_t index)
{
    struct waited w = {0, false};

    partitions_snapshot(r->ps, index, snapshot_done, &w);
    for (int n = 0; n < 20000 && !__atomic_load_n(&w.done, __ATOMIC_ACQUIRE); n++)
        usleep(1000);
    cr_assert(w.done);
    return w.err;
}

#endif
