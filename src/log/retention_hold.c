#include "log/retention_hold.h"

#include "base/clock.h"
#include "log/private.h"

#define DISK_LEFT_MIN (UINT64_C(1) << 30)

void log_hold_from(struct log *l, int64_t offset)
{
    ASTOREX(&l->hold_from, offset);
}

void log_hold_until(struct log *l, uint64_t mono_us)
{
    ASTOREX(&l->hold_until_s, (uint32_t)(mono_us / 1000000));
}

int64_t log_held_from(const struct log *l)
{
    static const enum engine engines[] = {
        [LOG_MAIN] = ENGINE_KEYS, [LOG_QUEUE] = ENGINE_QUEUES, [LOG_TOPIC] = ENGINE_TOPICS};
    uint64_t until_us = (uint64_t)ALOADX(&l->hold_until_s) * 1000000;

    if (until_us == 0 || clock_mono_us() > until_us ||
        log_store_engine_disk_left(l->store, engines[l->kind]) < DISK_LEFT_MIN)
        return INT64_MAX;
    return ALOADX(&l->hold_from);
}
