#include "server/common/context.h"

bool server_is_clustered(const struct server *s)
{
    return s->config->cluster_seeds.count > 0;
}

bool server_has_majority(const struct server *s)
{
    return !server_is_clustered(s) || partitions_lease_ok(s->partitions);
}

uint32_t server_connections(struct server *s, const char *protocol)
{
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    uint32_t n = 0;

    for (unsigned i = 0; i < count; i++) {
        if (strcmp(s->listeners[i].protocol, protocol) == 0)
            n += listener_connections(s->listeners[i].listener);
    }
    return n;
}
