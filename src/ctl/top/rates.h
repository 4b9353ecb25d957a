/* Computes the rates that top and stat show from two `GOMSG top` replies. No I/O.
 *
 * A rate covers the nodes that appear in both replies and did not restart in between. Unknown values are null
 * or omitted, never 0. schema.def lists the members. */
#ifndef GM_CTL_TOP_RATES_H
#define GM_CTL_TOP_RATES_H

#include <jansson.h>

/* {"totals", "nodes", "protocols", "topics", "queues", "groups"}, with at most `rows` topics, the
 * busiest first. `before` may be NULL. Owned. */
json_t *rates_of(const json_t *before, const json_t *now, size_t rows);

#endif
