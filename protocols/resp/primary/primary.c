#include "protocols/resp/primary/primary.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/received_writes.h"
#include "cluster/topology/partition.h"
#include "config/config.h"
#include "partition/pending_writes.h"
#include "partition/redis_mode_key_copy.h"
#include "partition/replica_reads.h"
#include "protocols/resp/primary/sentinel.h"
#include "protocols/resp/scripting/nested_loop.h"
#include "protocols/resp/transaction.h"

/* Other nodes may still name a deposed primary for this long after it has learned of its successor. */
#define STALE_ADDRESS_US 1000000u
#define UNTIL_LEASE UINT64_MAX

/* ---- roles ---- */

static bool is_replicated(const struct resp_front *f)
{
    return cluster_on(f) && primary_mode(f);
}

static enum partition_role local_role(const struct resp_front *f)
{
    return partition_role(partitions_get(f->o.partitions, PRIMARY_PARTITION));
}

uint32_t primary_node(const struct resp_front *f)
{
    const struct topo_partition *p = topo_partition_at(topology_view(f->o.topology), PRIMARY_PARTITION);

    return p == NULL ? 0 : p->leader;
}

bool primary_is_follower(const struct resp_front *f)
{
    return is_replicated(f) && local_role(f) < PARTITION_OPENING &&
           (primary_node(f) == 0 || primary_node(f) != topology_node_id(f->o.topology));
}

bool primary_mode_pending(const struct resp_front *f)
{
    return cluster_has_slots(f) && partitions_keys_frozen(f->o.partitions) &&
           CONFIG_GET(f->o.config, resp_mode) == CONFIG_RESP_PRIMARY;
}

bool primary_reports_replica(const struct resp_front *f)
{
    if (primary_mode_pending(f))
        return true;
    return is_replicated(f) && (primary_is_follower(f) || !partitions_lease_ok(f->o.partitions));
}

bool primary_link_is_up(const struct resp_front *f)
{
    const struct topo_partition *p = topo_partition_at(topology_view(f->o.topology), PRIMARY_PARTITION);
    struct topo_replica_set isr;

    if (p == NULL || p->leader == 0 || !partitions_lease_ok(f->o.partitions))
        return false;
    isr = topo_insync(p);
    return topo_set_has(&isr, topology_node_id(f->o.topology));
}

/* ---- commands ---- */

static uint32_t flags_of(const struct exec *x)
{
    if (x->cmd == NULL) /* a run of commands whose append failed */
        return CMD_WRITE;
    return x->cmd->flags | (x->cmd->id == COMMAND_EXEC ? transaction_flags(x->s) : 0);
}

bool primary_command_writes(const struct exec *x)
{
    return (flags_of(x) & (CMD_WRITE | CMD_OUTBOX)) != 0;
}

static bool may_write(const struct exec *x)
{
    return primary_command_writes(x) || (flags_of(x) & CMD_MAY_REPLICATE);
}

/* A client that a deposed primary disconnected may reconnect before Sentinel names the successor. Some clients,
 * such as Lettuce, ignore READONLY and ask Sentinel again only after another disconnect. */
static bool must_reconnect(const struct exec *x)
{
    const struct resp_front *f = x->w->front;

    return x->s->got_readonly && may_write(x) && primary_reports_replica(f) &&
           x->s->c->opened_us < __atomic_load_n(&f->stale_address_until_us, __ATOMIC_RELAXED);
}

/* Valkey's reply to a client that sent CLIENT CAPA redirect. False if no other node is known as the primary. */
static bool reply_redirect(struct exec *x)
{
    const struct resp_front *f = x->w->front;
    const struct topo_node *n = topo_node_find(topology_view(f->o.topology), primary_node(f));
    char host[256];
    uint16_t port;

    if (n == NULL || !primary_is_follower(f) || !cluster_node_address(x->s, n, host, sizeof(host), &port))
        return false;
    reply_errorf(&x->r, "REDIRECT %s:%u", host, port);
    return true;
}

/* False if the command has no key, or no other node is known as the primary. */
static bool reply_moved(struct exec *x)
{
    struct command_keys keys;

    if (x->cmd == NULL || !primary_is_follower(x->w->front) || !command_keys(x->cmd, x->argv, x->argc, &keys))
        return false;
    cluster_redirect(x, placement_slot(x->argv[keys.first]));
    return true;
}

static void reply_readonly(struct exec *x)
{
    if (x->s->is_cluster_client && !x->in_script && reply_moved(x))
        return;
    if (x->s->follows_redirects && !x->in_script && reply_redirect(x))
        return;
    reply_error(&x->r, PRIMARY_READONLY_ERROR);
    if (must_reconnect(x))
        conn_close_soon(x->s->c, ERR_NOT_LEADER);
    x->s->got_readonly = true;
}

bool primary_reject_write(struct exec *x)
{
    /* As in Redis Cluster, a script that may write is redirected before it runs. */
    if (x->s->is_cluster_client &&
        (x->cmd->flags & (CMD_MAY_REPLICATE | CMD_ENTERS)) == (CMD_MAY_REPLICATE | CMD_ENTERS) &&
        reply_moved(x))
        return true;
    if (!must_reconnect(x) && (!primary_command_writes(x) || !primary_is_follower(x->w->front)))
        return false;
    reply_readonly(x);
    return true;
}

