/* Which partitions give room, and who does the work. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "partition/memory_accounting.h"
#include "partition/private.h"
#include "rig.h"

static void set_policy(struct partitions *ps, enum kv_policy policy)
{
    partitions_set_eviction_policies(ps, &(struct pool_policies){.of[MEMORY_POOL_SHARED] = (uint8_t)policy});
}

static bool evict_by(struct partitions *ps, enum kv_policy policy, uint64_t over)
{
    set_policy(ps, policy);
    return partitions_evict(ps, MEMORY_POOL_SHARED, over);
}

enum { KEYS = 3000, SOON = 1000000000, LATE = 2000000000 };

/* Keys that end by and by from `first` seconds of wall clock on. */
static void fill(struct partition *p, int64_t first_ms, int n)
{
    char key[20];

    for (int i = 0; i < n; i += 100) {
        struct partition_guard g;

        cr_assert_eq(rig_enter(p, &g), 0);
        for (int k = i; k < i + 100; k++)
            cr_assert_eq(kv_string_set(&g.kv, slice_of(key, (size_t)sprintf(key, "k%d", k)),
                                       slice_str("value"), g.kv.now_ms + first_ms + k),
                         0);
        cr_assert_eq(partition_leave(&g), 0);
    }
}

static uint64_t keys_in(struct rig *r, uint32_t i)
{
    struct partition_info info;

    partition_info(partitions_get(r->ps, i), &info);
    cr_assert_eq(info.keys + info.evicted_total, KEYS);
    return info.keys;
}

static void wait_until_paid(struct rig *r)
{
    while (ALOADX(&r->ps->pools[MEMORY_POOL_SHARED].owed) > 0)
        usleep(1000);
    usleep(2000); /* for the hold that paid it */
}

Test(evict, the_ripest_keys_go_whichever_partition_has_them)
{
    struct rig r;
    uint64_t state;

    rig_init(&r, 3);
    r.po.kv.forms.evict_samples = 63;
    rig_open(&r);
    fill(partitions_get(r.ps, 0), LATE, KEYS);
    fill(partitions_get(r.ps, 1), SOON, KEYS);
    fill(partitions_get(r.ps, 2), LATE, KEYS);
    cr_assert_not(evict_by(r.ps, KV_VOLATILE_TTL, 0));
    cr_assert_not(evict_by(r.ps, KV_NOEVICTION, 1000));
    cr_assert(evict_by(r.ps, KV_VOLATILE_TTL, KEYS / 2 * 48));
    wait_until_paid(&r);
    cr_assert_eq(keys_in(&r, 0), KEYS);
    cr_assert_lt(keys_in(&r, 1), KEYS);
    cr_assert_gt(keys_in(&r, 1), 0);
    cr_assert_eq(keys_in(&r, 2), KEYS);
    state = rig_state(&r);
    rig_close(&r);
    rig_open(&r);
    cr_assert_eq(rig_state(&r), state, "what was evicted is back");
    cr_assert(evict_by(r.ps, KV_ALLKEYS_RANDOM, UINT64_MAX));
    while (evict_by(r.ps, KV_ALLKEYS_RANDOM, UINT64_MAX))
        usleep(1000);
    rig_close(&r);
    rig_fini(&r);
}

Test(evict, options_that_a_transaction_replaces_evict_nothing)
{
    struct rig r;

    rig_init(&r, 1);
    rig_open(&r);
    fill(partitions_get(r.ps, 0), LATE, KEYS);
    partitions_set_paused(r.ps, PAUSED_LONG_TRANSACTION, true);
    cr_assert(evict_by(r.ps, KV_ALLKEYS_RANDOM, UINT64_MAX));
    partitions_set_paused(r.ps, PAUSED_LONG_TRANSACTION, false);
    (void)partitions_evict_round(r.ps, true);
    cr_assert_eq(keys_in(&r, 0), KEYS);

    partitions_limit_memory(r.ps, MEMORY_POOL_SHARED, 1);
    set_policy(r.ps, KV_ALLKEYS_LRU);
    fill(partitions_get(r.ps, 0), SOON, KEYS);
    cr_assert_not(partitions_exceed_memory(r.ps, MEMORY_POOL_SHARED), "the limit of the former policy");
    rig_close(&r);
    rig_fini(&r);
}

Test(evict, a_follower_removes_nothing_by_itself)
{
    struct partition *p;
    struct rig r;

    rig_init(&r, 1);
    r.po.clustered = true;
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    partition_set_role(p, PARTITION_OPENING, 1);
    partition_set_role(p, PARTITION_LEADER, 1);
    fill(p, LATE, KEYS);
    partition_set_role(p, PARTITION_FOLLOWER, 2);
    cr_assert_not(evict_by(r.ps, KV_ALLKEYS_RANDOM, UINT64_MAX));
    usleep(50000);
    cr_assert_eq(keys_in(&r, 0), KEYS);
    rig_close(&r);
    rig_fini(&r);
}

Test(evict, an_added_partition_counts_uses_like_the_others)
{
    struct rig r;

    rig_init(&r, 1);
    rig_open(&r);
    set_policy(r.ps, KV_ALLKEYS_LFU);
    partitions_grow(r.ps, 2);
    set_policy(r.ps, KV_ALLKEYS_LFU);
    cr_assert(kv_counts_uses(partitions_get(r.ps, 1)->kv, 0));
    rig_close(&r);
    rig_fini(&r);
}
