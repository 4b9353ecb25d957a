/* Sums a protocol's metrics (struct metrics_protocol) over its commands. Any thread. */
#ifndef GM_METRICS_PROTOCOL_TOTALS_H
#define GM_METRICS_PROTOCOL_TOTALS_H

#include "metrics/metrics.h"

struct metrics_totals {
    uint64_t bytes_in, bytes_out, errors;
    struct hist latency;
};

/* `except` names a command to exclude. */
void metrics_protocol_totals(const char *protocol, const char *except, struct metrics_totals *ret);

#endif
