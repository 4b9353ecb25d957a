/* The SENTINEL subcommands that describe the cluster. Replies have a Sentinel's fields in its order. Fields
 * about its probes are 0, because no node sends any. */
#include "base/mem.h"
#include "cluster/topology/partition.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/primary/sentinel_state.h"

enum { COMMON_FIELDS = 11, ROLE_FIELDS = 3 };

static void put_text(struct exec *x, const char *field, const char *value)
{
    reply_bulk_str(&x->r, field);
    reply_bulk_str(&x->r, value);
}

static void put_number(struct exec *x, const char *field, int64_t value)
{
    reply_bulk_str(&x->r, field);
    reply_bulk_int(&x->r, value);
}

static int64_t failure_timeout_ms(const struct exec *x)
{
    return CONFIG_GET(x->w->front->o.config, cluster_failure_timeout_ms);
}

static void put_common(struct exec *x, const char *name, uint32_t node, const struct address *a,
                       const char *flags)
{
    char id[SENTINEL_ID_SIZE];

    put_text(x, "name", name);
    put_text(x, "ip", a->host);
    put_number(x, "port", a->port);
    put_text(x, "runid", sentinel_id(x->w->front, node, id));
    put_text(x, "flags", flags);
    put_number(x, "link-pending-commands", 0);
    put_number(x, "link-refcount", 1);
    put_number(x, "last-ping-sent", 0);
    put_number(x, "last-ok-ping-reply", 0);
    put_number(x, "last-ping-reply", 0);
    put_number(x, "down-after-milliseconds", failure_timeout_ms(x));
}

static void put_role(struct exec *x, const char *role)
{
    put_number(x, "info-refresh", 0);
    put_text(x, "role-reported", role);
    put_number(x, "role-reported-time", 0);
}

/* Returns NULL after writing an error. */
static const char *name_argument(struct exec *x)
{
    const char *name = sentinel_find_name(x->w->front, x->argv[2]);

    if (name == NULL)
        reply_error(&x->r, SENTINEL_NO_SUCH_MASTER);
    return name;
}

/* ---- the master ---- */

static void reply_master(struct exec *x, const char *name)
{
    struct sentinel_state state = sentinel_state_of(x->w->front);
    struct sentinel_quorum quorum = sentinel_quorum_of(x->w->front);
    const char *flags = "master";
    struct address a;

    if (!sentinel_redis_address(x->s, state.master, &a) || !state.has_lease)
        flags = "s_down,master,disconnected";
    else if (!state.is_up)
        flags = "s_down,o_down,master,disconnected";
    reply_map(&x->r, COMMON_FIELDS + ROLE_FIELDS + 6);
    put_common(x, name, state.master, &a, flags);
    put_role(x, "master");
    put_number(x, "config-epoch", state.epoch);
    put_number(x, "num-slaves", state.replicas.count);
    put_number(x, "num-other-sentinels", quorum.nodes - 1);
    put_number(x, "quorum", quorum.needed);
    put_number(x, "failover-timeout", failure_timeout_ms(x));
    put_number(x, "parallel-syncs", state.replicas.count);
}

void cmd_sentinel_master(struct exec *x)
{
    const char *name = name_argument(x);

    if (name != NULL)
        reply_master(x, name);
}

void cmd_sentinel_masters(struct exec *x)
{
    struct config_list names = sentinel_names(x->w->front);

    reply_array(&x->r, names.count);
    for (unsigned i = 0; i < names.count; i++)
        reply_master(x, names.items[i]);
}

/* This reply has no flags. A node that does not know the primary returns null, so that the client asks the
 * next Sentinel. */
void cmd_sentinel_address(struct exec *x)
{
    struct sentinel_state state = sentinel_state_of(x->w->front);
    struct address a;

    if (sentinel_find_name(x->w->front, x->argv[2]) == NULL || !state.is_up ||
        !sentinel_redis_address(x->s, state.master, &a)) {
        reply_null_array(&x->r);
        return;
    }
    reply_array(&x->r, 2);
    reply_bulk_str(&x->r, a.host);
    reply_bulk_int(&x->r, a.port);
}

