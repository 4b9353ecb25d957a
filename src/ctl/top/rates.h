/* What top and stat show: two answers to `GOMSG top` made into rates. Pure.
 *
 * A rate is of the nodes that told both times and were not restarted between. What is not known is
 * null or left out, never 0. schema.def names the members. */
#ifndef GM_CTL_TOP_RATES_H
#define GM_CTL_TOP_RATES_H

#include <jansson.h>

/* {"totals", "nodes", "protocols", "topics", "queues", "groups"}, with at most `rows` topics, the
 * busiest first. `before` may be NULL. Owned. */
json_t *rates_of(const json_t *before, const json_t *now, size_t rows);

#endif
