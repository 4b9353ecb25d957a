#include "server/replica_listeners.h"

#include <stdio.h>

#include "base/address.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
#include "config/listener_policies.h"
#include "io/periodic.h"
#include "protocols/resp/replica_address.h"
#include "server/database_ports.h"
#include "server/internal.h"
#include "server/listeners.h"
#include "server/node_setting.h"

enum { CHECK_MS = 100, AUTOMATIC_OFFSET = 10000 };

/* Used on worker 0. */
struct replica_listeners {
    struct server *server; /* borrowed */
    struct io_timer timer;
    bool tried, is_open;
    struct node_setting setting, database_ports;
};

/* An advertised address suggests a port mapping, which would lack the new port. Without logins, a firewall
 * may be all that protects the keys. */
static uint16_t offset_of(const struct config *c)
{
    if (c->resp_replica_port_offset >= 0)
        return (uint16_t)c->resp_replica_port_offset;
    if (c->resp_advertise[0] != '\0' || c->resp_tls_advertise[0] != '\0' || config_is_open(c))
        return 0;
    return AUTOMATIC_OFFSET;
}

static int open_beside(struct server *s, const struct server_listener *base, const char *configured,
                       uint16_t offset)
{
    struct listener_options options = {.ops = replica_conn_ops(s->resp),
                                       .arg = s->resp,
                                       .max_connections =
                                           (uint32_t)CONFIG_GET(s->config, resp_max_connections),
                                       .refuse = resp_refuse_text,
                                       .tls = base->tls ? s->tls : NULL,
                                       .policy = config_policy_of(s->config, "resp", base->tls, configured)};
    unsigned port = listener_port(base->listener) + offset;
    struct listener *l;
    struct address a;
    char *address;
    int err;

    if (address_parse(configured, &a) != 0 || a.is_unix)
        return 0;
    options.address = address = listener_join_address(a.host, port);
    err = port > UINT16_MAX ? ERR_RANGE : listener_open(s->workers, &options, &l);
    if (err == 0)
        server_add_listener(s, l, "replica", base->tls);
    else
        diag_warn("the replica address cannot be opened; Redis clients will see no replica on this node",
                  "address=%s option=resp.replica_port_offset err=\"%s\"", address, err_text(err));
    mem_free(address);
    return err;
}

static bool open_all(struct server *s, uint16_t offset)
{
    const struct config_list *plain = &s->config->resp_listen, *secure = &s->config->resp_tls_listen;

    for (unsigned i = 0; i < plain->count + secure->count; i++) {
        const char *configured = i < plain->count ? plain->items[i] : secure->items[i - plain->count];

        if (open_beside(s, &s->listeners[FIRST_RESP_LISTENER + i], configured, offset) != 0)
            return false;
    }
    return plain->count + secure->count != 0;
}

static void check(struct worker *w, struct io_timer *t)
{
    struct replica_listeners *rl = CONTAINER_OF(t, struct replica_listeners, timer);
    struct server *s = rl->server;
    char name[REPLICA_SETTING_MAX], value[8] = "";
    uint16_t offset;

    (void)w;
    /* The main thread reads the list of listeners during startup. */
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY ||
        topology_view(s->topology)->level < SETTINGS_TABLE_LEVEL)
        return;
    offset = cluster_has_slots(s->resp) ? offset_of(s->config) : 0;
    if (offset != 0 && !rl->tried && server_has_majority(s)) {
        rl->tried = true;
        rl->is_open = open_all(s, offset);
    }
    if (offset != 0 && rl->is_open)
        snprintf(value, sizeof(value), "%u", offset);
    replica_address_enable(s->resp, rl->is_open ? offset : 0);
    if (!server_has_majority(s))
        return;
    node_setting_publish(&rl->setting, s->topology,
                         replica_offset_setting(topology_node_id(s->topology), name), value);
    database_ports_publish(s, &rl->database_ports);
}

void replica_listeners_start(struct server *s)
{
    struct replica_listeners *rl;

    if (!server_is_clustered(s))
        return;
    rl = s->internal->replicas = mem_zalloc(sizeof(*rl));
    rl->server = s;
    io_timer_init(&rl->timer, check);
    io_periodic_start(workers_get(s->workers, 0), &rl->timer, CHECK_MS);
}

void replica_listeners_stop(struct server *s)
{
    if (s->internal->replicas != NULL)
        io_timer_stop(workers_get(s->workers, 0), &s->internal->replicas->timer);
}

void replica_listeners_free(struct server *s)
{
    if (s->internal->replicas == NULL)
        return;
    node_setting_fini(&s->internal->replicas->setting);
    node_setting_fini(&s->internal->replicas->database_ports);
    mem_free(s->internal->replicas);
}
