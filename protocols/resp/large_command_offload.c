#include "protocols/resp/large_command_offload.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "base/thread.h"
#include "config/config.h"
#include "partition/slot_split.h"
#include "partition/standby.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/streams/topic_key.h"
#include "protocols/resp/transaction.h"
#include "protocols/resp/wait.h"

#define COPY_MAX 65536  /* longer replies are sent without copying */
#define RETRY_US 200    /* retry delay for a locked partition */
#define PAUSE_POLL_MS 2 /* poll interval while commands are paused */
/* Isolation copies the names of keys. A command with more or longer ones reserves all keys of its partitions. */
#define ISOLATED_KEYS_MAX 1024
#define ISOLATED_KEY_BYTES_MAX 1024

struct offload {
    struct bg_job job;
    struct session *s; /* borrowed; NULL once it has closed */
    struct resp_worker *w;
    struct session stand_in; /* gives the handler its database */
    uint32_t database;       /* the SELECT index of that database */
    struct exec x;
    struct partition_guard *guards; /* owned: one per partition of its keys */
    uint32_t *indexes;              /* owned: those partitions, ascending */
    uint32_t n;
    uint32_t slot_version;      /* of `indexes` */
    struct partition_park park; /* waits on the worker during a handover */
    struct io_timer later;      /* waits there while commands are paused */
    struct buf input;           /* owned: what argv points into */
    struct transaction *tx;     /* owned: an EXEC's; NULL: one command */
    bool stale;                 /* it reads from a replica */
    uint32_t client_pauses;     /* the kinds of CLIENT PAUSE that hold it back */
    struct buf out;
    uint64_t reserved_bytes; /* claimed memory, until the command runs */
    uint64_t began_ns, ns;
    int err;
    struct slice argv[];
};

bool offload_allowed(const struct exec *x)
{
    /* A tracking client must not receive an invalidation before the reply. */
    return !exec_is_offloaded(x) && x->s->track == NULL && !x->in_exec && !x->s->reply_off &&
           !x->s->reply_skip && !topic_key_is_exec(x->s);
}

bool offload_needs_only_keys(const struct command *c, const struct slice *argv, uint32_t argc)
{
    bool sorts = c->id == COMMAND_SORT || c->id == COMMAND_SORT_RO;

    return (sorts || command_is_confined(c, argv, argc)) && c->id != COMMAND_OBJECT_IDLETIME &&
           !(c->flags & (CMD_BLOCKING | CMD_NOSCRIPT | CMD_ADMIN));
}

bool offload_accepts_large(const struct exec *x, uint64_t request_bytes)
{
    return request_bytes + (uint64_t)x->argc * WORK_PER_VISIT >= OFFLOAD_BYTES && x->guards_count != 0 &&
           !x->guards[0].stale && !(x->cmd->flags & CMD_POP) && offload_allowed(x) &&
           offload_needs_only_keys(x->cmd, x->argv, x->argc) && !topic_key_is_named(x);
}

static int enter(struct offload *a, struct partition_park *park)
{
    struct partitions *ps = a->w->front->o.partitions;
    uint32_t db = a->stand_in.db;

    if (a->n == 1)
        return (a->stale ? partition_enter_stale : partition_enter)(partitions_get(ps, a->indexes[0]), db,
                                                                    park, a->guards);
    return (a->stale ? partition_enter_set_stale : partition_enter_set)(ps, a->indexes, a->n, db, park,
                                                                        a->guards);
}

static int leave(struct offload *a)
{
    return a->n == 1 ? partition_leave(a->guards)
                     : partition_leave_set(a->w->front->o.partitions, a->guards, a->n);
}

static bool must_wait_long(const struct offload *a)
{
    for (uint32_t i = 0; i < a->n; i++) {
        const struct partition *p = partitions_get(a->w->front->o.partitions, a->indexes[i]);

        if (partition_role(p) == PARTITION_PARKED || !partition_allows(p, KEYS_CLIENTS))
            return true;
    }
    return false;
}

/* A busy script unlocks its partitions periodically, but commands still must not run. */
static bool is_paused(const struct offload *a)
{
    uint32_t pauses = *a->w->front->pauses;

    return (pauses & (PAUSED_EXCLUSIVE_COMMAND | PAUSED_BUSY_SCRIPT)) ||
           ((pauses & a->client_pauses) && pause_by_client(a->w->front));
}

