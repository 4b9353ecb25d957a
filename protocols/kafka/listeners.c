/* Named listeners (kafka.listeners). A client that connects through one is given each node's advertised
 * address for the listener of the same name, so clients inside and outside a container network can use one
 * cluster. Each node stores its listeners in the topology as lslices in the setting
 * "kafka_listeners.<node>". */
#include "protocols/kafka/listeners.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"

enum { SETTING_SIZE = 32 };

void kafka_listeners_init(struct kafka_front *f)
{
    const struct config *cfg = f->options.config;

    f->listeners = mem_calloc((size_t)cfg->kafka_listeners.count + 1, sizeof(*f->listeners));
    for (unsigned i = 0; i < cfg->kafka_listeners.count; i++) {
        MAGIC_INIT(&f->listeners[i], KAFKA_LISTENER_MAGIC);
        f->listeners[i].front = f;
        CHECK(config_listener_at(cfg, i, &f->listeners[i].is) == NULL);
        buf_put_lslice(&f->listener_items, slice_str(cfg->kafka_listeners.items[i]));
    }
}

void kafka_listeners_fini(struct kafka_front *f)
{
    mem_free(f->listeners);
    buf_fini(&f->listener_items);
}

void *kafka_front_listener_arg(struct kafka_front *f, const char *address)
{
    for (struct kafka_listener *l = f->listeners; l->front != NULL; l++)
        if (slice_eq(l->is.listen, slice_str(address)))
            return l;
    return f;
}

void kafka_listener_enter(struct kafka_session *s, void *arg)
{
    s->listener = *(const uint32_t *)arg == KAFKA_LISTENER_MAGIC ? arg : NULL;
    s->front = s->listener != NULL ? s->listener->front : arg;
}

static const char *setting_of(uint32_t node, char name[SETTING_SIZE])
{
    snprintf(name, SETTING_SIZE, "kafka_listeners.%u", node);
    return name;
}

bool kafka_listener_endpoint(const struct kafka_session *s, int32_t node, struct kafka_endpoint *ret)
{
    char name[SETTING_SIZE];
    struct slice items = node == kafka_node_id(s)
                             ? buf_slice(&s->front->listener_items)
                             : topo_config(kafka_view(s), setting_of((uint32_t)node, name));
    struct config_listener l;

    if (items.len == 0)
        return false;
    for (struct reader r = reader_of(items); reader_left(&r) != 0 && !r.bad;)
        if (config_listener_parse(reader_lslice(&r), &l) && slice_eq(l.name, s->listener->is.name)) {
            memcpy(ret->host, l.advertised.host, sizeof(ret->host));
            ret->port = l.advertised.port;
            return true;
        }
    return false;
}

void kafka_listeners_tick(struct kafka_front *f, struct worker *w)
{
    const struct topology *v = topology_view(f->options.topology);
    uint32_t node = topology_node_id(f->options.topology);
    struct topology_proposal *p;
    char name[SETTING_SIZE];

    if (node == 0 || v->total_partitions == 0) /* this node has not received the topology yet */
        return;
    if (worker_now_us(w) < f->listeners_again_us ||
        slice_eq(topo_config(v, setting_of(node, name)), buf_slice(&f->listener_items)))
        return;
    f->listeners_again_us = worker_now_us(w) + TOPOLOGY_PROPOSE_MS * 1000ull;
    p = mem_zalloc(sizeof(*p));
    p->done = topology_proposal_free;
    if (f->listener_items.len == 0)
        topo_cmd_config_delete(&p->command, slice_str(name));
    else
        topo_cmd_config_put(&p->command, slice_str(name), buf_slice(&f->listener_items));
    topology_propose(f->options.topology, p);
}
