/* Checks that reject a command before its partitions are locked: name and arity, authentication, node state
 * and session state. Their order determines which error a client gets. */
#include <stdio.h>

#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "partition/redis_mode_key_copy.h"
#include "partition/standby.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/missing_commands.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replica_address.h"
#include "protocols/resp/run.h"
#include "protocols/resp/streams/topic_key.h"
#include "protocols/resp/transaction.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/primary/sentinel.h"

static void unknown_command(struct exec *x)
{
    char args[160], error[384];
    size_t n = 0;

    args[0] = '\0';
    for (uint32_t i = 1; i < x->argc && n < 128; i++)
        n += (size_t)snprintf(args + n, sizeof(args) - n, "'%.*s' ", (int)MIN_OF(x->argv[i].len, 128 - n),
                              (const char *)x->argv[i].data);
    snprintf(error, sizeof(error), "ERR unknown command '%.*s', with args beginning with: %s",
             (int)MIN_OF(x->argv[0].len, (size_t)128), (const char *)x->argv[0].data, args);
    reply_error(&x->r, missing_command_explain(error, x->argv, x->argc));
}

static bool refuse_malformed(struct exec *x)
{
    const struct command *c = x->cmd;

    if (c == NULL) {
        unknown_command(x);
        return true;
    }
    if (c->has_subcommands && x->argc > 1 &&
        c->id != COMMAND_GOMSG) { /* its other subcommands are gomsgctl's */
        char upper[32], error[256];
        size_t n = 0;

        for (; c->name[n] != '\0'; n++)
            upper[n] = (char)(c->name[n] & ~0x20);
        upper[n] = '\0';
        snprintf(error, sizeof(error), "ERR unknown subcommand '%.*s'. Try %s HELP.",
                 (int)MIN_OF(x->argv[1].len, (size_t)128), (const char *)x->argv[1].data, upper);
        reply_error(&x->r, missing_command_explain(error, x->argv, x->argc));
        return true;
    }
    if (c->handler == NULL) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", c->name);
        return true;
    }
    if (!command_arity_ok(c, x->argc)) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", c->fullname);
        return true;
    }
    return false;
}

static bool allowed_while_subscribed(const struct command *c)
{
    switch (c->id) {
    case COMMAND_SUBSCRIBE:
    case COMMAND_UNSUBSCRIBE:
    case COMMAND_PSUBSCRIBE:
    case COMMAND_PUNSUBSCRIBE:
    case COMMAND_SSUBSCRIBE:
    case COMMAND_SUNSUBSCRIBE:
    case COMMAND_PING:
    case COMMAND_QUIT:
    case COMMAND_RESET:
        return true;
    default:
        return false;
    }
}

static inline bool refuse_while_subscribed(struct exec *x)
{
    const struct session *s = x->s;
    const struct command *c = x->cmd;

    if (GM_UNLIKELY(session_is_subscribed(s) && s->proto == 2) && !allowed_while_subscribed(c)) {
        reply_errorf(&x->r,
                     "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
                     "are allowed in this context",
                     c->fullname);
        return true;
    }
    return false;
}

/* As in Redis, a redirect takes precedence over a lack of memory or disk: the key's node may have space, and
 * a client that is not redirected would retry here forever. */
static bool redirect(struct exec *x)
{
    struct command_keys keys;
    uint32_t slot;

    return cluster_has_slots(x->w->front) && command_keys(x->cmd, x->argv, x->argc, &keys) &&
           (!cluster_common_slot(x, &keys, &slot) || !cluster_check_here(x, slot, false));
}

/* Returns false if the shortage has ended since it was measured. */
static __attribute__((noinline, cold)) bool refuse_for_memory(struct exec *x, uint32_t db)
{
    if (x->joined) { /* what the preceding commands freed counts only when they leave the partition */
        x->outcome = EXEC_PARKED;
        return true;
    }
    if (redirect(x) || resp_await_memory(x, db))
        return true;
    if (!resp_is_out_of_memory(x->w->front, db))
        return false;
    cluster_retry_end(x->s);
    reply_err(&x->r, ERR_NOMEM);
    return true;
}

/* Rejects commands that add data, and an EXEC that contains one, while memory or disk is short. Without
 * memory, MULTI queues nothing either (Redis, server.c, processCommand). */
static bool refuse_growth(struct exec *x)
{
    struct resp_front *f = x->w->front;
    uint32_t flags = x->cmd->flags | (x->cmd->id == COMMAND_EXEC ? transaction_flags(x->s) : 0);
    bool queues = x->s->in_multi && transaction_queues(x->cmd);
    uint32_t db = x->s->in_multi ? database_of(f, transaction_database(x->s) % KV_DATABASES) : x->s->db;

    if (((flags & CMD_DENYOOM) || queues) && GM_UNLIKELY(resp_is_out_of_memory(f, db)) &&
        refuse_for_memory(x, db))
        return true;
    if ((flags & CMD_DENYOOM) &&
        GM_UNLIKELY(f->o.store != NULL && !log_store_engine_may_grow(f->o.store, ENGINE_KEYS))) {
        if (!redirect(x))
            reply_err(&x->r, ERR_NOSPACE);
        return true;
    }
    return false;
}

