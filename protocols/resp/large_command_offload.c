#include "protocols/resp/large_command_offload.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "base/thread.h"
#include "kv/shared_string.h"
#include "partition/slot_split.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/streams/topic_key.h"
#include "protocols/resp/transaction.h"
#include "protocols/resp/wait.h"

#define COPY_MAX 65536  /* longer replies are sent without copying */
#define RETRY_US 200    /* retry delay for a locked partition */
#define PAUSE_POLL_MS 2 /* poll interval while commands are paused */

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
    bool counted;               /* the handler had already started */
    struct buf out;
    uint64_t reserved_bytes; /* claimed memory, until the command runs */
    uint64_t ns;
    int err;
    struct slice argv[];
};

bool offload_allowed(const struct exec *x)
{
    /* A tracking client must not receive an invalidation before the reply. */
    return x->s->c != NULL && !x->s->readonly && x->s->track == NULL && !x->in_exec && !x->s->reply_off &&
           !x->s->reply_skip && !topic_key_is_exec(x->s);
}

bool offload_accepts_queued(const struct command *c)
{
    switch (c->id) {
    case COMMAND_GET:
    case COMMAND_MSET:
    case COMMAND_MSETNX:
        return true;
    case COMMAND_SPOP: /* uses the worker's random generator */
    case COMMAND_MOVE: /* uses the session's binding and the worker's hold */
        return false;
    default:
        return c->one_key && (c->flags & CMD_WRITE) &&
               !(c->flags & (CMD_BLOCKING | CMD_ENTERS | CMD_SPAN | CMD_WALKS));
    }
}

bool offload_accepts(const struct exec *x)
{
    const uint32_t adds = CMD_WRITE | CMD_DENYOOM;

    if (!offload_allowed(x))
        return false;
    if (topic_key_is_named(x))
        return false;
    for (uint32_t i = 0; i < x->guards_count; i++)
        if (x->guards[i].stale) /* the background thread locks partitions only as their leader */
            return false;
    switch (x->cmd->id) {
    case COMMAND_GET:
    case COMMAND_DUMP:
    case COMMAND_MSET:
    case COMMAND_MSETNX:
    case COMMAND_MSETEX:
        return true;
    default:
        return (x->cmd->acl & ACL_JSON) ? x->cmd->first > 0
                                        : x->cmd->one_key && (x->cmd->flags & adds) == adds;
    }
}

static int enter(struct offload *a, struct partition_park *park)
{
    struct partitions *ps = a->w->front->o.partitions;

    return a->n == 1 ? partition_enter(partitions_get(ps, a->indexes[0]), a->stand_in.db, park, a->guards)
                     : partition_enter_set(ps, a->indexes, a->n, a->stand_in.db, park, a->guards);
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
    return *a->w->front->pauses & (PAUSED_EXCLUSIVE_COMMAND | PAUSED_BUSY_SCRIPT);
}

/* SWAPDB may have remapped the index since the command began. */
static void take_database(struct offload *a)
{
    uint32_t db = database_of(a->w->front, a->database);

    if (db != a->stand_in.db && a->tx != NULL)
        transaction_taint_beside(a->tx);
    a->stand_in.db = db;
}

static void run(struct bg_job *job)
{
    struct offload *a = CONTAINER_OF(job, struct offload, job);
    struct tracking_batch invalidations;
    uint64_t began;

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
    began = clock_mono_ns();
    budget_request_resume(a->reserved_bytes);
    a->reserved_bytes = 0;
    a->x.guards = a->guards;
    a->x.guards_count = a->n;
    tracking_batch_begin(&invalidations);
    if (a->tx != NULL)
        transaction_run_beside(&a->x, a->tx);
    else
        exec_run_handler(&a->x);
    tracking_batch_end(a->w->front, &invalidations);
    if (a->tx == NULL && a->guards[0].followed)
        propagate_command(&a->x);
    if (a->x.r.starved) {
        buf_clear(&a->out);
        reply_err(&a->x.r, ERR_NOMEM);
    }
    a->err = leave(a);
    budget_request_end();
    a->ns = clock_mono_ns() - began;
}

static void release(void *data)
{
    mem_free(data);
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
            exec_hold_for(&a->x, g);
    }
}

static bool is_slow(const struct offload *a)
{
    return a->ns / 1000 >= __atomic_load_n(&a->w->front->slow_us, __ATOMIC_RELAXED);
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
    if (!a->counted)
        exec_count(&x, a->ns, 0);
    else if ((x.cmd->acl & ACL_JSON) && is_slow(a)) /* the worker has timed only the trial */
        slowlog_add(&x, a->ns / 1000);
    if (a->tx != NULL && a->err == 0)
        transaction_count_beside(&x, a->tx);
    if (a->out.len > COPY_MAX) {
        conn_write_ref(s->c, a->out.data, a->out.len, release, a->out.data);
        a->out = (struct buf){0};
    } else {
        conn_write(s->c, a->out.data, a->out.len);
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

static void start(struct exec *x, struct offload *a, uint32_t argc, uint32_t slot)
{
    a->s = x->s;
    a->slot_version = x->s->slot_version;
    a->w = x->w;
    a->reserved_bytes = budget_request_detach();
    a->stand_in.db = x->s->db;
    a->database = database_index(x->w->front, x->s->db);
    a->x =
        (struct exec){.s = &a->stand_in,
                      .w = x->w,
                      .cmd = x->cmd,
                      .argv = a->argv,
                      .argc = argc,
                      .r = {.out = &a->out, .proto = x->r.proto, .refusable = !(x->cmd->flags & CMD_WRITE)},
                      .slot = slot,
                      .ran = x->ran | x->cmd->flags};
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
    a->counted = x->guards != NULL;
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
    start(x, a, x->argc,
          placement_slot(x->argv[keys.first])); /* a command batched with others has not computed its slot */
}

bool offload_if_shared(struct exec *x, uint64_t len)
{
    struct slice value;

    if (GM_LIKELY(len < OFFLOAD_BYTES) || !offload_accepts(x) ||
        kv_string_get(exec_kv(x, x->argv[1]), x->argv[1], &value) != 0 || !kv_string_is_shared(value))
        return false;
    offload_start(x);
    return true;
}

void offload_start_transaction(struct exec *x, struct transaction *tx, uint32_t n)
{
    struct offload *a = mem_zalloc(sizeof(*a));

    take_partitions(a, x, n);
    a->tx = tx;
    a->counted = true;
    start(x, a, 0, x->slot);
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
