/* RabbitMQ's publish metrics that events.def does not cover: message sizes, bytes and routed copies. On the
 * session's worker. */
#ifndef GM_AMQP_STATS_PUBLISH_COUNTERS_H
#define GM_AMQP_STATS_PUBLISH_COUNTERS_H

#include "metrics/metrics.h"

/* One counter per size bucket. Buckets and label spellings match RabbitMQ, because its dashboard selects by
 * them. */
#define AMQP_SIZES_METRIC "gomsg_amqp_messages_by_size_total"
#define AMQP_SIZES(X)                                                                                        \
    X(100, "100.0")                                                                                          \
    X(1000, "1000.0")                                                                                        \
    X(10000, "10000.0")                                                                                      \
    X(100000, "100000.0")                                                                                    \
    X(1000000, "1e+06")                                                                                      \
    X(10000000, "1e+07")                                                                                     \
    X(50000000, "5e+07")                                                                                     \
    X(100000000, "1e+08")                                                                                    \
    X(UINT64_MAX, "+Inf")

extern const struct metrics_family *amqp_sizes;

void amqp_sizes_register(void);

static inline void amqp_count_publish(uint64_t body_bytes, uint32_t queues)
{
#define X(bytes, text) bytes,
    static const uint64_t bounds[] = {AMQP_SIZES(X)};
#undef X
    unsigned i = 0;

    while (body_bytes > bounds[i])
        i++;
    metrics_count(amqp_sizes, i, 1);
    metrics_add(METRIC_AMQP_BODY_BYTES, body_bytes);
    metrics_add(METRIC_AMQP_ROUTED, queues);
}

#endif
