#include "protocols/resp/primary/sentinel_state.h"

#include <stdio.h>

#include "base/mem.h"
#include "cluster/topology/partition.h"
#include "protocols/resp/primary/sentinel.h"

/* ---- names and addresses ---- */

struct config_list sentinel_names(const struct resp_front *f)
{
    return primary_mode(f) && f->o.config != NULL ? f->o.config->resp_sentinel_masters
                                                  : (struct config_list){0};
}

const char *sentinel_find_name(const struct resp_front *f, struct slice name)
{
    struct config_list names = sentinel_names(f);

    for (unsigned i = 0; i < names.count; i++)
        if (slice_eq(name, slice_str(names.items[i])))
            return names.items[i];
    return NULL;
}

const char *sentinel_id(const struct resp_front *f, uint32_t node, char id[SENTINEL_ID_SIZE])
{
    const struct topology *v = topology_view(f->o.topology);

    for (size_t i = 0; i < sizeof(v->cluster_id); i++)
        snprintf(id + 2 * i, 3, "%02x", v->cluster_id[i]);
    snprintf(id + 2 * sizeof(v->cluster_id), 9, "%08x", node);
    return id;
}

char *sentinel_address_text(const struct address *a)
{
    return mem_printf(strchr(a->host, ':') != NULL ? "[%s]:%u" : "%s:%u", a->host, a->port);
}

/* Cluster nodes report even their own address from the topology, because clients compare the answers of
 * several Sentinels. A standalone node may have no host there. */
static bool listener_address_of(struct session *s, uint32_t node, bool tls, struct address *ret)
{
    const struct resp_front *f = s->w->front;
    const struct topo_node *n = topo_node_find(topology_view(f->o.topology), node);
    char local[160];

    if (n != NULL &&
        topo_node_address(n, tls ? TOPO_RESP_TLS : TOPO_RESP, ret->host, sizeof(ret->host), &ret->port))
        return true;
    conn_local_text(s->c, local, sizeof(local));
    if (cluster_on(f) || address_parse(local, ret) != 0 || ret->is_unix)
        return false;
    ret->port = tls ? f->o.tls_port : f->o.tcp_port;
    return ret->port != 0;
}

bool sentinel_redis_address(struct session *s, uint32_t node, struct address *ret)
{
    /* A plaintext Sentinel port can serve nodes that accept only TLS, but not the reverse. */
    if ((!conn_is_tls(s->c) && listener_address_of(s, node, false, ret)) ||
        listener_address_of(s, node, true, ret))
        return true;
    *ret = (struct address){.host = "?"};
    return false;
}

const char *sentinel_address_setting(uint32_t node, bool tls, char name[SENTINEL_SETTING_MAX])
{
    snprintf(name, SENTINEL_SETTING_MAX, "sentinel%s_address.%u", tls ? "_tls" : "", node);
    return name;
}

static struct slice advertised(const struct resp_front *f, uint32_t node, bool tls)
{
    char name[SENTINEL_SETTING_MAX];

    return topo_config(topology_view(f->o.topology), sentinel_address_setting(node, tls, name));
}

bool sentinel_peer_address(struct session *s, uint32_t node, struct address *ret)
{
    struct slice setting = advertised(s->w->front, node, conn_is_tls(s->c));
    char text[ADDRESS_HOST_MAX + 16];
    struct address redis;

    if (!s->sentinel_port)
        return listener_address_of(s, node, conn_is_tls(s->c), ret);
    if (setting.len == 0 || setting.len >= sizeof(text))
        return false;
    snprintf(text, sizeof(text), "%.*s", (int)setting.len, (const char *)setting.data);
    if (address_parse(text, ret) != 0)
        return false;
    if (ret->host[0] != '\0')
        return true;
    if (!sentinel_redis_address(s, node, &redis))
        return false;
    memcpy(ret->host, redis.host, sizeof(ret->host));
    return true;
}

/* ---- state ---- */

struct peer_walk {
    const struct resp_front *front;
    struct sentinel_state *state;
};

static bool add_peer(const struct topo_node *n, void *arg)
{
    const struct peer_walk *walk = arg;
    const struct resp_front *f = walk->front;

    if (n->id != topology_node_id(f->o.topology) &&
        (advertised(f, n->id, false).len != 0 || advertised(f, n->id, true).len != 0))
        walk->state->peers[walk->state->peer_count++] = n->id;
    return walk->state->peer_count < SENTINEL_PEERS_MAX;
}

struct sentinel_state sentinel_state_of(const struct resp_front *f)
{
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_partition *p = topo_partition_at(v, PRIMARY_PARTITION);
    struct sentinel_state state = {0};

    if (!cluster_on(f))
        return (struct sentinel_state){
            .master = topology_node_id(f->o.topology), .has_lease = true, .is_up = true};
    if (p == NULL)
        return state;
    state.master = p->leader != 0 ? p->leader : p->members[0];
    state.epoch = p->epoch;
    state.has_lease = partitions_lease_ok(f->o.partitions);
    state.is_up = state.has_lease && p->leader != 0;
    state.replicas = topo_replicas(p);
    topo_set_remove(&state.replicas, state.master);
    for (unsigned i = 0; i < state.replicas.count; i++) {
        uint32_t node = state.replicas.nodes[i];

        if (topo_is_insync(p, node) && topo_node_alive(topo_node_find(v, node)))
            topo_set_add(&state.usable, node);
    }
    topo_each_node(v, add_peer, &(struct peer_walk){f, &state});
    return state;
}

static bool count_node(const struct topo_node *n, void *arg)
{
    struct sentinel_quorum *q = arg;

    q->nodes++;
    q->alive += topo_node_alive(n);
    return true;
}

struct sentinel_quorum sentinel_quorum_of(const struct resp_front *f)
{
    struct sentinel_quorum q = {0};
    struct topology_group group;
    uint32_t voters = 0;

    if (!cluster_on(f))
        return (struct sentinel_quorum){.nodes = 1, .alive = 1, .needed = 1};
    topo_each_node(topology_view(f->o.topology), count_node, &q);
    q.nodes = MAX_OF(q.nodes, 1u);
    topology_group_get(f->o.topology, &group);
    for (size_t i = 0; i < group.count && i < ARRAY_LEN(group.members); i++)
        voters += group.members[i].voter;
    q.needed = voters / 2 + 1;
    return q;
}