/* SWAPDB may have remapped the index since the command began. */
static void take_database(struct offload *a)
{
    uint32_t db = database_of(a->w->front, a->database);

    if (db != a->stand_in.db && a->tx != NULL)
        transaction_taint_beside(a->tx);
    a->stand_in.db = db;
}

/* Among isolated keys, these would have to log the data that they move while a snapshot runs. */
static bool moves_data(const struct command *c)
{
    return c->id == COMMAND_RENAME || c->id == COMMAND_RENAMENX || c->id == COMMAND_LINSERT ||
           c->id == COMMAND_LREM;
}

bool offload_list_keys(const struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
                       struct buf *keys)
{
    struct command_keys positions;

    for (uint32_t i = 0; i < x->guards_count && moves_data(c); i++)
        if (x->guards[i].fx.snapshot_running)
            return false;
    if (!command_is_confined(c, argv, argc) || !command_keys(c, argv, argc, &positions))
        return false;
    EACH_KEY(i, &positions)
    {
        if (keys->len == ISOLATED_KEYS_MAX * sizeof(argv[i]) || argv[i].len > ISOLATED_KEY_BYTES_MAX)
            return false;
        buf_put(keys, &argv[i], sizeof(argv[i]));
    }
    return true;
}

static void run_unlocked(struct offload *a)
{
    struct reservation reservation = {0};
    struct buf keys = {0};
    bool are_known = a->tx != NULL ? transaction_list_keys(&a->x, a->tx, &keys)
                                   : offload_list_keys(&a->x, a->x.cmd, a->argv, a->x.argc, &keys);

    if (a->x.pop.front != NULL && hold_wanted(a->w->front)) /* its record goes to the internal database */
        are_known = false;
    else
        a->x.pop.front = NULL;
    reservation_run_unlocked(&reservation, a->guards, a->n, are_known ? (const void *)keys.data : NULL,
                             (uint32_t)(keys.len / sizeof(struct slice)));
    slow_command_failpoint();
    if (a->tx != NULL)
        transaction_run_beside(&a->x, a->tx);
    else
        exec_run_handler(&a->x);
    if (a->tx == NULL && a->guards[0].followed)
        propagate_command(&a->x);
    reservation_finish_unlocked(&reservation);
    reservation_end(&reservation);
    buf_fini(&keys);
    for (uint32_t i = 0; i < a->n; i++) /* blocked clients must not get what has expired meanwhile */
        a->guards[i].kv.now_ms += (int64_t)((clock_mono_ns() - a->began_ns) / 1000000);
}

static void run(struct bg_job *job)
{
    struct offload *a = CONTAINER_OF(job, struct offload, job);
    struct tracking_batch invalidations;

    take_database(a);
    /* A handover needs these threads to finish, so they must not wait for one, or for an endless script. */
    while ((a->err = enter(a, NULL)) == ERR_BUSY && !must_wait_long(a))
        thread_sleep_us(RETRY_US);
    if (a->err != 0)
        return;
    /* A pause may have begun before we got the locks. No write may run between the steps of SWAPDB or of a
     * multi-step EXEC. */
    if (is_paused(a) || a->slot_version != partitions_slot_version(a->w->front->o.partitions) ||
        database_of(a->w->front, a->database) != a->stand_in.db) {
        (void)leave(a);
        a->err = ERR_BUSY;
        return;
    }
    a->began_ns = clock_mono_ns();
    budget_request_resume(a->reserved_bytes);
    a->reserved_bytes = 0;
    a->x.guards = a->guards;
    a->x.guards_count = a->n;
    tracking_batch_begin(&invalidations);
    if (a->tx == NULL || transaction_begin_beside(&a->x, a->tx))
        run_unlocked(a);
    tracking_batch_end(a->w->front, &invalidations);
    if (a->x.r.starved) {
        buf_clear(&a->out);
        reply_err(&a->x.r, ERR_NOMEM);
    }
    for (uint32_t i = 0; i < a->n; i++) /* what it has read; an append raises it */
        a->guards[i].end = log_end(a->guards[i].main);
    a->err = leave(a);
    budget_request_end();
    a->ns = clock_mono_ns() - a->began_ns;
}

static void release(void *data)
{
    mem_free(data);
}

/* The leadership may have ended since the command left, and other records may be committed at its offsets. The
 * mark lets the commit detect that. */
