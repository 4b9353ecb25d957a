#include "protocols/resp/transaction.h"

#include "base/memory_budget.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "partition/memory_accounting.h"
#include "partition/pause.h"
#include "partition/standby.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/admin/maxmemory.h"
#include "protocols/resp/command_memory.h"
#include "protocols/resp/large_command_offload.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/cmd_outbox.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/gather.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/scripting/script.h"

/* A key watched already is not watched again, as far as that is found quickly; twice does no harm. */
#define WATCH_LOOK_MAX 128
#define QUEUE_BYTES_MAX (512ull << 20) /* of one transaction */
#define QUEUE_COMMANDS_MAX (1u << 20) /* nothing else of the node's keys is served while they run */

struct queued {
    const struct command *cmd;
    struct slice *argv; /* owned: one allocation with the bytes behind, or else in `input` */
    uint32_t argc;
    struct buf input; /* owned: of a long command, which is not copied */
    struct outbox_draft *draft; /* owned: of a CMD_OUTBOX, from EXEC on */
    /* of one that ran beside the worker, to be counted there */
    uint64_t ns;
    size_t reply_at;
};

struct watched {
    struct list node;
    struct kv_watch watch;
    uint32_t index; /* partition */
};

struct transaction {
    struct queued *queue; /* owned */
    uint32_t count, cap;
    uint64_t bytes;
    uint32_t flags; /* of all queued commands */
    bool tainted;   /* watches count as changed */
    bool refused;   /* ran beside the worker, where a watched key had changed */
    struct list watched;
    uint32_t watch_count; /* atomic: a large EXEC runs on another thread */
    uint32_t last_select; /* position of the last queued SELECT, from 1; 0: none */
    enum transaction_config config;
    bool writes_more;     /* a script is queued, or a command other than a pop that may write */
    uint32_t home; /* with CMD_OUTBOX (cmd_outbox.h) */
    int64_t now_ms;  /* the time of its keys, when it runs in pieces or beside the worker; 0: not yet */
    int64_t time_us; /* what TIME says while it runs; 0: nobody has asked */
    /* of an EXEC in pieces */
    struct buf reply; /* owned */
    uint32_t at;      /* the command to go on with */
    bool asked;       /* the watches were asked */
    bool gave_up;     /* the cluster did not answer in time */
};

struct reaper {
    struct partition_park park;
    struct partitions *ps;
    struct list watched;
};

/* ---- letting go of watches ---- */

static void reap(struct reaper *r)
{
    while (!list_empty(&r->watched)) {
        struct partition_guard g;
        uint32_t index = LIST_ENTRY(r->watched.next, struct watched, node)->index;
        int err = partition_enter_key_upkeep(partitions_get(r->ps, index), &r->park, &g);

        if (err == ERR_PARKED)
            return;
        LIST_FOREACH_SAFE (n, &r->watched) {
            struct watched *wd = LIST_ENTRY(n, struct watched, node);

            if (wd->index != index)
                continue;
            list_remove(n);
            /* A failed partition is never entered again but still knows the watch: its memory stays. */
            if (err != 0)
                continue;
            kv_watch_remove(g.kv.kv, &wd->watch);
            mem_free(wd);
        }
        if (err == 0)
            partition_leave(&g);
    }
    mem_free(r);
}

static void reaper_retry(struct worker *w, struct partition_park *park)
{
    (void)w;
    reap(CONTAINER_OF(park, struct reaper, park));
}

static void uncount_watches(struct resp_worker *w, struct transaction *tx)
{
    if (__atomic_exchange_n(&tx->watch_count, 0, __ATOMIC_RELAXED) != 0)
        __atomic_sub_fetch(&w->watching_now, 1, __ATOMIC_RELAXED);
}

static void drop_watches(struct resp_worker *w, struct transaction *tx)
{
    struct reaper *r;

    if (list_empty(&tx->watched))
        return;
    tx->tainted = false;
    uncount_watches(w, tx);
    r = mem_zalloc(sizeof(*r));
    r->ps = w->front->o.partitions;
    r->park.worker = w->worker;
    r->park.retry = reaper_retry;
    list_init(&r->watched);
    list_splice(&r->watched, &tx->watched);
    reap(r);
}

static void unwatch(struct session *s)
{
    if (s->tx != NULL)
        drop_watches(s->w, s->tx);
}

/* ---- the queue ---- */

struct freeing {
    struct mail mail;
    struct buf bytes;
};

static void free_now(struct worker *w, struct mail *m)
{
    struct freeing *f = CONTAINER_OF(m, struct freeing, mail);

    (void)w;
    buf_fini(&f->bytes);
    mem_free(f);
}

/* The input that was taken with a command may hold more commands, which are under way: it goes a turn later. */
static void free_queue(struct resp_worker *w, struct transaction *tx)
{
    for (uint32_t i = 0; i < tx->count; i++) {
        struct queued *q = &tx->queue[i];

        mem_free(q->argv);
        if (GM_UNLIKELY(q->draft != NULL)) {
            outbox_draft_fini(q->draft);
            mem_free(q->draft);
        }
        if (GM_UNLIKELY(q->input.data != NULL)) {
            struct freeing *f = mem_zalloc(sizeof(*f));

            f->bytes = q->input;
            f->mail.deliver = free_now;
            worker_post(w->worker, &f->mail);
        }
    }
}