/* ---- replicas ---- */

/* Returns false, and writes nothing, for a replica without an address. */
static bool reply_replica(struct exec *x, const struct sentinel_state *state, uint32_t node)
{
    bool usable = state->has_lease && topo_set_has(&state->usable, node);
    struct address a, master;
    char *name;

    if (!sentinel_redis_address(x->s, node, &a))
        return false;
    sentinel_redis_address(x->s, state->master, &master);
    name = sentinel_address_text(&a);
    reply_map(&x->r, COMMON_FIELDS + ROLE_FIELDS + 7);
    put_common(x, name, node, &a, usable ? "slave" : "s_down,slave,disconnected");
    put_role(x, "slave");
    put_number(x, "master-link-down-time", 0);
    put_text(x, "master-link-status", usable && state->is_up ? "ok" : "err");
    put_text(x, "master-host", master.host);
    put_number(x, "master-port", master.port);
    put_number(x, "slave-priority", 100);
    put_number(x, "slave-repl-offset", 0);
    put_number(x, "replica-announced", 1);
    mem_free(name);
    return true;
}

void cmd_sentinel_replicas(struct exec *x)
{
    struct sentinel_state state = sentinel_state_of(x->w->front);
    size_t at, count = 0;

    if (name_argument(x) == NULL)
        return;
    at = reply_deferred_begin(&x->r);
    for (unsigned i = 0; i < state.replicas.count; i++)
        count += reply_replica(x, &state, state.replicas.nodes[i]);
    reply_deferred_array(&x->r, at, count);
}

/* ---- Sentinels ---- */

struct peer_list {
    struct exec *x;
    size_t count;
};

static bool reply_peer(const struct topo_node *n, void *arg)
{
    struct peer_list *list = arg;
    struct exec *x = list->x;
    char id[SENTINEL_ID_SIZE];
    struct address a;

    if (n->id == topology_node_id(x->w->front->o.topology) || !sentinel_peer_address(x->s, n->id, &a))
        return true;
    reply_map(&x->r, COMMON_FIELDS + 3);
    put_common(x, sentinel_id(x->w->front, n->id, id), n->id, &a,
               topo_node_alive(n) ? "sentinel" : "s_down,sentinel,disconnected");
    put_number(x, "last-hello-message", 0);
    put_text(x, "voted-leader", "?");
    put_number(x, "voted-leader-epoch", 0);
    list->count++;
    return true;
}

void cmd_sentinel_sentinels(struct exec *x)
{
    struct peer_list list = {.x = x};
    size_t at;

    if (name_argument(x) == NULL)
        return;
    at = reply_deferred_begin(&x->r);
    topo_each_node(topology_view(x->w->front->o.topology), reply_peer, &list);
    reply_deferred_array(&x->r, at, list.count);
}

void cmd_sentinel_myid(struct exec *x)
{
    char id[SENTINEL_ID_SIZE];

    reply_bulk_str(&x->r, sentinel_id(x->w->front, topology_node_id(x->w->front->o.topology), id));
}

void cmd_sentinel_ckquorum(struct exec *x)
{
    char *text;

    if (name_argument(x) == NULL)
        return;
    if (!sentinel_state_of(x->w->front).has_lease) {
        reply_error(&x->r, "NOQUORUM This node cannot reach a majority of the cluster");
        return;
    }
    text = mem_printf("OK %u usable Sentinels. Quorum and failover authorization can be reached",
                      sentinel_quorum_of(x->w->front).alive);
    reply_simple(&x->r, text);
    mem_free(text);
}

void cmd_sentinel_refused(struct exec *x)
{
    reply_errorf(&x->r,
                 "ERR '%s' is not supported: the cluster monitors its own nodes; see the options "
                 "resp.sentinel_masters and cluster.failure_timeout",
                 x->cmd->fullname);
}