static void hold_for(struct offload *a, const struct partition_guard *g)
{
    log_commit_since(&a->w->hold->commit, g->mark);
    if (cluster_on(a->w->front) && !g->stale && hold_level(a->w) >= CONFIG_ACK_QUORUM)
        hold_add(a->w, g->main, g->end);
    else
        exec_hold_for(&a->x, g);
}

static void track_writes(struct offload *a)
{
    bool holds = hold_wanted(a->w->front);

    if (holds)
        hold_begin(a->s);
    for (uint32_t i = 0; i < a->n; i++) {
        const struct partition_guard *g = &a->guards[i];

        if (cluster_on(a->w->front) && g->wrote)
            wait_note_write(a->s, partition_index(g->p), g->end);
        if (holds)
            hold_for(a, g);
    }
}

static void send_reply(struct offload *a)
{
    bool wrote = false;
    struct session *s = a->s;
    struct exec x = {
        .s = s, .w = a->w, .cmd = a->x.cmd, .argv = a->argv, .argc = a->x.argc, .slot = a->x.slot};

    for (uint32_t i = 0; i < a->n; i++)
        wrote = wrote || a->guards[i].wrote;
    if (a->err != 0 && wrote) { /* logged but maybe not durable: an error reply would imply "not done" */
        conn_abort(s->c, a->err);
        return;
    }
    if (a->err == 0) {
        track_writes(a);
    } else {
        buf_clear(&a->out);
        x.r = a->x.r;
        if (cluster_on(a->w->front))
            cluster_refuse(&x, x.slot, a->err, false);
        else
            reply_err(&x.r, a->err);
    }
    x.r = a->x.r;
    if (a->tx == NULL)
        exec_count(&x, a->ns, 0);
    else if (a->err == 0)
        transaction_count_beside(&x, a->tx);
    if (a->err == 0)
        pop_replies_take(s, &a->x.pop);
    if (a->out.len > COPY_MAX) {
        conn_write_ref(s->c, a->out.data, a->out.len, release, a->out.data);
        a->out = (struct buf){0};
    } else {
        conn_write(s->c, a->out.data, a->out.len);
    }
    if (s->pops != NULL) {
        pop_replies_seal(s);
        pop_replies_confirm(s, 0);
    }
    if (a->w->hold != NULL)
        hold_arm(a->w);
}

static void resubmit(struct worker *w, struct partition_park *park)
{
    struct offload *a = CONTAINER_OF(park, struct offload, park);

    (void)w;
    bg_submit(a->w->front->o.workers, BG_COMMAND, &a->job);
}

static void poll_pause(struct worker *w, struct io_timer *t)
{
    struct offload *a = CONTAINER_OF(t, struct offload, later);

    if (is_paused(a))
        io_timer_start(w, t, PAUSE_POLL_MS, 0);
    else
        resubmit(w, &a->park);
}

/* Waits until commands may run and the partition can be locked again, or another node leads it. */
static void wait_on_worker(struct offload *a)
{
    int err;

    if (is_paused(a)) {
        io_timer_start(a->w->worker, &a->later, PAUSE_POLL_MS, 0);
        return;
    }
    a->park.worker = a->w->worker;
    a->park.retry = resubmit;
    err = enter(a, &a->park);
    if (err == 0)
        (void)leave(a);
    if (err != ERR_PARKED)
        resubmit(a->w->worker, &a->park);
}

static void offload_free(struct offload *a)
{
    budget_request_abandon(a->reserved_bytes);
    pop_abandon(&a->x.pop);
    buf_fini(&a->input);
    buf_fini(&a->out);
    if (a->tx != NULL)
        transaction_free(a->w, a->tx);
    mem_free(a->guards);
    mem_free(a->indexes);
    mem_free(a);
}

/* Copies the partition list from w->indexes. */
static void take_partitions(struct offload *a, struct exec *x, uint32_t n)
{
    a->n = n;
    a->guards = mem_calloc(a->n, sizeof(a->guards[0]));
    a->indexes = mem_alloc(sizeof(a->indexes[0]) * a->n);
    memcpy(a->indexes, x->w->indexes, sizeof(a->indexes[0]) * a->n);
}

static uint32_t collect_indexes(struct exec *x, struct command_keys *ret_keys)
{
    uint32_t n = 0;

    CHECK(command_keys(x->cmd, x->argv, x->argc, ret_keys));
    if (!command_is_confined(x->cmd, x->argv, x->argc) && !cluster_on(x->w->front))
        for (uint32_t i = 0; i < partitions_key_count(x->w->front->o.partitions); i++)
            n = exec_index_add(x, n, i);
    EACH_KEY(i, ret_keys)
    n = exec_index_add(x, n, exec_index_of_key(x, x->argv[i]));
    return n;
}

