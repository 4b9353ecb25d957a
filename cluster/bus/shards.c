/* Runs the handler of a received message on the right data worker; see shards.h. */
#include "cluster/bus/shards.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "cluster/bus/private.h"
#include "io/loop_watch.h"

struct passed_message {
    struct mail mail;
    struct bus *bus;
    const struct handler *handler;
    struct bus_request *request; /* NULL: a one-way message */
    struct bus_peer from;
    char address[HELLO_ADDRESS_MAX + 1];
    size_t len;
    uint8_t payload[];
};

unsigned bus_shard_count(const struct bus *b)
{
    return b->slot_count - BUS_DATA;
}

struct worker *bus_shard_worker(const struct bus *b, unsigned shard)
{
    CHECK(shard < bus_shard_count(b));
    return b->workers[BUS_DATA + shard];
}

unsigned bus_current_shard(const struct bus *b)
{
    const struct worker *w = worker_current();
    unsigned first = worker_index(b->workers[BUS_DATA]);

    if (w == NULL || worker_index(w) < first || worker_index(w) - first >= bus_shard_count(b))
        return BUS_SHARDS_MAX;
    return worker_index(w) - first;
}

void bus_handle_sharded(struct bus *b, enum bus_type type, bus_router *route, bus_handler *fn, void *arg)
{
    CHECK(bus_row(type)->channel == BUS_DATA);
    bus_handle(b, type, fn, arg);
    b->handlers[type].sharded = true;
    b->handlers[type].route = route;
}

static void on_passed_message(struct worker *w, struct mail *mail)
{
    struct passed_message *m = CONTAINER_OF(mail, struct passed_message, mail);

    (void)w;
    LOOP_WATCH("bus message", bus_type_name((enum bus_type)(m->handler - m->bus->handlers)));
    if (!m->bus->closing) /* bus_close frees unanswered requests */
        m->handler->fn(m->handler->arg, &m->from, m->request, slice_of(m->payload, m->len));
    mem_free(m);
}

static struct worker *choose_worker(const struct link *l, const struct handler *h, struct slice payload)
{
    if (!h->sharded)
        return l->bus->workers[l->channel];
    return h->route == NULL ? l->worker : bus_shard_worker(l->bus, h->route(h->arg, payload));
}

void shards_dispatch(struct link *l, const struct handler *h, struct bus_request *r, struct slice payload)
{
    struct worker *w = choose_worker(l, h, payload);
    struct passed_message *m;

    if (w == l->worker) {
        h->fn(h->arg, &l->who, r, payload);
        return;
    }
    m = mem_alloc(sizeof(*m) + payload.len);
    *m = (struct passed_message){
        .bus = l->bus, .handler = h, .request = r, .from = l->who, .len = payload.len};
    snprintf(m->address, sizeof(m->address), "%s", l->who_address);
    m->from.address = m->address;
    if (payload.len != 0)
        memcpy(m->payload, payload.data, payload.len);
    m->mail.deliver = on_passed_message;
    worker_post(w, &m->mail);
}
