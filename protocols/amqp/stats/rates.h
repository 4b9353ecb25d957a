/* Rates. Counters are noted every few seconds, and the last two notes are kept. A rate is the way from
 * one of them to the counter as it is when somebody asks, so a message costs nothing for it. Pure. */
#ifndef GM_AMQP_STATS_RATES_H
#define GM_AMQP_STATS_RATES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { AMQP_NOTE_EVERY_US = 5000000, AMQP_SPAN_MIN_US = 2000000 };

struct amqp_samples; /* mem_free frees it; NULL: nothing was noted */

/* Does nothing if the last note is recent. `count` is the same each time. */
void amqp_samples_note(struct amqp_samples **past, uint64_t now_us, const uint64_t *counters, size_t count);
/* Copies the latest note that is old enough for a rate, and returns its age in ms; 0: there is none. */
uint64_t amqp_samples_recall(const struct amqp_samples *past, uint64_t now_us, uint64_t *ret, size_t count);

/* Of a note at this time; 0: none was made. */
static inline bool amqp_note_is_older(uint64_t at_us, uint64_t now_us, uint64_t age_us)
{
    return at_us != 0 && now_us >= at_us + age_us;
}

#endif
