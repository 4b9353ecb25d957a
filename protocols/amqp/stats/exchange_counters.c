#include "protocols/amqp/stats/exchange_counters.h"

static bool exchange_exists(const void *entry, const void *view)
{
    return topo_exchange_by_id(view, map_key(entry)) != NULL;
}

/* Drops deleted exchanges first, so that short-lived ones do not grow the table. */
struct amqp_flow *amqp_flow_add(struct amqp_worker *aw, uint64_t exchange_id)
{
    if (map_is_full(&aw->flows))
        map_rebuild(&aw->flows, exchange_exists, topology_view(aw->front->o.topology));
    __atomic_store_n(&aw->has_flows, true, __ATOMIC_RELAXED);
    return map_insert(&aw->flows, exchange_id, sizeof(struct amqp_flow));
}

struct report {
    const struct amqp_worker *aw;
    struct buf *out;
};

static void put_counters(struct worker *w, void *arg)
{
    const struct report *t = arg;

    (void)w;
    for (const struct amqp_flow *f = NULL; (f = map_next(&t->aw->flows, f)) != NULL;) {
        buf_put_uvarint(t->out, map_key(&f->exchange_id));
        buf_put_uvarint(t->out, f->in);
        buf_put_uvarint(t->out, f->out);
    }
}

void amqp_front_flows(const struct amqp_front *f, struct buf *out)
{
    for (unsigned i = 0; i < workers_count(f->o.workers); i++)
        if (__atomic_load_n(&f->workers[i].has_flows, __ATOMIC_RELAXED))
            worker_run(f->workers[i].worker, put_counters, &(struct report){&f->workers[i], out});
}
