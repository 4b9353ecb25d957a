/* ROLE, and stubs for Redis' replication and module commands. Here the cluster places the replicas. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/replicate.h"
#include "partition/standby.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/modules/modules.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replica_address.h"
#include "protocols/resp/replication/role.h"
#include "protocols/resp/primary/sentinel.h"

/* ---- followers ---- */

static struct role_follower *follower_of(struct role_followers *all, uint32_t node)
{
    for (uint32_t i = 0; i < all->count; i++)
        if (all->list[i].node == node)
            return &all->list[i];
    all->list = mem_realloc(all->list, sizeof(all->list[0]) * (all->count + 1));
    all->list[all->count] = (struct role_follower){.node = node};
    return &all->list[all->count++];
}

struct role_followers role_followers(struct session *s)
{
    const struct resp_front *f = s->w->front;
    struct role_followers all = {0};
    struct replica_info infos[64];
    const struct topology *v;
    uint32_t n = 0;

    if (!cluster_on(f) || at_replica_address(s) || s->is_handed_over ||
        __atomic_load_n(&f->replication, __ATOMIC_ACQUIRE) == NULL)
        return all;
    v = topology_view(f->o.topology);
    for (uint32_t i = 0; i < partitions_key_count(f->o.partitions); i++) {
        unsigned count =
            cluster_leads(f, i) ? replication_replicas(f->replication, i, infos, ARRAY_LEN(infos)) : 0;

        for (unsigned k = 0; k < MIN_OF(count, (unsigned)ARRAY_LEN(infos)); k++) {
            struct role_follower *to = infos[k].end < 0 ? NULL : follower_of(&all, infos[k].node_id);

            if (to == NULL)
                continue;
            to->offset += infos[k].end;
            to->lag_ms = MAX_OF(to->lag_ms, infos[k].lag_ms);
        }
    }
    for (uint32_t i = 0; i < all.count; i++) {
        const struct topo_node *node = topo_node_find(v, all.list[i].node);

        if (node != NULL &&
            replica_node_address(s, node, all.list[i].host, sizeof(all.list[i].host), &all.list[i].port))
            all.list[n++] = all.list[i];
    }
    all.count = n;
    return all;
}

int64_t role_offset(const struct session *s)
{
    const struct resp_front *f = s->w->front;
    int64_t offset = 0;

    for (uint32_t i = 0; i < partitions_key_count(f->o.partitions); i++) {
        struct partition_info info;

        if (at_replica_address(s)
                ? !replica_covers(s, i)
                : partition_role_for_reads(partitions_get(f->o.partitions, i)) != PARTITION_LEADER &&
                      !primary_mode(f))
            continue;
        partition_info(partitions_get(f->o.partitions, i), &info);
        offset += info.log_end;
    }
    return cluster_has_slots(f) ? MAX_OF(offset, INT64_C(1)) : offset; /* Lettuce ignores a replica at 0 */
}

/* A replica's view of its primary. */
struct upstream {
    char host[256];
    uint16_t port;
    bool is_up;
};

bool role_is_replica(const struct session *s)
{
    return at_replica_address(s) || s->is_handed_over || primary_reports_replica(s->w->front);
}

static struct upstream upstream_of(struct session *s)
{
    const struct resp_front *f = s->w->front;
    uint32_t master = at_replica_address(s)                         ? replica_own_master(s)
                      : primary_is_follower(f) || s->is_handed_over ? primary_node(f)
                                                                    : 0;
    const struct topo_node *node = topo_node_find(topology_view(f->o.topology), master);
    struct upstream up;

    if (node == NULL || !cluster_node_address(s, node, up.host, sizeof(up.host), &up.port))
        return (struct upstream){.host = "?"};
    up.is_up = at_replica_address(s) || s->is_handed_over ? partitions_lease_ok(f->o.partitions)
                                                          : primary_link_is_up(f);
    return up;
}

void role_describe(struct session *s, struct buf *out)
{
    struct upstream up;
    long long offset;

    if (!role_is_replica(s)) {
        buf_put_str(out, "role:master\r\n");
        return;
    }
    up = upstream_of(s);
    offset = role_offset(s);
    buf_printf(out,
               "role:slave\r\nmaster_host:%s\r\nmaster_port:%u\r\nmaster_link_status:%s\r\n"
               "master_last_io_seconds_ago:%d\r\nmaster_sync_in_progress:%d\r\n"
               "slave_read_repl_offset:%lld\r\nslave_repl_offset:%lld\r\n"
               "slave_priority:100\r\nslave_read_only:1\r\nreplica_announced:1\r\n",
               up.host, up.port, up.is_up ? "up" : "down", up.is_up ? 0 : -1,
               up.port != 0 && !up.is_up && partitions_lease_ok(s->w->front->o.partitions) &&
                   partition_role_for_reads(partitions_get(s->w->front->o.partitions, PRIMARY_PARTITION)) ==
                       PARTITION_FOLLOWER,
               offset, offset);
}

static void reply_replica_role(struct exec *x)
{
    struct upstream up = upstream_of(x->s);

    reply_array(&x->r, 5);
    reply_bulk_str(&x->r, "slave");
    reply_bulk_str(&x->r, up.host);
    reply_int(&x->r, up.port);
    reply_bulk_str(&x->r, up.is_up ? "connected" : "connect");
    reply_int(&x->r, up.is_up ? role_offset(x->s) : -1);
}

static void reply_master_role(struct exec *x)
{
    struct role_followers all = role_followers(x->s);

    reply_array(&x->r, 3);
    reply_bulk_str(&x->r, "master");
    reply_int(&x->r, role_offset(x->s));
    reply_array(&x->r, all.count);
    for (uint32_t i = 0; i < all.count; i++) {
        reply_array(&x->r, 3);
        reply_bulk_str(&x->r, all.list[i].host);
        reply_bulk_int(&x->r, all.list[i].port);
        reply_bulk_int(&x->r, all.list[i].offset);
    }
    mem_free(all.list);
}

void cmd_role(struct exec *x)
{
    if (x->s->sentinel_port)
        sentinel_reply_role(x);
    else if (role_is_replica(x->s))
        reply_replica_role(x);
    else
        reply_master_role(x);
}

/* ---- unsupported commands ---- */

void cmd_replicaof(struct exec *x)
{
    int64_t port;

    if (primary_reports_replica(x->w->front)) {
        reply_error(&x->r, "ERR the cluster elects the primary: use SENTINEL FAILOVER");
    } else if (cluster_has_slots(x->w->front)) {
        reply_error(&x->r, "ERR REPLICAOF not allowed in cluster mode. The cluster places the replicas: see "
                           "gomsgctl cluster partitions");
    } else if (exec_arg_is(x, 1, "no") && exec_arg_is(x, 2, "one")) {
        reply_ok(&x->r); /* already a master */
    } else if (!slice_to_i64(x->argv[2], &port) || port < 0 || port > 65535) {
        reply_error(&x->r, "ERR Invalid master port");
    } else {
        reply_error(&x->r, "ERR this node cannot replicate another server: nodes that have the same "
                           "cluster.seeds replicate each other's data; see gomsgctl cluster status");
    }
}

void cmd_psync(struct exec *x)
{
    reply_errorf(&x->r,
                 "ERR '%s' is not supported: cluster nodes replicate automatically (see gomsgctl cluster "
                 "status); for snapshots use gomsgctl snapshot",
                 x->cmd->name);
}

void cmd_module_list(struct exec *x)
{
    modules_reply_list(&x->r);
}

void cmd_module_refused(struct exec *x)
{
    reply_error(&x->r, "ERR modules are not supported: the server loads no external code");
}
