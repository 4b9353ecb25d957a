#include "protocols/amqp/stats/exchange_counters.h"

#include "base/mem.h"

enum { PLACES_MIN = 16 };

static bool lives(const struct topology *v, const struct amqp_flow *f)
{
    return f->exchange_id != 0 && topo_exchange_by_id(v, f->exchange_id) != NULL;
}

/* Deleted exchanges are forgotten here, so the table does not grow with those that come and go. */
static void make_room(struct amqp_worker *aw)
{
    const struct topology *v = topology_view(aw->front->o.topology);
    struct amqp_flows *old = aw->flows, *t;
    size_t old_places = old == NULL ? 0 : old->mask + 1, count = 0, places = PLACES_MIN;

    for (size_t i = 0; i < old_places; i++) {
        if (lives(v, &old->places[i]))
            old->places[count++] = old->places[i];
    }
    while (places < 3 * count)
        places *= 2;
    t = mem_zalloc(sizeof(*t) + places * sizeof(t->places[0]));
    t->mask = places - 1;
    t->count = count;
    for (size_t i = 0; i < count; i++)
        *amqp_flow_place(t, old->places[i].exchange_id) = old->places[i];
    __atomic_store_n(&aw->flows, t, __ATOMIC_RELAXED);
    mem_free(old);
}

struct amqp_flow *amqp_flow_add(struct amqp_worker *aw, uint64_t exchange_id)
{
    struct amqp_flow *f;

    if (aw->flows == NULL || 2 * aw->flows->count > aw->flows->mask)
        make_room(aw);
    f = amqp_flow_place(aw->flows, exchange_id);
    f->exchange_id = exchange_id;
    aw->flows->count++;
    return f;
}

struct telling {
    const struct amqp_worker *aw;
    struct buf *out;
};

static void tell(struct worker *w, void *arg)
{
    const struct telling *t = arg;
    const struct amqp_flows *flows = t->aw->flows;

    (void)w;
    for (const struct amqp_flow *f = flows->places; f <= flows->places + flows->mask; f++) {
        if (f->exchange_id == 0)
            continue;
        buf_put_uvarint(t->out, f->exchange_id);
        buf_put_uvarint(t->out, f->in);
        buf_put_uvarint(t->out, f->out);
    }
}

void amqp_front_flows(const struct amqp_front *f, struct buf *out)
{
    for (unsigned i = 0; i < workers_count(f->o.workers); i++)
        if (__atomic_load_n(&f->workers[i].flows, __ATOMIC_RELAXED) != NULL)
            worker_run(f->workers[i].worker, tell, &(struct telling){&f->workers[i], out});
}