/* Whether the command needs a piece of its own. */
static bool waits(const struct command *c)
{
    return c->flags & CMD_WALKS;
}

static struct transaction *transaction_of(struct session *s)
{
    if (s->tx == NULL) {
        s->tx = mem_zalloc(sizeof(*s->tx));
        list_init(&s->tx->watched);
    }
    return s->tx;
}

static void queue_clear(struct session *s)
{
    struct transaction *tx = s->tx;

    if (tx == NULL)
        return;
    free_queue(s->w, tx);
    tx->count = 0;
    tx->bytes = 0;
    tx->flags = 0;
    tx->last_select = 0;
    tx->config = TX_CONFIG_UNDECIDED;
    tx->writes_more = false;
    tx->now_ms = tx->time_us = 0;
    if (tx->cap > 64) {
        mem_free(tx->queue);
        tx->queue = NULL;
        tx->cap = 0;
    }
}

static void leave_multi(struct session *s)
{
    queue_clear(s);
    s->in_multi = s->multi_failed = false;
}

/* Gives back what an idle session need not have. */
static void transaction_trim(struct session *s)
{
    if (s->tx == NULL || s->in_multi || !list_empty(&s->tx->watched))
        return;
    mem_free(s->tx->queue);
    mem_free(s->tx);
    s->tx = NULL;
}

/* An EXEC in pieces is over, or its connection. */
static void end_pieces(struct session *s)
{
    struct resp_front *f = s->w->front;

    if (!transaction_in_pieces(s))
        return;
    s->exec_reply = NULL;
    partitions_set_paused(f->o.partitions, PAUSED_LONG_TRANSACTION, false);
    if (config_databases(f->o.config) != NULL || partitions_exceed_memory(f->o.partitions, MEMORY_POOL_SHARED)) /* no eviction starts during the pause */
        maxmemory_enforce(f);
    conn_let_go(s->c);
    buf_fini(&s->tx->reply);
    s->tx->reply = (struct buf){0};
    pause_release(f);
    databases_sync(f); /* what came while all was held */
}

void transaction_give_up(struct session *s)
{
    if (transaction_in_pieces(s))
        s->tx->gave_up = true;
}

bool transaction_gave_up(const struct session *s)
{
    return s->tx != NULL && s->tx->gave_up;
}

enum transaction_config *transaction_config(struct session *s)
{
    return transaction_in_pieces(s) ? &s->tx->config : NULL;
}

bool transaction_peek(struct exec *ret, uint32_t ahead)
{
    const struct transaction *tx = ret->s->tx;
    const struct queued *q = &tx->queue[tx->at];

    if (ahead >= tx->count - tx->at)
        return false;
    ret->cmd = q[ahead].cmd;
    ret->argv = q[ahead].argv;
    ret->argc = q[ahead].argc;
    return true;
}

void transaction_drop(struct session *s)
{
    end_pieces(s);
    leave_multi(s);
    unwatch(s);
    transaction_trim(s);
}

bool transaction_only_pops(const struct session *s)
{
    return s->tx != NULL && !s->tx->writes_more;
}

uint32_t transaction_flags(const struct session *s)
{
    return s->tx != NULL ? s->tx->flags : 0;
}

/* A key that is in neither database has not changed (Redis, multi.c, touchAllWatchedKeysInDb). False: it has, or its
 * partition cannot be asked at once. */
static bool move_watch(struct partitions *ps, struct watched *wd, uint32_t to)
{
    struct partition_guard g;
    struct buf key = {0};
    bool same;

    if (partition_enter(partitions_get(ps, wd->index), wd->watch.db, NULL, &g) != 0)
        return false;
    g.kv.spares = true;
    g.kv.uses = KV_USES_UNTOLD;
    same = !kv_watch_is_dirty(&g.kv, &wd->watch) && wd->watch.key != NULL;
    if (same) {
        buf_put(&key, wd->watch.key, wd->watch.key_len);
        same = kv_key_type(&g.kv, buf_slice(&key)) == KV_NONE;
        g.kv.db = to;
        same = same && kv_key_type(&g.kv, buf_slice(&key)) == KV_NONE;
    }
    if (same) {
        kv_watch_remove(g.kv.kv, &wd->watch);
        kv_watch_add(&g.kv, &wd->watch, buf_slice(&key));
    }
    partition_leave(&g);
    buf_fini(&key);
    return same;
}

void transaction_swapped(struct session *s, const uint8_t next_owners[KV_DATABASES])
{
    if (s->tx == NULL)
        return;
    LIST_FOREACH (n, &s->tx->watched) {
        struct watched *wd = LIST_ENTRY(n, struct watched, node);

        if (!s->tx->tainted && next_owners[wd->watch.db] != wd->watch.db)
            s->tx->tainted = !move_watch(s->w->front->o.partitions, wd, next_owners[wd->watch.db]);
    }
}

int transaction_count(const struct session *s)
{
    return !s->in_multi ? -1 : s->tx != NULL ? (int)s->tx->count : 0;
}

uint64_t transaction_bytes(const struct session *s)
{
    return s->tx != NULL ? s->tx->bytes : 0;
}

uint32_t transaction_watch_count(const struct session *s)
{
    return s->tx != NULL ? __atomic_load_n(&s->tx->watch_count, __ATOMIC_RELAXED) : 0;
}

