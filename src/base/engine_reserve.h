/* Divides one resource, memory or disk, among the engines.
 *
 * Any engine may use free space until only the reserve is left. The reserve has an equal share for each
 * engine, whatever that engine already holds, so the engine that keeps growing is the only one to run out.
 * Space that is freed later refills the shares, the least used first.
 *
 * A pure computation; the caller provides the measurements. */
#ifndef GM_BASE_ENGINE_RESERVE_H
#define GM_BASE_ENGINE_RESERVE_H

#include "base/engine_budget.h"

/* Starts zeroed. */
struct reserve {
    bool started;
    uint64_t used[ENGINES];  /* at the last update */
    uint64_t taken[ENGINES]; /* the part of `used` that came out of the reserve */
    uint64_t share;          /* of each engine */
    uint64_t unreserved;     /* free space beyond the reserve */
};

/* Each engine's share is `percent` of the space that the engines use or could use. `free_bytes` is negative
 * when `used` includes overcommitted space. */
void reserve_update(struct reserve *r, const uint64_t used[ENGINES], int64_t free_bytes, unsigned percent);
/* The usage at which the engine starts on its share. Its budget is that plus r->share. */
uint64_t reserve_threshold(const struct reserve *r, enum engine e);

#endif
