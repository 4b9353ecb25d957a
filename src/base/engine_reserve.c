#include "base/engine_reserve.h"

#include <stddef.h>

#include "base/check.h"

/* When something else takes the free space, the shares shrink, but not below these: the node-wide limit
 * reports that case. */
#define SHARE_MIN (UINT64_C(1) << 20)
#define SHARE_SHRINK_MAX 4

static void refill_shares(struct reserve *r)
{
    for (unsigned round = 0; round < ENGINES; round++) {
        uint64_t *least = NULL, bytes;

        for (enum engine e = 0; e < ENGINES; e++)
            if (r->taken[e] != 0 && (least == NULL || r->taken[e] < *least))
                least = &r->taken[e];
        if (least == NULL)
            return;
        bytes = MIN_OF(*least, r->unreserved);
        *least -= bytes;
        r->unreserved -= bytes;
    }
}

void reserve_update(struct reserve *r, const uint64_t used[ENGINES], int64_t free_bytes, unsigned percent)
{
    uint64_t deficit = free_bytes < 0 ? (uint64_t)-free_bytes : 0;
    uint64_t capacity = free_bytes < 0 ? 0 : (uint64_t)free_bytes, available = capacity, full_share;

    for (enum engine e = 0; e < ENGINES; e++) {
        uint64_t outside = r->started ? r->used[e] - r->taken[e] : used[e];

        r->used[e] = used[e];
        r->taken[e] = used[e] - MIN_OF(used[e], outside);
        capacity += used[e];
        available += r->taken[e];
    }
    r->started = true;
    capacity -= MIN_OF(capacity, deficit);
    available -= MIN_OF(available, deficit);
    full_share = capacity / 100 * percent;
    r->share = MIN_OF(full_share, (available + ENGINES - 1) / ENGINES);
    r->share = MAX_OF(r->share, MAX_OF(full_share / SHARE_SHRINK_MAX, SHARE_MIN));
    r->unreserved = available - MIN_OF(available, ENGINES * r->share);
    refill_shares(r);
}

uint64_t reserve_threshold(const struct reserve *r, enum engine e)
{
    return r->used[e] - r->taken[e] + r->unreserved;
}