uint32_t transaction_database(const struct session *s)
{
    int64_t index;

    if (s->in_multi && s->tx != NULL && s->tx->last_select != 0 && slice_to_i64(s->tx->queue[s->tx->last_select - 1].argv[1], &index))
        return session_is_bound(s) ? session_database(s) : (uint32_t)index;
    return session_database(s);
}

void transaction_encode_queue(const struct session *s, struct buf *out)
{
    for (uint32_t i = 0; s->tx != NULL && i < s->tx->count; i++) {
        const struct queued *q = &s->tx->queue[i];

        buf_put_be32(out, q->argc);
        for (uint32_t k = 0; k < q->argc; k++)
            buf_put_lslice(out, q->argv[k]);
    }
}

void transaction_fail(struct session *s)
{
    s->multi_failed = true;
}

bool transaction_queues(const struct command *c)
{
    switch (c->id) {
    case COMMAND_EXEC:
    case COMMAND_DISCARD:
    case COMMAND_MULTI:
    case COMMAND_WATCH:
    case COMMAND_QUIT:
    case COMMAND_RESET:
        return false;
    default:
        return true;
    }
}

/* In a cluster a command that is not for this node fails the transaction when it is queued (Redis' getNodeByQuery). */
static bool queue_here(struct exec *x)
{
    struct command_keys keys;
    uint32_t slot;

    if (!cluster_has_slots(x->w->front) || !command_keys(x->cmd, x->argv, x->argc, &keys))
        return true;
    return cluster_common_slot(x, &keys, &slot) &&
           cluster_check_here(x, slot, x->s->readonly && (x->cmd->flags & CMD_READONLY));
}

/* Parks the command while a cache makes room for a transaction of this size. */
static bool awaits_room(struct exec *x, uint64_t size, uint32_t flags)
{
    struct resp_front *f = x->w->front;

    return (flags & CMD_DENYOOM) && !x->s->multi_failed &&
           maxmemory_make_room(f, database_of(f, transaction_database(x->s) % KV_DATABASES), size) && !x->in_exec &&
           cluster_retry_later(x);
}

void transaction_queue(struct exec *x)
{
    struct transaction *tx = transaction_of(x->s);
    struct queued *q;
    size_t bytes = sizeof(struct slice) * x->argc;
    uint8_t *p;

    if ((x->cmd->flags & CMD_NO_MULTI) || x->cmd->id == COMMAND_CLIENT_REPLY) {
        reply_error(&x->r, "ERR Command not allowed inside a transaction");
        transaction_fail(x->s);
        return;
    }
    if (!queue_here(x)) {
        if (x->outcome != EXEC_PARKED)
            transaction_fail(x->s);
        return;
    }
    for (uint32_t i = 0; i < x->argc; i++)
        bytes += x->argv[i].len;
    if (tx->bytes + bytes > QUEUE_BYTES_MAX || tx->count == QUEUE_COMMANDS_MAX) {
        reply_error(&x->r, "ERR the commands of this transaction are larger than allowed");
        transaction_fail(x->s);
        return;
    }
    if (tx->bytes + bytes >= BUDGET_LARGE && !budget_claim(bytes)) {
        if (awaits_room(x, tx->bytes + bytes, tx->flags | x->cmd->flags))
            return;
        reply_err(&x->r, ERR_NOMEM);
        transaction_fail(x->s);
        return;
    }
    if (tx->count == tx->cap) {
        tx->cap = MAX_OF(8u, tx->cap * 2);
        tx->queue = mem_realloc(tx->queue, sizeof(tx->queue[0]) * tx->cap);
    }
    q = &tx->queue[tx->count++];
    tx->bytes += bytes;
    if (x->cmd->id == COMMAND_SELECT)
        tx->last_select = tx->count;
    tx->writes_more |= !(x->cmd->flags & CMD_POP) && (x->cmd->flags & (CMD_WRITE | CMD_MAY_REPLICATE | CMD_OUTBOX | CMD_ENTERS));
    tx->flags |= script_command_flags(x->w, x->cmd, x->argv) | (x->cmd->flags & CMD_WALKS);
    *q = (struct queued){.cmd = x->cmd, .argc = x->argc};
    if (bytes >= OFFLOAD_BYTES)
        q->input = conn_take_input(x->s->c);
    if (q->input.data != NULL) {
        q->argv = mem_alloc(sizeof(struct slice) * x->argc);
        memcpy(q->argv, x->argv, sizeof(struct slice) * x->argc);
        REPLY_LIT(&x->r, "+QUEUED\r\n");
        return;
    }
    q->argv = mem_alloc(bytes);
    p = (uint8_t *)(q->argv + x->argc);
    for (uint32_t i = 0; i < x->argc; i++) {
        if (x->argv[i].len != 0)
            memcpy(p, x->argv[i].data, x->argv[i].len);
        q->argv[i] = slice_of(p, x->argv[i].len);
        p += x->argv[i].len;
    }
    REPLY_LIT(&x->r, "+QUEUED\r\n");
}

/* ---- the commands ---- */

void cmd_multi(struct exec *x)
{
    if (x->s->in_multi) {
        reply_error(&x->r, "ERR MULTI calls can not be nested");
        return;
    }
    x->s->in_multi = true;
    x->s->multi_failed = false;
    reply_ok(&x->r);
}

