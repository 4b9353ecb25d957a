/* Counts the messages published to each exchange and the queues that they reached. Each worker has a private
 * hash table. */
#ifndef GM_AMQP_STATS_EXCHANGE_COUNTERS_H
#define GM_AMQP_STATS_EXCHANGE_COUNTERS_H

#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

struct amqp_flow {
    struct map_slot exchange_id;
    uint64_t in, out;
};

struct amqp_flow *amqp_flow_add(struct amqp_worker *aw, uint64_t exchange_id);

static inline void amqp_flow_count(struct amqp_worker *aw, const struct amqp_route *route)
{
    struct amqp_flow *f = map_lookup(&aw->flows, route->exchange_id);

    if (GM_UNLIKELY(f == NULL))
        f = amqp_flow_add(aw, route->exchange_id);
    f->in++;
    f->out += route->unroutable ? 0 : route->count;
}

#endif
