/* What clients have published to each exchange, and how many queues that reached. Each worker counts
 * in a table of its own, which only it touches. */
#ifndef GM_AMQP_STATS_EXCHANGE_COUNTERS_H
#define GM_AMQP_STATS_EXCHANGE_COUNTERS_H

#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

struct amqp_flow {
    uint64_t exchange_id; /* 0: a free place */
    uint64_t in, out;
};

struct amqp_flows {
    size_t mask, count;
    struct amqp_flow places[]; /* half of them are free at least */
};

/* Its own place, or the free one where it belongs. */
static inline struct amqp_flow *amqp_flow_place(struct amqp_flows *t, uint64_t exchange_id)
{
    size_t at = (size_t)(exchange_id * 0x9e3779b97f4a7c15u >> 32) & t->mask;

    while (GM_UNLIKELY(t->places[at].exchange_id != exchange_id) && t->places[at].exchange_id != 0)
        at = (at + 1) & t->mask;
    return &t->places[at];
}

struct amqp_flow *amqp_flow_add(struct amqp_worker *aw, uint64_t exchange_id);

static inline void amqp_flow_count(struct amqp_worker *aw, const struct amqp_route *route)
{
    struct amqp_flow *f = aw->flows == NULL ? NULL : amqp_flow_place(aw->flows, route->exchange_id);

    if (GM_UNLIKELY(f == NULL || f->exchange_id == 0))
        f = amqp_flow_add(aw, route->exchange_id);
    f->in++;
    f->out += route->unroutable ? 0 : route->count;
}

#endif