void cmd_discard(struct exec *x)
{
    if (!x->s->in_multi) {
        reply_error(&x->r, "ERR DISCARD without MULTI");
        return;
    }
    transaction_drop(x->s);
    reply_ok(&x->r);
}

void cmd_unwatch(struct exec *x)
{
    /* Inside EXEC the locks are held and EXEC has let go of the watches already. */
    if (!x->in_exec) {
        unwatch(x->s);
        transaction_trim(x->s);
    }
    reply_ok(&x->r);
}

static bool has_room_to_watch(const struct exec *x)
{
    enum { NAME_BYTES = 128 }; /* its entry in the keyspace's table of watched keys */
    uint64_t bytes = 0;

    for (uint32_t i = 1; i < x->argc; i++)
        bytes += sizeof(struct watched) + NAME_BYTES + x->argv[i].len;
    return !budget_is_spent() && (bytes < BUDGET_LARGE || budget_claim(bytes));
}

/* Without memory a session watches one key and no more. Its EXEC then fails as after a change, since a client
 * that pipelines has sent it before it reads the refusal. */
void cmd_watch(struct exec *x)
{
    struct transaction *tx;
    bool has_room;

    if (x->s->in_multi) {
        reply_error(&x->r, "ERR WATCH inside MULTI is not allowed");
        return;
    }
    tx = transaction_of(x->s);
    has_room = has_room_to_watch(x);
    for (uint32_t i = 1; i < x->argc; i++) {
        bool known = false;
        unsigned looked = 0;
        struct watched *wd;
        struct kv_ctx *kv;

        LIST_FOREACH (n, &tx->watched) {
            const struct kv_watch *w = &LIST_ENTRY(n, struct watched, node)->watch;

            if (known || looked++ == WATCH_LOOK_MAX)
                break;
            known = w->db == x->s->db && slice_eq(slice_of(w->key, w->key_len), x->argv[i]);
        }
        if (known)
            continue;
        if (!has_room && (!list_empty(&tx->watched) || x->argv[i].len >= BUDGET_LARGE)) {
            tx->tainted = true;
            reply_err(&x->r, ERR_NOMEM);
            return;
        }
        kv = exec_kv(x, x->argv[i]);
        wd = mem_zalloc(sizeof(*wd));
        wd->index = exec_index_of_key(x, x->argv[i]);
        kv_watch_add(kv, &wd->watch, x->argv[i]);
        list_push_back(&tx->watched, &wd->node);
        if (__atomic_fetch_add(&tx->watch_count, 1, __ATOMIC_RELAXED) == 0)
            __atomic_add_fetch(&x->w->watching_now, 1, __ATOMIC_RELAXED);
    }
    reply_ok(&x->r);
}

uint32_t transaction_collect_indexes(struct exec *x, struct transaction *tx)
{
    uint32_t n = 0, all = partitions_key_count(x->w->front->o.partitions);
    struct command_keys keys;

    for (uint32_t i = 0; i < tx->count; i++) {
        const struct queued *q = &tx->queue[i];

        /* In a cluster keys say where the others are, too. */
        if ((q->cmd->flags & CMD_SPAN) && !(cluster_on(x->w->front) && command_keys(q->cmd, q->argv, q->argc, &keys))) {
            for (uint32_t k = 0; k < all; k++)
                if (!cluster_on(x->w->front) || cluster_session_covers(x->s, k))
                    n = exec_index_add(x, n, k);
            if (!cluster_on(x->w->front))
                return n;
            continue;
        }
        if (command_keys(q->cmd, q->argv, q->argc, &keys))
            EACH_KEY(k, &keys)
                n = exec_index_add(x, n, exec_index_of_key(x, q->argv[k]));
    }
    LIST_FOREACH (node, &tx->watched)
        n = exec_index_add(x, n, LIST_ENTRY(node, struct watched, node)->index);
    return n;
}

/* In a cluster: the keys of all commands have one slot, which becomes that of EXEC. Watched keys may have others, as long as
 * this node leads them (Redis, cluster.c, getNodeByQuery). */
static bool one_slot(struct exec *x, struct transaction *tx)
{
    for (uint32_t i = 0; i < tx->count; i++) {
        const struct queued *q = &tx->queue[i];
        struct command_keys keys;
        uint32_t slot;

        if (!command_keys(q->cmd, q->argv, q->argc, &keys))
            continue;
        slot = placement_slot(q->argv[keys.first]);
        if (x->slot != CLUSTER_NO_SLOT && slot != x->slot)
            return false;
        x->slot = slot;
    }
    return true;
}

/* On a standby, every replica serves reads. */
static bool serves_watches(const struct resp_front *f, uint32_t partition)
{
    return cluster_answers_for(f, partition) ||
           (partitions_are_standby(f->o.partitions) && partition_role(partitions_get(f->o.partitions, partition)) == PARTITION_FOLLOWER);
}

/* In a cluster: a watched key went to another node, which knows nothing of the watch: as if it had changed. */
static bool watches_gone(struct exec *x, struct transaction *tx)
{
    if (tx->tainted)
        return true;
    if (cluster_has_slots(x->w->front))
        LIST_FOREACH (node, &tx->watched)
            if (!serves_watches(x->w->front, LIST_ENTRY(node, struct watched, node)->index))
                return true;
    return false;
}

