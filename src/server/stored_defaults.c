/* Passes the defaults that an upgrade stored in the topology (cluster/topology/upgrade.h) to the configuration. */
#include "cluster/topology/upgrade.h"
#include "config/change.h"
#include "server/internal.h"

static void adopt(const char *option, struct slice value, void *arg)
{
    config_set_stored_default(arg, option, value);
}

void server_adopt_stored_defaults(struct server *s)
{
    topo_each_stored_default(topology_pin(s->topology), adopt, s->config);
    topology_unpin(s->topology);
}