static int64_t pending_write_end(const struct resp_front *f, struct slice key)
{
    if (f->replication != NULL)
        replication_await_received(f->replication, PRIMARY_PARTITION);
    return partition_pending_write_end(partitions_get(f->o.partitions, PRIMARY_PARTITION), key);
}

/* Redis applies a write when it arrives, and clients that read from replicas expect to see their last write.
 * Here it is applied one round trip later, when it is committed. */
static bool awaits_received_write(struct exec *x, struct partition *p)
{
    struct command_keys keys;
    int64_t end = 0;

    if (partition_role(p) != PARTITION_FOLLOWER || !command_keys(x->cmd, x->argv, x->argc, &keys))
        return false;
    EACH_KEY(i, &keys)
    {
        int64_t key_end = pending_write_end(x->w->front, x->argv[i]);

        end = MAX_OF(end, key_end);
    }
    if (end != 0) /* so that it is applied as soon as it is committed */
        partition_note_replica_read(p);
    return end != 0 && cluster_await_applied(x, p, end);
}

bool primary_key_is_pending(const struct resp_front *f, struct slice key)
{
    return pending_write_end(f, key) != 0;
}

bool primary_reject_read(struct exec *x)
{
    struct partition *p = partitions_get(x->w->front->o.partitions, PRIMARY_PARTITION);
    bool reads = (x->cmd->flags & CMD_READONLY) && !(x->cmd->flags & CMD_LOADING);

    if (reads && partition_replica_is_loading(p))
        reply_error(&x->r, "LOADING Redis is loading the dataset in memory");
    else if ((reads || (x->cmd->id == COMMAND_PING && !x->s->ctl)) && partition_replica_is_too_stale(p))
        reply_error(&x->r,
                    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.");
    else
        return awaits_received_write(x, p);
    return true;
}

void primary_refuse(struct exec *x, int err, bool may_wait)
{
    const struct resp_front *f = x->w->front;
    bool not_primary = err == ERR_NOT_LEADER || err == ERR_NO_LEADER || err == ERR_NO_LEASE;
    bool is_opening = not_primary && !primary_reports_replica(f);

    if ((err == ERR_AGAIN || is_opening) && may_wait && cluster_retry_later(x))
        return;
    if (!not_primary)
        reply_err(&x->r, err);
    else if (may_write(x))
        reply_readonly(x); /* Sentinel clients then look for the primary again */
    else
        reply_error(&x->r, "MASTERDOWN This node is not the primary and cannot serve this read.");
}

/* ---- disconnecting clients ---- */

struct deposed {
    struct mail mail;
    struct resp_worker *w;
    uint32_t role_version; /* after this change */
};

static void disconnect(struct conn *c, void *arg)
{
    const struct deposed *d = arg;
    struct session *s = session_find(d->w, c->id);

    if (s == NULL || s->ctl || s->outlives_primary || sentinel_is_client(s))
        return;
    if (s->role_version_at_open < d->role_version)
        conn_close_soon(c, ERR_NOT_LEADER);
}

static void deliver_deposed(struct worker *worker, struct mail *m)
{
    struct deposed *d = CONTAINER_OF(m, struct deposed, mail);

    if (nested_loop_defers(d->w, m))
        return;
    worker_each_conn(worker, disconnect, d);
    mem_free(d);
}

static void post_deposed(struct resp_front *f, uint32_t role_version)
{
    __atomic_store_n(&f->stale_address_until_us, UNTIL_LEASE, __ATOMIC_RELAXED);
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct deposed *d = mem_zalloc(sizeof(*d));

        d->mail.deliver = deliver_deposed;
        d->w = &f->workers[i];
        d->role_version = role_version;
        worker_post(d->w->worker, &d->mail);
    }
}

/* Each step down disconnects. Clients that reconnect without the lease may still expect a primary. */
enum role_level { ROLE_REPLICA, ROLE_WITHOUT_LEASE, ROLE_PRIMARY, ROLE_LEVELS };

static enum role_level role_level(const struct resp_front *f)
{
    if (!is_replicated(f) || local_role(f) < PARTITION_OPENING)
        return ROLE_REPLICA;
    return partitions_lease_ok(f->o.partitions) ? ROLE_PRIMARY : ROLE_WITHOUT_LEASE;
}

bool primary_at_last_check(const struct resp_front *f)
{
    return __atomic_load_n(&f->role_version, __ATOMIC_RELAXED) % ROLE_LEVELS == ROLE_PRIMARY;
}

uint32_t primary_check_deposed(struct resp_front *f)
{
    if (__atomic_load_n(&f->stale_address_until_us, __ATOMIC_RELAXED) == UNTIL_LEASE &&
        partitions_lease_ok(f->o.partitions))
        __atomic_store_n(&f->stale_address_until_us, clock_mono_us() + STALE_ADDRESS_US, __ATOMIC_RELAXED);
    for (;;) { /* the version is read before the role, so that an outdated role is never recorded */
        uint32_t version = __atomic_load_n(&f->role_version, __ATOMIC_ACQUIRE);
        enum role_level before = version % ROLE_LEVELS, now = role_level(f);
        uint32_t next = version - before + ROLE_LEVELS + now;

        if (now == before)
            return version;
        if (!__atomic_compare_exchange_n(&f->role_version, &version, next, false, __ATOMIC_ACQ_REL,
                                         __ATOMIC_RELAXED))
            continue;
        if (now < before)
            post_deposed(f, next);
    }
}