/* What refuses a transaction as a whole before anything of it runs; true: an error was written. */
static bool refuse_whole(struct exec *x, struct transaction *tx, uint32_t n)
{
    if (!cluster_on(x->w->front))
        return false;
    if (cluster_has_slots(x->w->front) && !one_slot(x, tx)) {
        reply_error(&x->r, "CROSSSLOT Keys in request don't hash to the same slot");
        return true;
    }
    for (uint32_t i = 0; i < n && (tx->flags & CMD_WRITE); i++) {
        if (exec_lacks_replicas(x, x->w->indexes[i])) {
            reply_err(&x->r, ERR_NO_REPLICAS);
            return true;
        }
    }
    return false;
}

/* With its partitions held, of the commands from `from` on: a capture cannot take what one would change. They are left then. */
static bool refuse_captured(struct exec *x, const struct transaction *tx, uint32_t from)
{
    for (const struct queued *q = tx->queue + from; q < tx->queue + tx->count && !waits(q->cmd); q++) {
        if ((q->cmd->flags & (CMD_WRITE | CMD_MAY_REPLICATE)) && cdc_reject(x, q->cmd, q->argv, q->argc)) {
            (void)exec_leave(x);
            return true;
        }
    }
    return false;
}

/* Claims memory for all commands at once, since none may fail after the first has run. Leaves the partitions if there is none,
 * and may park the command. */
static bool refuse_for_memory(struct exec *x, const struct transaction *tx)
{
    uint64_t kept = 0, temporary = 0;

    if (GM_LIKELY(tx->bytes < BUDGET_LARGE))
        return false;
    for (const struct queued *q = tx->queue; q < tx->queue + tx->count; q++) {
        struct command_memory m = command_memory(x, q->cmd, q->argv, q->argc);

        kept += m.kept;
        temporary = MAX_OF(temporary, m.temporary);
    }
    if (budget_claim(kept + temporary))
        return false;
    (void)exec_leave(x);
    if (!awaits_room(x, MAX_OF(tx->bytes, kept / 2), tx->flags))
        reply_error(&x->r, "EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.");
    return true;
}

/* Asks and lets go of the watches, whose partitions are all held. */
static bool watches_dirty(struct exec *x, struct transaction *tx)
{
    bool dirty = false;
    struct list *n;

    uncount_watches(x->w, tx);
    while ((n = list_pop_front(&tx->watched)) != NULL) {
        struct watched *wd = LIST_ENTRY(n, struct watched, node);
        struct partition_guard *g = exec_held(x, wd->index);

        CHECK(g != NULL);
        g->kv.db = wd->watch.db;
        dirty = kv_watch_is_dirty(&g->kv, &wd->watch) || dirty;
        /* Changes after a split are not seen here. */
        dirty = dirty || (wd->watch.key != NULL && exec_index_of_key(x, slice_of(wd->watch.key, wd->watch.key_len)) != wd->index);
        kv_watch_remove(g->kv.kv, &wd->watch);
        mem_free(wd);
    }
    return dirty;
}

static void run_queued(struct exec *inner, const struct queued *q, uint64_t *ticks)
{
    inner->cmd = q->cmd;
    inner->argv = q->argv;
    inner->argc = q->argc;
    inner->outcome = EXEC_DONE;
    inner->r.proto = inner->s->proto;
    if ((GM_UNLIKELY(inner->s->restricted) && acl_refuse_queued(inner)) ||
        (inner->in_exec && !exec_holds_keys(inner)))
        return;
    *ticks = exec_call(inner, *ticks);
}

/* ---- time stands still within EXEC (Redis, server.c, commandTimeSnapshot) ---- */

int64_t *transaction_time_us(struct session *s)
{
    return s->tx != NULL ? &s->tx->time_us : NULL;
}

static void keep_time(struct exec *x, struct transaction *tx)
{
    if (tx->now_ms == 0)
        for (uint32_t i = 0; i < x->guards_count; i++)
            tx->now_ms = MAX_OF(tx->now_ms, x->guards[i].kv.now_ms);
    for (uint32_t i = 0; i < x->guards_count; i++)
        x->guards[i].kv.now_ms = tx->now_ms;
}

void transaction_keep_time(struct exec *x)
{
    keep_time(x, x->s->tx);
}

/* Behind the last command: the blocked clients that are served now do not get what has expired meanwhile. */
static void let_time_go_on(struct exec *x)
{
    int64_t now_ms = worker_wall_ms(x->w->worker);

    for (uint32_t i = 0; i < x->guards_count; i++)
        x->guards[i].kv.now_ms = MAX_OF(x->guards[i].kv.now_ms, now_ms);
}

/* ---- EXEC in pieces ----
 *
 * A command that asks other workers or the topology (CMD_WALKS) waits, which nobody may who holds partitions. So an EXEC with
 * such commands runs in pieces: one for each of them, and one for the commands between two. From the first to the
 * last all other commands of this node are held back, as by SWAPDB, so that none runs in between, and no key
 * expires or is evicted. Between pieces EXEC is parked: the session's input gives it once more, and it goes on at tx->at. */

static void visit_nobody(struct gather *g, struct resp_worker *w)
{
    (void)g;
    (void)w;
}

static void go_on(struct gather *g, struct session *s)
{
    (void)g;
    (void)s;
}

