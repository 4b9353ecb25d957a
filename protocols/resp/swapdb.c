#include "protocols/resp/swapdb.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "config/config.h"
#include "protocols/resp/scripting/nested_loop.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/transaction.h"

#define ORDER_SETTING "databases" /* topology setting: one byte per index; absent means identity */

static void set_order(struct resp_front *f, const uint8_t order[KV_DATABASES])
{
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        __atomic_store_n(&f->databases[i], order[i], __ATOMIC_RELAXED);
}

void databases_order(const struct topology *v, uint8_t ret[KV_DATABASES])
{
    struct slice order = v == NULL ? SLICE_NONE : topo_config(v, ORDER_SETTING);
    bool seen[KV_DATABASES] = {0};
    bool valid = order.len == KV_DATABASES_BASE || order.len == KV_DATABASES;

    for (size_t i = 0; i < order.len && valid; i++) {
        valid = order.data[i] < order.len && !seen[order.data[i]];
        seen[order.data[i]] = true;
    }
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        ret[i] = valid && i < order.len ? order.data[i] : (uint8_t)i;
}

/* Builds below DATABASES_LEVEL read only the short form. */
static struct slice stored_order(const uint8_t order[KV_DATABASES])
{
    for (uint32_t i = KV_DATABASES_BASE; i < KV_DATABASES; i++)
        if (order[i] != i)
            return slice_of(order, KV_DATABASES);
    return slice_of(order, KV_DATABASES_BASE);
}

static void read_order(const struct resp_front *f, uint8_t ret[KV_DATABASES])
{
    struct topology_store *t = f->o.topology;

    databases_order(t == NULL ? NULL : topology_pin(t), ret);
    if (t != NULL)
        topology_unpin(t);
}

/* Reads the topology's mapping. Returns false if it is already in use. */
static bool read_changed(const struct resp_front *f, uint8_t ret[KV_DATABASES])
{
    bool changed = false;

    read_order(f, ret);
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        changed |= ret[i] != database_of(f, i);
    return changed;
}

void databases_load(struct resp_front *f)
{
    uint8_t order[KV_DATABASES];

    read_order(f, order);
    set_order(f, order);
}

uint32_t databases_configured(const struct resp_front *f)
{
    if (f->o.config == NULL)
        return KV_DATABASES_BASE;
    return MIN_OF((uint32_t)CONFIG_GET(f->o.config, resp_databases),
                  partitions_databases_max(f->o.partitions));
}

bool databases_disabled(const struct resp_front *f)
{
    return cluster_has_slots(f) && databases_count(f) == 1;
}

uint32_t databases_count(const struct resp_front *f)
{
    if (!cluster_has_slots(f))
        return databases_configured(f);
    return f->o.config == NULL ? 1 : (uint32_t)CONFIG_GET(f->o.config, resp_cluster_databases);
}

uint32_t database_index(const struct resp_front *f, uint32_t db)
{
    uint32_t i = 0;

    if (db < KV_DATABASES && database_of(f, db) == db)
        return db;
    while (i < KV_DATABASES - 1 && database_of(f, i) != db)
        i++;
    return i;
}

/* ---- changing the mapping ---- */

enum step { HOLD, EXCHANGE };

struct swap {
    struct topology_proposal p; /* without a command: the topology has the order already */
    struct mail mail;           /* posted to each worker in turn, then to `home` */
    struct resp_front *f;
    unsigned home, at;
    uint64_t conn_id; /* the requesting client; 0: none */
    enum step step;
    uint8_t to[KV_DATABASES];          /* the new order */
    uint8_t next_owners[KV_DATABASES]; /* per database: the one that takes over its index */
};

static void post_next(struct swap *s)
{
    worker_post(s->f->workers[s->at < s->f->workers_count ? s->at : s->home].worker, &s->mail);
}

static void start_step(struct swap *s, enum step step)
{
    s->step = step;
    s->at = 0;
    post_next(s);
}

