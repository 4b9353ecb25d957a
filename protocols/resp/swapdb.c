#include "protocols/resp/swapdb.h"

#include "base/mem.h"
#include "config/database_settings.h"
#include "partition/key_count.h"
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

uint32_t databases_with_settings(const struct resp_front *f)
{
    const struct database_settings *all = config_databases(f->o.config);

    return MAX_OF(all == NULL ? 0 : all->count, f->listener_databases);
}

uint32_t databases_configured(const struct resp_front *f)
{
    if (f->o.config == NULL)
        return KV_DATABASES_BASE;
    return MAX_OF((uint32_t)CONFIG_GET(f->o.config, resp_databases), databases_with_settings(f));
}

bool databases_disabled(const struct resp_front *f)
{
    return cluster_has_slots(f) && databases_count(f) == 1;
}

uint32_t databases_limit(const struct resp_front *f)
{
    uint32_t sharded = f->o.config == NULL ? 1 : (uint32_t)CONFIG_GET(f->o.config, resp_cluster_databases);

    if (!cluster_has_slots(f))
        return databases_configured(f);
    return MAX_OF(sharded,
                  sharded < KV_DATABASES_BASE ? databases_with_settings(f) : databases_configured(f));
}

uint32_t databases_count(const struct resp_front *f)
{
    uint64_t used[KV_DATABASES / 64] = {0};
    uint32_t count = databases_limit(f);

    for (uint32_t i = 0; i < partitions_key_count(f->o.partitions); i++)
        partition_mark_used_dbs(partitions_get(f->o.partitions, i), used);
    for (uint32_t word = 0; word < ARRAY_LEN(used); word++)
        for (uint64_t bits = used[word]; bits != 0; bits &= bits - 1)
            count = MAX_OF(count, database_index(f, word * 64 + (uint32_t)__builtin_ctzll(bits)) + 1);
    return count;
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

/* ---- adopting a stored mapping ---- */

enum step { HOLD, EXCHANGE };

struct swap {
    struct mail mail; /* posted to each worker in turn, then to worker 0 */
    struct resp_front *f;
    unsigned at;
    enum step step;
    uint8_t to[KV_DATABASES];          /* the new order */
    uint8_t next_owners[KV_DATABASES]; /* per database: the one that takes over its index */
};

static void post_next(struct swap *s)
{
    worker_post(s->f->workers[s->at < s->f->workers_count ? s->at : 0].worker, &s->mail);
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
    struct resp_front *f = s->f;

    mem_free(s);
    pause_release(f);
    databases_sync(f); /* changes that arrived during the pause */
}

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