/* False: somebody else holds all commands, or what runs on other workers has to end first; EXEC comes again. */
static bool begin_pieces(struct exec *x, struct transaction *tx)
{
    struct gather *g;

    if (!pause_hold(x->w->front)) {
        pause_wait(x->s);
        x->outcome = EXEC_PARKED;
        return false;
    }
    tx->at = 0;
    tx->asked = false;
    tx->gave_up = false;
    partitions_set_paused(x->w->front->o.partitions, PAUSED_LONG_TRANSACTION, true);
    x->s->exec_reply = &tx->reply;
    conn_keep(x->s->c); /* who breaks off finds all of it done */
    x->s->in_multi = false;
    g = gather_new();
    g->visit = visit_nobody;
    g->finish = go_on;
    gather_start(x, g);
    if (x->outcome != EXEC_BLOCKED)
        return true;
    x->outcome = EXEC_PARKED;
    return false;
}

/* Commands [from, tx->at) could not be done, or not be appended: each is answered so. */
static void fail_piece(struct exec *inner, struct transaction *tx, uint32_t from, size_t mark, int err)
{
    tx->reply.len = mark;
    for (uint32_t i = from; i < tx->at; i++) {
        if (cluster_on(inner->w->front))
            cluster_refuse(inner, inner->slot, err, false);
        else
            reply_err(&inner->r, err);
    }
}

/* The commands up to the next one that waits, under their partitions' locks. False: EXEC comes again, or ended. */
static bool run_piece(struct exec *x, struct exec *inner, struct transaction *tx)
{
    uint32_t from = tx->at, n = transaction_collect_indexes(x, tx);
    size_t mark = tx->reply.len;
    uint64_t ticks;
    int err;

    inner->cmd = x->cmd;
    inner->outcome = EXEC_DONE;
    if (n > 0 && (!exec_enter_indexes(inner, n) || (kv_taps_exist() && refuse_captured(inner, tx, from)))) {
        struct slice why = slice_of(tx->reply.data + mark, tx->reply.len - mark);
        struct buf text = {0};

        x->outcome = inner->outcome;
        if (x->outcome == EXEC_PARKED)
            return false;
        buf_put_slice(&text, why);
        tx->reply.len = mark;
        if (!tx->asked) { /* nothing was done: as without pieces */
            buf_put_slice(x->r.out, buf_slice(&text));
            buf_fini(&text);
            transaction_drop(x->s);
            return false;
        }
        for (; tx->at < tx->count && !waits(tx->queue[tx->at].cmd); tx->at++)
            buf_put_slice(&tx->reply, buf_slice(&text));
        buf_fini(&text);
        return true;
    }
    if (!tx->asked && watches_dirty(inner, tx)) {
        (void)exec_leave(inner);
        reply_null_array(&x->r);
        transaction_drop(x->s);
        return false;
    }
    tx->asked = true;
    inner->in_exec = true;
    ticks = clock_ticks();
    for (; tx->at < tx->count && !waits(tx->queue[tx->at].cmd); tx->at++) {
        run_queued(inner, &tx->queue[tx->at], &ticks);
        CHECK(inner->outcome == EXEC_DONE);
    }
    inner->in_exec = false;
    if (tx->at == tx->count)
        let_time_go_on(inner);
    err = exec_leave(inner);
    if (err == 0)
        return true;
    if (inner->unknown) {
        conn_abort(x->s->c, err);
        transaction_drop(x->s);
        return false;
    }
    fail_piece(inner, tx, from, mark, err);
    return true;
}

static void release(void *data)
{
    mem_free(data);
}

/* Long replies are sent from where they are: there may be no memory for them twice. */
static void reply_pieces(struct exec *x, struct transaction *tx)
{
    reply_array(&x->r, tx->count);
    if (tx->reply.len < BUDGET_LARGE) {
        buf_put_slice(x->r.out, buf_slice(&tx->reply));
    } else if (!x->s->reply_off && !x->s->reply_skip) {
        conn_write_ref(x->s->c, tx->reply.data, tx->reply.len, release, tx->reply.data);
        tx->reply = (struct buf){0};
    }
}

static void run_pieces(struct exec *x, struct transaction *tx)
{
    struct session *s = x->s;
    struct exec inner = {.s = s, .w = x->w, .r = {.out = &tx->reply, .proto = s->proto}, .slot = x->slot};
    uint64_t ticks;

    while (!tx->asked || tx->at < tx->count) {
        if (!tx->asked || !waits(tx->queue[tx->at].cmd)) {
            if (!run_piece(x, &inner, tx))
                return;
            continue;
        }
        ticks = clock_ticks();
        s->last_command = tx->queue[tx->at].cmd;
        run_queued(&inner, &tx->queue[tx->at], &ticks);
        if (inner.outcome != EXEC_PARKED)
            tx->at++;
        if (inner.outcome != EXEC_DONE) {
            x->outcome = EXEC_PARKED;
            return;
        }
    }
    reply_pieces(x, tx);
    transaction_drop(s);
    session_end_killed(s);
}

/* ---- EXEC beside the worker ----
 *
 * A large or slow transaction is offloaded like a single command (large_command_offload.h), if its commands need
 * only the keyspace. Otherwise each of its slow commands runs in place (slow_command.h). */

