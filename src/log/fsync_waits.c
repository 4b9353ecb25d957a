#include "log/fsync_waits.h"

#include "log/private.h"

enum {
    LONG_WAIT_US = 5000, /* several times the fsync latency of a server SSD */
    HISTORY_BITS = 16,
    RECENT_US = 60000000,
};

struct fsync_waits *log_store_redis_waits(struct log_store *s)
{
    return &s->redis_waits;
}

static uint16_t recent_history(const struct fsync_waits *w, uint64_t now_us)
{
    return now_us > ALOADX(&w->sampled_us) + RECENT_US ? 0 : ALOADX(&w->history);
}

void fsync_waits_add(struct fsync_waits *w, uint64_t round, uint64_t began_us, uint64_t now_us)
{
    bool is_long = now_us - began_us >= LONG_WAIT_US;

    if (round <= ALOADX(&w->round))
        return;
    ASTOREX(&w->round, round);
    if (is_long)
        ASTOREX(&w->long_wait_us, now_us - began_us);
    ASTOREX(&w->history, (uint16_t)(recent_history(w, now_us) << 1 | is_long));
    ASTOREX(&w->sampled_us, now_us);
}

uint64_t fsync_waits_typical_us(const struct fsync_waits *w, uint64_t now_us)
{
    return __builtin_popcount(recent_history(w, now_us)) > HISTORY_BITS / 2 ? ALOADX(&w->long_wait_us) : 0;
}