/* A split may have moved its keys. */
static void update_partitions(struct offload *a)
{
    struct command_keys keys;

    a->slot_version = partitions_slot_version(a->w->front->o.partitions);
    mem_free(a->guards);
    mem_free(a->indexes);
    take_partitions(
        a, &a->x, a->tx != NULL ? transaction_collect_indexes(&a->x, a->tx) : collect_indexes(&a->x, &keys));
}

static void done(struct bg_job *job)
{
    struct offload *a = CONTAINER_OF(job, struct offload, job);
    struct session *s = a->s;

    if (a->err == ERR_BUSY && s != NULL) {
        if (a->slot_version != partitions_slot_version(a->w->front->o.partitions))
            update_partitions(a);
        wait_on_worker(a);
        return;
    }
    if (s != NULL) {
        s->offload = NULL;
        if (!conn_closing(s->c))
            send_reply(a);
        session_unblock(s);
    }
    offload_free(a);
}

static void start(struct exec *x, struct offload *a, uint32_t argc, uint32_t slot, bool writes)
{
    a->s = x->s;
    a->slot_version = x->s->slot_version;
    a->w = x->w;
    a->reserved_bytes = budget_request_detach();
    slow_command_stand_in(x, &a->stand_in);
    a->database = database_index(x->w->front, x->s->db);
    a->x =
        (struct exec){.s = &a->stand_in,
                      .w = x->w,
                      .cmd = x->cmd,
                      .argv = a->argv,
                      .argc = argc,
                      .r = {.out = &a->out, .proto = x->r.proto, .refusable = !(x->cmd->flags & CMD_WRITE)},
                      .slot = slot,
                      .pop = {.front = x->pop.front},
                      .ran = x->ran | x->cmd->flags};
    if (!x->s->ctl)
        a->client_pauses = writes ? PAUSED_BY_CLIENT : PAUSED_CLIENT_READS;
    io_timer_init(&a->later, poll_pause);
    a->job.run = run;
    a->job.done = done;
    a->job.reply_to = x->w->worker;
    x->s->offload = a;
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    bg_submit(x->w->front->o.workers, BG_COMMAND, &a->job);
}

void offload_start(struct exec *x)
{
    struct offload *a = mem_zalloc(sizeof(*a) + sizeof(a->argv[0]) * x->argc);
    struct command_keys keys;
    size_t bytes = 0;
    bool taken;

    take_partitions(a, x, collect_indexes(x, &keys));
    for (uint32_t i = 0; i < x->argc; i++)
        bytes += x->argv[i].len;
    a->stale = x->guards_count != 0 && x->guards[0].stale;
    /* Taking the input buffer copies the bytes after the command, which may be far more after a wait. Each
     * argument has up to 16 bytes of framing. */
    if (bytes >= OFFLOAD_BYTES && bytes + 16ull * x->argc >= x->w->current_len / 2)
        a->input = conn_take_input(x->s->c);
    taken = a->input.data != NULL;
    if (!taken)
        buf_reserve(&a->input, bytes + 1);
    for (uint32_t i = 0; i < x->argc; i++) {
        a->argv[i] = x->argv[i];
        if (!taken) {
            a->argv[i].data = a->input.data + a->input.len;
            buf_put_slice(&a->input, x->argv[i]);
        }
    }
    /* A command batched with others has not computed its slot. */
    start(x, a, x->argc, placement_slot(x->argv[keys.first]),
          x->cmd->flags & (CMD_WRITE | CMD_MAY_REPLICATE));
}

bool offload_will_count(const struct exec *x)
{
    return x->outcome == EXEC_BLOCKED && x->s->offload != NULL && x->s->offload->tx == NULL;
}

void offload_start_transaction(struct exec *x, struct transaction *tx, uint32_t n, bool writes)
{
    struct offload *a = mem_zalloc(sizeof(*a));

    take_partitions(a, x, n);
    a->tx = tx;
    start(x, a, 0, x->slot, writes);
}

void offload_abandon(struct session *s)
{
    struct offload *a = s->offload;

    if (a == NULL)
        return;
    a->s = NULL;
    if (partition_is_parked(&a->park) || io_timer_active(&a->later)) {
        partition_park_cancel(&a->park);
        io_timer_stop(a->w->worker, &a->later);
        offload_free(a);
    }
}