/* Rejects a write, or an EXEC with one, if all partitions lack followers. If only some do, it is rejected
 * when it locks them. */
static bool refuse_no_replicas(struct exec *x)
{
    bool writes = (x->cmd->id == COMMAND_EXEC ? transaction_flags(x->s) : x->cmd->flags) & CMD_WRITE;

    if (!writes || !exec_all_lack_followers(x))
        return false;
    if (!redirect(x))
        reply_err(&x->r, ERR_NO_REPLICAS);
    return true;
}

/* The change of the mode waits for a running script, so it must be possible to kill it. */
static bool allowed_while_frozen(const struct command *c)
{
    if (c->id == COMMAND_EXEC || c->id == COMMAND_WATCH || c->id == COMMAND_PSYNC)
        return false;
    return (c->flags & CMD_LOADING) || c->id == COMMAND_SCRIPT_KILL || c->id == COMMAND_FUNCTION_KILL;
}

static bool may_read_keys(const struct command *c)
{
    return (c->flags & (CMD_READONLY | CMD_MAY_REPLICATE)) || c->id == COMMAND_CLUSTER_COUNTKEYSINSLOT ||
           c->id == COMMAND_CLUSTER_GETKEYSINSLOT;
}

/* Until the first recovery point, existing keys would read as missing. */
static bool refuse_on_standby(struct exec *x)
{
    struct cluster_link link;

    if (primary_command_writes(x)) {
        reply_err(&x->r, ERR_STANDBY);
        return true;
    }
    if ((x->cmd->flags & CMD_LOADING) || !may_read_keys(x->cmd))
        return false;
    topo_cluster_link(topology_view(x->w->front->o.topology), &link);
    if (link.point_ms != 0 || link.role == LINK_SOURCE || link.role == LINK_DEMOTED)
        return false;
    reply_error(&x->r, "LOADING This standby cluster is still copying its source");
    return true;
}

bool exec_refuse(struct exec *x)
{
    struct resp_front *f = x->w->front;
    struct session *s = x->s;
    const struct command *c = x->cmd;

    if (c != NULL && sentinel_hides(s, c)) {
        const struct command *container = c->container < 0 ? c : &command_table[c->container];

        if (!s->sentinel_port && primary_mode_pending(f)) {
            reply_error(&x->r, "LOADING Redis is loading the dataset in memory");
            return true;
        }
        x->cmd = sentinel_hides(s, container) ? NULL : container; /* an unknown command or subcommand */
    }
    if (refuse_malformed(x))
        return true;
    if (GM_UNLIKELY(s->sentinel_port)) /* the state of the keys does not affect a Sentinel */
        return sentinel_port_refuse(x) || refuse_while_subscribed(x);
    if (GM_UNLIKELY(s->restricted) && acl_refuse(x))
        return true;
    if ((session_is_bound(s) && binding_refuse(x)) ||
        (GM_UNLIKELY(s->is_handed_over) && forward_refuse_node_command(x)))
        return true;
    if (GM_UNLIKELY(!partitions_ready(f->o.partitions)) && !(c->flags & CMD_LOADING)) {
        reply_error(&x->r, "LOADING Redis is loading the dataset in memory");
        return true;
    }
    if (GM_UNLIKELY(partitions_keys_frozen(f->o.partitions)) && !allowed_while_frozen(c)) {
        reply_error(&x->r, "LOADING Redis is loading the dataset in memory");
        return true;
    }
    if (GM_UNLIKELY(s->track != NULL) && tracking_await_eviction(x))
        return true;
    if (GM_UNLIKELY(x->w->hears_busy) && busy_refuse(x))
        return true;
    if (cluster_on(f) && GM_UNLIKELY(partitions_are_standby(f->o.partitions)) && refuse_on_standby(x))
        return true;
    if (at_replica_address(s) && replica_refuse(x))
        return true;
    if (cluster_on(f) && primary_mode(f) &&
        (forward_intercept(x) || primary_reject_write(x) || primary_reject_read(x)))
        return true;
    if (GM_UNLIKELY(__atomic_load_n(&f->min_replicas, __ATOMIC_RELAXED) != 0) && refuse_no_replicas(x))
        return true;
    if (refuse_while_subscribed(x))
        return true;
    if (GM_UNLIKELY(monitor_active(s)) && (c->flags & (CMD_WRITE | CMD_READONLY | CMD_MAY_REPLICATE))) {
        reply_error(&x->r, "ERR Replica can't interact with the keyspace");
        return true;
    }
    if (GM_UNLIKELY(s->in_multi) && topic_key_refuse_queued(x))
        return true;
    return ((c->flags & CMD_DENYOOM) || GM_UNLIKELY(s->in_multi)) && refuse_growth(x);
}

bool exec_view_is_current(struct exec *x)
{
    if (partitions_view_is_current(x->w->front->o.partitions))
        return true;
    reply_error(&x->r, REPLY_VIEW_OUTDATED);
    return false;
}