static bool is_slow(struct exec *x, const struct transaction *tx)
{
    uint64_t work = tx->bytes + (uint64_t)tx->count * WORK_PER_VISIT;

    for (const struct queued *q = tx->queue; q < tx->queue + tx->count && work < SLOW_WORK; q++)
        work += slow_command_work(x, q->cmd, q->argv, q->argc);
    return work >= SLOW_WORK;
}

/* A command that the rules no longer allow needs its error. SORT checks rules of its own while it runs. */
static bool passes_acl(const struct exec *queued)
{
    return queued->cmd->id != COMMAND_SORT && queued->cmd->id != COMMAND_SORT_RO && acl_allows(queued);
}

static bool can_offload(const struct exec *x, const struct transaction *tx)
{
    if ((tx->flags & CMD_POP) && !tx->writes_more) /* its pops are recorded, each with its own ticket */
        return false;
    for (const struct queued *q = tx->queue; q < tx->queue + tx->count; q++) {
        struct exec probe = {.s = x->s, .w = x->w, .cmd = q->cmd, .argv = q->argv, .argc = q->argc};

        if (!offload_needs_only_keys(q->cmd, q->argv, q->argc) || topic_key_is_named(&probe) ||
            (x->s->restricted && !passes_acl(&probe)))
            return false;
    }
    return offload_allowed(x);
}

static bool runs_beside(struct exec *x, const struct transaction *tx)
{
    return x->guards_count != 0 && !x->guards[0].stale && is_slow(x, tx) && can_offload(x, tx);
}

bool transaction_list_keys(const struct exec *x, const struct transaction *tx, struct buf *keys)
{
    for (const struct queued *q = tx->queue; q < tx->queue + tx->count; q++)
        if (!offload_list_keys(x, q->cmd, q->argv, q->argc, keys))
            return false;
    return true;
}

bool transaction_keys_are_free(const struct exec *x, const struct partition *p)
{
    const struct transaction *tx = x->s->tx;
    bool offloads;

    if (tx == NULL)
        return false;
    offloads = !x->s->readonly && can_offload(x, tx);
    for (const struct queued *q = tx->queue; q < tx->queue + tx->count; q++)
        if (!slow_command_admits(x, q->cmd, q->argv, q->argc, offloads, p))
            return false;
    LIST_FOREACH (node, &tx->watched) {
        const struct watched *wd = LIST_ENTRY(node, struct watched, node);

        if (wd->index == partition_index(p) && wd->watch.key != NULL &&
            !partition_key_is_free(p, wd->watch.db, slice_of(wd->watch.key, wd->watch.key_len), false))
            return false;
    }
    return true;
}

void transaction_taint_beside(struct transaction *tx)
{
    tx->tainted = !list_empty(&tx->watched);
}

bool transaction_begin_beside(struct exec *x, struct transaction *tx)
{
    keep_time(x, tx); /* off a worker, the clock was read for each partition */
    tx->refused = watches_dirty(x, tx) || tx->tainted;
    if (tx->refused)
        reply_null_array(&x->r);
    for (uint32_t i = 0; i < x->guards_count; i++) /* watches may be in other databases */
        x->guards[i].kv.db = x->s->db;
    return !tx->refused;
}

void transaction_run_beside(struct exec *x, struct transaction *tx)
{
    struct exec inner = *x;

    reply_array(&x->r, tx->count);
    inner.in_exec = true;
    for (uint32_t i = 0; i < tx->count; i++) {
        struct queued *q = &tx->queue[i];
        uint64_t began = clock_mono_ns();

        q->reply_at = x->r.out->len;
        inner.cmd = q->cmd;
        inner.argv = q->argv;
        inner.argc = q->argc;
        inner.r.refusable = !(q->cmd->flags & CMD_WRITE);
        if (exec_holds_keys(&inner)) {
            exec_note_reads(&inner);
            exec_run_handler(&inner);
        }
        if (x->guards_count != 0 && x->guards[0].followed)
            propagate_command(&inner);
        if (inner.r.starved) {
            inner.r.starved = false;
            x->r.out->len = q->reply_at;
            reply_err(&inner.r, ERR_NOMEM);
        }
        q->ns = clock_mono_ns() - began;
    }
}

void transaction_count_beside(struct exec *x, const struct transaction *tx)
{
    size_t len = x->r.out->len;

    for (uint32_t i = 0; i < tx->count && !tx->refused; i++) {
        const struct queued *q = &tx->queue[i];

        x->cmd = q->cmd;
        x->argv = q->argv;
        x->argc = q->argc;
        x->r.out->len = i + 1 < tx->count ? tx->queue[i + 1].reply_at : len;
        exec_count(x, q->ns, q->reply_at);
    }
    x->r.out->len = len;
}

void transaction_free(struct resp_worker *w, struct transaction *tx)
{
    free_queue(w, tx);
    drop_watches(w, tx);
    mem_free(tx->queue);
    mem_free(tx);
}

/* ---- EXEC with messages and records ----
 *
 * A command that fails within EXEC does not stop the others. So all that could refuse a CMD_OUTBOX is asked
 * before anything runs, and discards the whole transaction. */

static uint32_t home_of(struct exec *x, const struct transaction *tx)
{
    struct command_keys keys;

    for (const struct queued *q = tx->queue; q < tx->queue + tx->count; q++)
        if (command_keys(q->cmd, q->argv, q->argc, &keys))
            return exec_index_of_key(x, q->argv[keys.alone != 0 ? keys.alone : keys.first]);
    return outbox_own_home(x);
}

