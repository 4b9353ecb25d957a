#include "partition/replica_lag_throttle.h"

#include "partition/private.h"

void partition_flow_next_window(struct partition *p)
{
    int64_t end = log_end(p->main);

    p->flow.bytes = 0;
    ASTOREX(&p->flow.target, MIN_OF(p->flow.window_start, end)); /* the log may have been truncated */
    p->flow.window_start = end;
}

int64_t partition_flow_committed(const struct partition *p)
{
    return log_hw(p->main);
}

static bool is_suspended(const struct partitions *ps)
{
    const struct partition *p = ALOAD(&ps->flow_stalled);

    return p != NULL && partition_writes(p) && log_hw(p->main) == ALOADX(&p->flow.stalled_at);
}

int64_t partition_flow_target(const struct partition *p)
{
    int64_t target = ALOADX(&p->flow.target);

    if (GM_LIKELY(log_hw(p->main) >= target) || target > log_end(p->main))
        return 0;
    return partition_writes(p) && log_replicated(p->main) && !is_suspended(p->ps) ? target : 0;
}

void partition_flow_stalled(struct partition *p)
{
    ASTOREX(&p->flow.stalled_at, log_hw(p->main));
    ASTORE(&p->ps->flow_stalled, p);
}
