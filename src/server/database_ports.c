#include "server/database_ports.h"

#include "config/listener_policies.h"
#include "protocols/resp/cluster.h"
#include "server/internal.h"
#include "server/listeners.h"

/* The first listener of each kind is the advertised one. */
static void put_ports(const struct server *s, bool tls, const struct server_listener *listeners,
                      struct buf *out)
{
    const struct config_list *addresses = tls ? &s->config->resp_tls_listen : &s->config->resp_listen;

    for (unsigned i = 0; i < addresses->count; i++) {
        struct listener_policy policy = config_policy_of(s->config, "resp", tls, addresses->items[i]);
        unsigned port = listener_port(listeners[i].listener);

        if (port != 0)
            buf_printf(out, "%s%u:%d:%u", out->len == 0 ? "" : " ", listener_policy_binding(&policy), tls,
                       i == 0 ? 0 : port);
    }
}

void database_ports_publish(struct server *s, struct node_setting *setting)
{
    const struct server_listener *listeners = &s->listeners[FIRST_RESP_LISTENER];
    char name[DATABASE_PORTS_SETTING_MAX];
    struct buf ports = {0};

    if (s->resp->listener_databases != 0) {
        put_ports(s, false, listeners, &ports);
        put_ports(s, true, listeners + s->config->resp_listen.count, &ports);
        buf_put_u8(&ports, 0);
    }
    node_setting_publish(setting, s->topology, database_ports_setting(topology_node_id(s->topology), name),
                         ports.len == 0 ? "" : (const char *)ports.data);
    buf_fini(&ports);
}
