/* Counter samples for computing rates. Counters are sampled every few seconds and the last two samples are
 * kept. A rate is computed on request from a sample and the current value, so there is no per-message cost.
 * Pure. */
#ifndef GM_AMQP_STATS_RATES_H
#define GM_AMQP_STATS_RATES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { AMQP_SAMPLE_US = 5000000, AMQP_SPAN_MIN_US = 2000000 };

struct amqp_samples; /* free with mem_free; NULL before the first sample */

/* Does nothing if the last sample is recent. `count` must be the same on every call. */
void amqp_samples_add(struct amqp_samples **past, uint64_t now_us, const uint64_t *counters, size_t count);
/* Copies the latest sample that is old enough for a rate. Returns its age in ms, or 0 if there is none. */
uint64_t amqp_samples_get(const struct amqp_samples *past, uint64_t now_us, uint64_t *ret, size_t count);

/* at_us is the sample's time, or 0 if there is no sample. */
static inline bool amqp_sample_is_older(uint64_t at_us, uint64_t now_us, uint64_t age_us)
{
    return at_us != 0 && now_us >= at_us + age_us;
}

#endif
