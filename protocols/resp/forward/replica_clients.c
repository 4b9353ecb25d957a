/* Lets a plain client use a replica's address as if it were the primary's.
 *
 * The replica serves a connection until a command needs the primary. Then it hands the session over
 * (session_state.h) and relays the connection's bytes from that command on.
 *
 * The same application may read on another connection what it has just written. So after a reply was relayed, a
 * read first asks the primary for the end of its log, and waits until this replica has applied it. */
#include "base/clock.h"
#include "base/err.h"
#include "config/config.h"
#include "partition/replica_reads.h"
#include "protocols/resp/forward/private.h"
#include "protocols/resp/forward/session_state.h"
#include "protocols/resp/leader_query.h"
#include "protocols/resp/transaction.h"

enum { FAILOVER_US = 2000000 }; /* without a primary for longer, commands do not wait for one */

void forward_note_primary(struct resp_front *f)
{
    if (cluster_on(f) && primary_mode(f) && primary_node(f) != 0 && partitions_lease_ok(f->o.partitions))
        __atomic_store_n(&f->primary_seen_us, clock_mono_us(), __ATOMIC_RELAXED);
}

static bool expects_primary(const struct exec *x)
{
    const struct resp_front *f = x->w->front;

    return (primary_node(f) != 0 && partitions_lease_ok(f->o.partitions)) ||
           worker_now_us(x->w->worker) < __atomic_load_n(&f->primary_seen_us, __ATOMIC_RELAXED) + FAILOVER_US;
}

/* Other clients have chosen this node, or find the primary themselves. */
static bool is_plain_client(const struct session *s)
{
    return !s->ctl && !s->outlives_primary && !s->follows_redirects && !s->is_cluster_client &&
           s->c->ops == &s->w->front->ops && !session_is_internal(s);
}

/* With this command, the transaction could not be handed over at its first write. */
static bool outgrows_state(const struct exec *x)
{
    uint64_t bytes = transaction_bytes(x->s);

    for (uint32_t i = 0; i < x->argc; i++)
        bytes += sizeof(struct slice) + x->argv[i].len;
    return bytes > SESSION_STATE_MAX / 2;
}

static bool needs_primary(const struct exec *x)
{
    switch (x->cmd->id) {
    case COMMAND_EVAL:
    case COMMAND_FCALL:
    case COMMAND_WATCH:
    case COMMAND_WAIT:
    case COMMAND_WAITAOF:
    /* All of an application's connections must see one script cache. */
    case COMMAND_EVALSHA:
    case COMMAND_EVALSHA_RO:
    case COMMAND_SCRIPT_LOAD:
    case COMMAND_SCRIPT_EXISTS:
    case COMMAND_SCRIPT_FLUSH:
    /* A cursor is valid on one node, and the next page may be read after a write. */
    case COMMAND_SCAN:
    case COMMAND_HSCAN:
    case COMMAND_SSCAN:
    case COMMAND_ZSCAN:
    case COMMAND_FT_AGGREGATE:
    case COMMAND_FT_CURSOR:
        return true;
    default:
        return primary_command_writes(x) || (x->s->in_multi && outgrows_state(x));
    }
}

/* ---- reads ---- */

static void confirm(struct forward *fw, uint64_t replies)
{
    uint64_t before = fw->confirmed_replies;

    while (before < replies && !atomic_compare_exchange_weak(&fw->confirmed_replies, &before, replies))
        ;
}

/* 0: the replica has all writes that were acknowledged through this node before the command arrived. */
static int await_relayed_writes(struct exec *x, struct forward *fw)
{
    struct partition *p = partitions_get(fw->front->o.partitions, PRIMARY_PARTITION);
    struct read_barrier *b = &x->s->barrier;
    struct leader_answer answer;
    int err;

    if (b->bytes_in != x->s->c->bytes_in) { /* one barrier serves all commands that have arrived */
        leader_query_forget(x->s);
        *b = (struct read_barrier){.bytes_in = x->s->c->bytes_in, .replies = fw->relayed_replies, .end = -1};
    }
    if (b->replies <= fw->confirmed_replies)
        return 0;
    if (!primary_link_is_up(fw->front))
        return ERR_AGAIN;
    if (b->end < 0) {
        partition_note_replica_read(p);
        err = leader_query(x, PRIMARY_PARTITION, SLICE_NONE, &answer);
        if (err != 0)
            return err;
        b->end = answer.end;
    }
    if (partition_applied(p) < b->end)
        return cluster_retry_soon(x) ? ERR_PARKED : ERR_TIMEOUT;
    confirm(fw, b->replies);
    return 0;
}

static bool reads_keys(const struct exec *x)
{
    if (x->cmd->id == COMMAND_EXEC)
        return (transaction_flags(x->s) & CMD_READONLY) != 0;
    return (x->cmd->flags & (CMD_READONLY | CMD_LOADING)) == CMD_READONLY && !x->s->in_multi;
}

/* ---- commands ---- */

bool forward_intercept(struct exec *x)
{
    struct session *s = x->s;
    struct forward *fw = x->w->front->forward;
    bool moves;
    int err;

    if (fw == NULL || !is_plain_client(s) || !s->authenticated || !primary_is_follower(x->w->front))
        return false;
    moves = needs_primary(x);
    if (s->handover_failed_at == s->c->bytes_in ||
        (!moves && (!reads_keys(x) || fw->relayed_replies <= fw->confirmed_replies)))
        return false;
    if (x->joined || conn_input_paused(s->c)) { /* it is checked again when nothing else holds it */
        x->outcome = EXEC_PARKED;
        return true;
    }
    err = moves ? ERR_NOT_LEADER : await_relayed_writes(x, fw);
    if (err == 0 || err == ERR_PARKED)
        return err == ERR_PARKED;
    if (!CONFIG_GET(x->w->front->o.config, resp_forward_writes) || !leader_queries_are_possible(x->w) ||
        !expects_primary(x) || !forward_start_handover(fw, s))
        return false;
    cluster_retry_end(s);
    x->outcome = EXEC_PARKED;
    return true;
}

bool forward_refuse_node_command(struct exec *x)
{
    const struct command *c = x->cmd;

    if (c->id != COMMAND_SHUTDOWN && c->id != COMMAND_DEBUG && c->id != COMMAND_GOMSG)
        return false;
    reply_errorf(&x->r,
                 "ERR '%s' would reach the primary, to which this connection is relayed. "
                 "Open a new connection",
                 c->fullname);
    return true;
}