static void exchange(struct conn *c, void *arg)
{
    struct swap *s = arg;
    struct session *one = session_find(&s->f->workers[s->at], c->id);

    if (one == NULL)
        return;
    transaction_swapped(one, s->next_owners);
    if (s->next_owners[one->db] == one->db)
        return;
    one->db = s->next_owners[one->db];
    blocked_change_database(one);
}

static void finish(struct swap *s)
{
    struct session *client = s->conn_id == 0 ? NULL : session_find(&s->f->workers[s->home], s->conn_id);
    struct resp_front *f = s->f;

    if (client != NULL) {
        struct reply r = session_answer(client);

        if (s->p.err == 0)
            reply_ok(&r);
        else
            reply_errorf(&r, "ERR %s", topology_answer_text(s->p.err));
        session_unblock(client);
    }
    buf_fini(&s->p.command);
    mem_free(s);
    if (client != NULL && transaction_take_hold(client))
        return;
    pause_release(f);
    databases_sync(f); /* changes that arrived during the pause */
}

/* Runs whatever the result was: a proposal that timed out may have been applied, or be applied later. */
static void adopt(struct swap *s)
{
    if (!read_changed(s->f, s->to)) {
        finish(s);
        return;
    }
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        s->next_owners[database_of(s->f, i)] = s->to[i];
    feed_swapped(s->f, s->to); /* first: a replica must not get a file written with the new mapping */
    set_order(s->f, s->to);
    start_step(s, EXCHANGE);
}

static void proposed(struct topology_proposal *p)
{
    adopt(CONTAINER_OF(p, struct swap, p));
}

static void deliver(struct worker *worker, struct mail *m)
{
    struct swap *s = CONTAINER_OF(m, struct swap, mail);

    if (nested_loop_defers(&s->f->workers[worker_index(worker)], m))
        return;
    if (s->at < s->f->workers_count) {
        if (s->step == EXCHANGE) {
            worker_each_conn(worker, exchange, s);
            s->f->workers[s->at].first_db = s->to[0];
        }
        s->at++;
        post_next(s);
    } else if (s->step == EXCHANGE) {
        tracking_flushed(s->f);
        finish(s);
    } else if (s->p.command.len != 0) {
        topology_propose(s->f->o.topology, &s->p);
    } else {
        adopt(s);
    }
}

void databases_sync(struct resp_front *f)
{
    uint8_t order[KV_DATABASES];
    struct swap *s;

    /* If commands are already paused, the holder calls this again when it resumes them. */
    if (!read_changed(f, order) || !pause_hold(f))
        return;
    s = mem_zalloc(sizeof(*s));
    s->f = f;
    s->mail.deliver = deliver;
    start_step(s, HOLD);
}

/* ---- SWAPDB below the level of KV_SWAP ---- */

static void start(struct exec *x, uint32_t a, uint32_t b)
{
    struct resp_front *f = x->w->front;
    struct swap *s = mem_zalloc(sizeof(*s));
    uint8_t order[KV_DATABASES];

    s->f = f;
    s->home = worker_index(x->w->worker);
    s->conn_id = x->s->c->id;
    s->mail.deliver = deliver;
    s->p.worker = x->w->worker;
    s->p.done = proposed;
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        order[i] = (uint8_t)database_of(f, i == a ? b : i == b ? a : i);
    topo_cmd_config_put(&s->p.command, SLICE_LIT(ORDER_SETTING), stored_order(order));
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    start_step(s, HOLD);
}

void databases_propose_swap(struct exec *x, uint32_t a, uint32_t b)
{
    if (x->in_exec) {
        reply_error(&x->r, "ERR 'swapdb' in a script needs a newer version on all nodes of the cluster");
    } else if (x->w->front->o.topology == NULL) {
        reply_error(&x->r, "ERR this server cannot keep the order of databases");
    } else if (cluster_on(x->w->front) ? cluster_await_commit(x, PRIMARY_PARTITION)
                                       : standalone_await_sync(x)) {
        return; /* the swap survives any failure, so the writes before it must survive too */
    } else if (transaction_lend_hold(x->s) || pause_hold(x->w->front)) {
        start(x, a, b);
    } else { /* another pause is in progress */
        pause_wait(x->s);
        x->outcome = EXEC_PARKED;
    }
}
