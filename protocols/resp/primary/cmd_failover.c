/* SENTINEL FAILOVER and FAILOVER. Both run `gomsgctl cluster transfer-leader` on the partition of the keys,
 * and reply when the handover has completed or failed. */
#include <stdio.h>

#include "cluster/topology/partition.h"
#include "protocols/resp/admin/cmd_gomsg.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/primary/sentinel_state.h"

#define NO_REPLICAS "ERR FAILOVER requires connected replicas."

/* The choice depends only on the topology, so concurrent requests agree. Returns 0 if there is none. */
static uint32_t best_replica(const struct resp_front *f, const struct sentinel_state *state)
{
    const struct topo_node *best = NULL;

    for (unsigned i = 0; i < state->usable.count; i++) {
        const struct topo_node *n = topo_node_find(topology_view(f->o.topology), state->usable.nodes[i]);

        if (n != NULL && (best == NULL || topo_node_unfitness(n) < topo_node_unfitness(best)))
            best = n;
    }
    return best == NULL ? 0 : best->id;
}

static void hand_over(struct exec *x, uint32_t node)
{
    struct slice words[] = {SLICE_LIT("cluster"), SLICE_LIT("transfer-leader"), SLICE_LIT("0"), SLICE_NONE};
    char target[16];

    _Static_assert(PRIMARY_PARTITION == 0, "the third word");
    if (x->in_exec) {
        reply_error(&x->r, "ERR Command not allowed inside a transaction");
        return;
    }
    snprintf(target, sizeof(target), "%u", node);
    words[3] = slice_str(target);
    gomsg_run_subcommand(x, words, ARRAY_LEN(words));
}

void cmd_sentinel_failover(struct exec *x)
{
    struct sentinel_state state = sentinel_state_of(x->w->front);
    uint32_t target = best_replica(x->w->front, &state);

    if (sentinel_find_name(x->w->front, x->argv[2]) == NULL)
        reply_error(&x->r, SENTINEL_NO_SUCH_MASTER);
    else if (x->argc > 4 ||
             (x->argc == 4 && !exec_arg_is(x, 3, "coordinated"))) /* every handover is coordinated */
        exec_syntax_error(x);
    else if (!state.is_up || target == 0)
        reply_error(&x->r, "NOGOODSLAVE No suitable replica to promote");
    else
        hand_over(x, target);
}

/* FAILOVER TO host port */
static void hand_over_to_address(struct exec *x, const struct sentinel_state *state)
{
    int64_t port;

    if (!exec_arg_int(x, 3, &port))
        return;
    for (unsigned i = 0; i < state->replicas.count; i++) {
        uint32_t node = state->replicas.nodes[i];
        struct address a;

        if (!sentinel_redis_address(x->s, node, &a) || a.port != port ||
            !slice_eq(x->argv[2], slice_str(a.host)))
            continue;
        if (topo_set_has(&state->usable, node))
            hand_over(x, node);
        else
            reply_error(&x->r, "ERR FAILOVER target replica is not online.");
        return;
    }
    reply_error(&x->r, "ERR FAILOVER target HOST and PORT is not a replica.");
}

static void reject_option(struct exec *x, uint32_t i)
{
    if (exec_arg_is(x, i, "force") || exec_arg_is(x, i, "timeout") || exec_arg_is(x, i, "abort"))
        reply_error(&x->r, "ERR FORCE, TIMEOUT and ABORT are not supported: FAILOVER loses no writes and "
                           "replies when the handover has completed or failed");
    else
        exec_syntax_error(x);
}

static void failover_in_primary_mode(struct exec *x)
{
    struct sentinel_state state = sentinel_state_of(x->w->front);
    uint32_t target = best_replica(x->w->front, &state);
    bool has_address = x->argc >= 4 && exec_arg_is(x, 1, "to");
    uint32_t first_option = has_address ? 4 : 1;

    if (x->argc > first_option)
        reject_option(x, first_option);
    else if (primary_reports_replica(x->w->front))
        reply_error(&x->r, "ERR FAILOVER is not valid when server is a replica.");
    else if (has_address)
        hand_over_to_address(x, &state);
    else if (target == 0)
        reply_error(&x->r, NO_REPLICAS);
    else
        hand_over(x, target);
}

void cmd_failover(struct exec *x)
{
    if (cluster_has_slots(x->w->front))
        reply_error(&x->r, "ERR FAILOVER not allowed in cluster mode. Use gomsgctl cluster transfer-leader "
                           "or gomsgctl cluster drain instead.");
    else if (cluster_on(x->w->front))
        failover_in_primary_mode(x);
    else if (x->argc == 2 && exec_arg_is(x, 1, "abort"))
        reply_error(&x->r, "ERR No failover in progress.");
    else
        reply_error(&x->r, NO_REPLICAS);
}