/* Adds the home to the n partitions. False: an error was written. */
static bool find_home(struct exec *x, struct transaction *tx, uint32_t *n)
{
    tx->home = home_of(x, tx);
    if (tx->flags & CMD_WALKS) /* its pieces are appended one by one */
        reply_error(&x->r, "EXECABORT Transaction discarded because of: GOMSG cannot be atomic with a command "
                           "that waits for other threads or nodes");
    else if (tx->home == OUTBOX_NO_HOME)
        reply_err(&x->r, ERR_NO_LEADER);
    else
        *n = exec_index_add(x, *n, tx->home);
    return !(tx->flags & CMD_WALKS) && tx->home != OUTBOX_NO_HOME;
}

/* Under the locks. False: an error was written. */
static bool draft_all(struct exec *x, struct transaction *tx)
{
    const struct partition_guard *home = exec_held(x, tx->home);
    size_t mark = x->r.out->len, bytes = tx->bytes;
    struct exec inner = *x;

    for (struct queued *q = tx->queue; q < tx->queue + tx->count; q++) {
        if (!(q->cmd->flags & CMD_OUTBOX))
            continue;
        inner.cmd = q->cmd;
        inner.argv = q->argv;
        inner.argc = q->argc;
        q->draft = mem_zalloc(sizeof(*q->draft));
        if ((x->s->restricted && acl_refuse_queued(&inner)) || !outbox_draft_command(&inner, q->draft) ||
            !outbox_admits(&inner, home, q->draft, bytes)) {
            exec_reply_abort(x, mark);
            return false;
        }
        bytes += outbox_draft_bytes(q->draft);
    }
    return true;
}

/* ---- EXEC ---- */

void cmd_exec(struct exec *x)
{
    struct session *s = x->s;
    struct transaction *tx = s->tx;
    size_t mark = x->r.out->len;
    uint32_t n, db = s->db;
    int proto = s->proto, err;

    if (transaction_in_pieces(s)) {
        run_pieces(x, tx);
        return;
    }
    if (!s->in_multi) {
        reply_error(&x->r, "ERR EXEC without MULTI");
        return;
    }
    if (s->multi_failed) {
        transaction_drop(s);
        reply_error(&x->r, "EXECABORT Transaction discarded because of previous errors.");
        return;
    }
    tx = transaction_of(s);
    x->ran |= tx->flags;
    n = transaction_collect_indexes(x, tx);
    if ((GM_UNLIKELY(tx->flags & CMD_OUTBOX) && !find_home(x, tx, &n)) || refuse_whole(x, tx, n)) {
        transaction_drop(s);
        return;
    }
    if (watches_gone(x, tx)) {
        transaction_drop(s);
        reply_null_array(&x->r);
        return;
    }
    if (tx->flags & CMD_WALKS) {
        if (refuse_for_memory(x, tx)) {
            if (x->outcome != EXEC_PARKED)
                transaction_drop(s);
        } else if (begin_pieces(x, tx)) {
            run_pieces(x, tx);
        }
        return;
    }
    if ((n > 0 && (!exec_enter_indexes(x, n) || (kv_taps_exist() && refuse_captured(x, tx, 0)))) || refuse_for_memory(x, tx)) {
        if (x->outcome != EXEC_PARKED)
            transaction_drop(s);
        return;
    }
    if (GM_UNLIKELY(runs_beside(x, tx))) {
        err = exec_leave(x);
        if (err == 0) {
            s->tx = NULL;
            s->in_multi = false;
            offload_start_transaction(x, tx, n, tx->flags & (CMD_WRITE | CMD_MAY_REPLICATE));
            return;
        }
        transaction_drop(s);
        if (cluster_on(x->w->front))
            cluster_refuse(x, x->slot, err, false);
        else
            reply_err(&x->r, err);
        return;
    }
    if (watches_dirty(x, tx)) {
        reply_null_array(&x->r);
    } else if (GM_LIKELY(!(tx->flags & CMD_OUTBOX)) || draft_all(x, tx)) {
        struct outbox_scope visit = {.home = tx->flags & CMD_OUTBOX ? exec_held(x, tx->home) : NULL};
        struct exec inner = {.s = s,
                             .w = x->w,
                             .r = x->r,
                             .outbox = &visit,
                             .guards = x->guards,
                             .guards_count = x->guards_count,
                             .in_exec = true};
        uint64_t ticks = clock_ticks();

        reply_array(&x->r, tx->count);
        s->in_multi = false;
        for (uint32_t i = 0; i < tx->count; i++) {
            visit.draft = tx->queue[i].draft;
            run_queued(&inner, &tx->queue[i], &ticks);
            CHECK(inner.outcome == EXEC_DONE);
        }
        let_time_go_on(x);
    }
    err = exec_leave(x);
    if (err != 0) {
        if (x->unknown)
            conn_abort(s->c, err);
        x->r.out->len = mark;
        s->db = db;
        s->proto = (uint8_t)proto;
        if (cluster_on(x->w->front))
            cluster_refuse(x, x->slot, err, false);
        else
            reply_err(&x->r, err);
    }
    leave_multi(s);
    transaction_trim(s);
}
