/* Records how long Redis replies have recently waited for an fsync, with one sample per sync round.
 * Any thread. Concurrent samples can overwrite each other. */
#ifndef GM_LOG_FSYNC_WAITS_H
#define GM_LOG_FSYNC_WAITS_H

#include <stdint.h>

struct log_store;

struct fsync_waits {       /* all members are atomic */
    uint64_t round;        /* of the last sample */
    uint64_t sampled_us;   /* when it was taken */
    uint64_t long_wait_us; /* the latest long wait */
    uint16_t history;      /* one bit per sample, set for a long wait */
};

struct fsync_waits *log_store_redis_waits(struct log_store *s);
void fsync_waits_add(struct fsync_waits *w, uint64_t round, uint64_t began_us, uint64_t now_us);
/* Returns the latest long wait if most recent waits were long, and otherwise 0. */
uint64_t fsync_waits_typical_us(const struct fsync_waits *w, uint64_t now_us);

#endif
