#include "protocols/resp/scripting/busy_script.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "partition/pause.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/scripting/nested_loop.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/scripting/lua_sandbox.h"
#include "protocols/resp/admin/pause.h"

#define EXCLUSIVE_NS 250000ull /* how long a script runs before it first yields */
#define SHORT_NS 50000ull      /* the same, once a pipeline has used the worker for PIPELINE_NS */
#define PIPELINE_NS 500000ull
#define YIELD_NS 50000ull
#define YIELD_PARTITION_NS 250ull /* added per partition, since a yield releases each lock */
#define SLICE_MAX_NS 1000000ull
#define ENTERED_NS 1000000ull     /* minimum time that a busy script keeps its partitions */
#define SHUTDOWN_NS 5000000000ull /* shutdown does not wait for a script that has run longer */
#define THRESHOLD_MS 5000         /* without a configuration */
#define BUSY_FUNCTION                                                                                        \
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."

/* A partition's state when the script released it. */
struct left {
    int64_t now_ms;
    uint32_t cuts;
    int32_t epoch;
};

struct long_run {
    struct list node; /* linked while busy; other threads then read the next three under the mutex */
    struct resp_worker *w;
    const struct lua_vm *home;
    bool is_function;
    uint64_t number; /* sequence number among busy scripts, from 1; 0: not busy */
    uint64_t next_yield_ns, entered_ns;
    bool overdue; /* killed by resp.script_max_time */
    /* used while its partitions are released */
    struct partition_guard *guards; /* borrowed: the original array */
    uint32_t *indexes;              /* owned */
    struct left *left;              /* owned */
    uint32_t n;
    bool lost;
};

struct busy {
    struct mutex mutex;
    struct list runs GUARDED_BY(mutex);
    uint64_t numbers GUARDED_BY(mutex);
};

struct busy *busy_new(void)
{
    struct busy *b = mem_zalloc(sizeof(*b));

    mutex_init(&b->mutex);
    list_init(&b->runs);
    return b;
}

void busy_free(struct busy *b)
{
    mutex_fini(&b->mutex);
    mem_free(b);
}

static uint32_t phase_of(const struct resp_worker *w)
{
    return __atomic_load_n(&w->script_phase, __ATOMIC_ACQUIRE);
}

/* Returns false if the script has written. */
static bool kill_script(struct resp_worker *w)
{
    uint32_t phase = LUA_RUNS;

    return __atomic_compare_exchange_n(&w->script_phase, &phase, LUA_KILLED, false, __ATOMIC_ACQ_REL,
                                       __ATOMIC_ACQUIRE) ||
           phase != LUA_WROTE;
}

/* ---- becoming busy ---- */

struct busy_mail {
    struct mail mail;
    struct resp_worker *w;
    uint64_t number;
};

static void wake(struct conn *c, void *arg)
{
    struct session *s = session_find(arg, c->id);

    if (s != NULL)
        partition_park_cancel(&s->park); /* its command runs again and gets BUSY */
}

static void on_busy(struct worker *worker, struct mail *m)
{
    struct busy_mail *n = CONTAINER_OF(m, struct busy_mail, mail);

    worker_each_conn(worker, wake, n->w);
    __atomic_store_n(&n->w->busy_heard, MAX_OF(n->w->busy_heard, n->number), __ATOMIC_RELEASE);
    mem_free(n);
}

static void become_busy(struct lua_vm *h, struct long_run *r)
{
    struct resp_front *f = h->w->front;

    mutex_lock(&f->busy->mutex);
    list_push_back(&f->busy->runs, &r->node);
    r->number = ++f->busy->numbers;
    __atomic_add_fetch(&f->busy_count, 1, __ATOMIC_SEQ_CST);
    partitions_set_paused(f->o.partitions, PAUSED_BUSY_SCRIPT, true);
    mutex_unlock(&f->busy->mutex);
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct busy_mail *n = mem_zalloc(sizeof(*n));

        *n = (struct busy_mail){.mail.deliver = on_busy, .w = &f->workers[i], .number = r->number};
        worker_post(n->w->worker, &n->mail);
    }
    pause_wake_all(f);
    DIAG_EVERY(DIAG_WARN, "a script is busy: Redis clients are refused until it ends",
               "name=%s advice=\"%s\"", h->name, r->is_function ? "FUNCTION KILL" : "SCRIPT KILL");
}

static bool all_notified(const struct resp_front *f, const struct long_run *r)
{
    for (unsigned i = 0; i < f->workers_count; i++)
        if (__atomic_load_n(&f->workers[i].busy_heard, __ATOMIC_ACQUIRE) < r->number)
            return false;
    return true;
}

/* ---- releasing partitions during a yield ---- */

static void leave(struct exec *x, struct long_run *r)
{
    if (r->left == NULL) {
        r->guards = x->guards;
        r->n = x->guards_count;
        r->indexes = mem_calloc(r->n, sizeof(r->indexes[0]));
        r->left = mem_calloc(r->n, sizeof(r->left[0]));
    }
    for (uint32_t i = 0; i < r->n; i++) {
        const struct partition *p = r->guards[i].p;

        r->indexes[i] = partition_index(p);
        r->left[i] = (struct left){r->guards[i].kv.now_ms, partition_cuts(p), partition_epoch(p)};
    }
    r->lost = nested_loop_leave(x) != 0;
}

static bool keys_are_awaited(const struct long_run *r)
{
    for (uint32_t i = 0; i < r->n; i++)
        if (partition_keys_are_awaited(partitions_get(r->w->front->o.partitions, r->indexes[i])))
            return true;
    return false;
}

/* Returns 0, ERR_BUSY, or the error that makes the partitions unavailable. */
static int reenter(struct exec *x, struct long_run *r)
{
    struct partitions *ps = x->w->front->o.partitions;
    int err = r->n == 1 ? partition_enter(partitions_get(ps, r->indexes[0]), x->s->db, NULL, r->guards)
                        : partition_enter_set(ps, r->indexes, r->n, x->s->db, NULL, r->guards);

    if (err != 0)
        return err;
    r->entered_ns = clock_mono_ns();
    x->guards = r->guards;
    x->guards_count = r->n;
    for (uint32_t i = 0; i < r->n; i++) {
        const struct partition *p = r->guards[i].p;

        r->guards[i].kv.now_ms = r->left[i].now_ms; /* time is frozen during a script */
        if (partition_cuts(p) != r->left[i].cuts || partition_epoch(p) != r->left[i].epoch)
            err = ERR_NOT_LEADER;
    }
    return err;
}

/* ---- on the script's worker ---- */

/* Handles shutdown. The script's writes so far are only in memory and cannot be rolled back. */
static void on_shutdown(struct lua_vm *h)
{
    if (kill_script(h->w))
        return;
    diag_warn("stopped during a script; its changes are discarded", "name=%s", h->name);
    _exit(EXIT_SUCCESS); /* like a crash: no acknowledged write is lost */
}

static bool is_overdue(const struct lua_vm *h, uint64_t now_ns)
{
    const struct config *cfg = h->w->front->o.config;
    uint64_t most_ms = cfg == NULL ? 0 : (uint64_t)CONFIG_GET(cfg, resp_script_max_time_ms);

    return most_ms != 0 && (now_ns - h->began_ns) / 1000000 >= most_ms;
}

const char *busy_why_killed(const struct lua_vm *h)
{
    if (h->long_run != NULL && h->long_run->overdue)
        return "Script killed after resp.script_max_time";
    return "Script killed by user with SCRIPT KILL...";
}

static uint64_t threshold_ns(const struct resp_front *f)
{
    return 1000000 * (uint64_t)(f->o.config != NULL ? CONFIG_GET(f->o.config, resp_busy_reply_threshold_ms)
                                                    : THRESHOLD_MS);
}

static bool yield_is_due(const struct lua_vm *h, uint64_t now_ns)
{
    uint64_t ran_ns = now_ns - h->began_ns;

    if (h->long_run != NULL)
        return now_ns >= h->long_run->next_yield_ns;
    return ran_ns >= EXCLUSIVE_NS ||
           (ran_ns >= SHORT_NS && now_ns - worker_now_us(h->w->worker) * 1000 >= PIPELINE_NS);
}

static struct long_run *advance_phase(struct lua_vm *h, uint64_t now)
{
    struct resp_front *f = h->w->front;
    struct long_run *r = h->long_run;

    if (r == NULL) {
        r = h->long_run = mem_zalloc(sizeof(*r));
        *r = (struct long_run){.w = h->w, .home = h, .is_function = h->functions != NULL};
        nested_loop_begin(h->x);
    }
    if (r->number == 0 && now - h->began_ns >= threshold_ns(f))
        become_busy(h, r);
    if (is_overdue(h, now) && phase_of(h->w) == LUA_RUNS)
        r->overdue = kill_script(h->w);
    if (__atomic_load_n(&f->stopping, __ATOMIC_RELAXED) &&
        (r->number != 0 || now - h->began_ns >= SHUTDOWN_NS))
        on_shutdown(h);
    return r;
}

/* Gives the script as much time as the other connections just used. Redis clients wait for it, so a saturated
 * worker must not starve it. */
static void schedule_yield(struct long_run *r, uint64_t yielded_ns)
{
    uint64_t now = clock_mono_ns(), slice_ns = MIN_OF(now - yielded_ns, SLICE_MAX_NS);

    r->next_yield_ns = now + MAX_OF(slice_ns, YIELD_NS + r->home->held * YIELD_PARTITION_NS);
}

void busy_poll(struct lua_vm *h)
{
    struct exec *x = h->x;
    uint64_t now = clock_mono_ns();
    struct long_run *r;

    if (GM_LIKELY(!yield_is_due(h, now)))
        return;
    if (h->debugger != NULL && debugger_is_forked(h->debugger))
        return; /* the loop is the parent's */
    r = advance_phase(h, now);
    if (r->number != 0 && x->guards_count != 0 && !x->in_exec && !x->guards[0].stale &&
        phase_of(h->w) == LUA_RUNS && now - r->entered_ns >= ENTERED_NS && all_notified(h->w->front, r))
        leave(x, r);
    nested_loop_serve(x, 0);
    schedule_yield(r, now);
}

void busy_serve(struct lua_vm *h, unsigned wait_ms)
{
    (void)advance_phase(h, clock_mono_ns());
    nested_loop_serve(h->x, wait_ms);
}

bool busy_reacquire(struct lua_vm *h)
{
    struct long_run *r = h->long_run;

    nested_loop_lock(h->x);
    if (h->x->guards_count == 0 && keys_are_awaited(r))
        nested_loop_serve(h->x, 1);
    while (r->left != NULL && h->x->guards_count == 0 && !r->lost) {
        int err = reenter(h->x, r);

        if (err != ERR_BUSY) {
            r->lost = err != 0;
            break;
        }
        if (__atomic_load_n(&h->w->front->stopping, __ATOMIC_RELAXED))
            (void)kill_script(h->w);
        if (phase_of(h->w) == LUA_KILLED)
            return false;
        nested_loop_serve(h->x, 1);
    }
    if (r->lost)
        (void)kill_script(h->w);
    return !r->lost;
}

bool busy_end(struct lua_vm *h)
{
    struct resp_front *f = h->w->front;
    struct long_run *r = h->long_run;
    bool lost = r->lost;

    if (r->number != 0) {
        mutex_lock(&f->busy->mutex);
        list_remove(&r->node);
        if (__atomic_sub_fetch(&f->busy_count, 1, __ATOMIC_SEQ_CST) == 0)
            partitions_set_paused(f->o.partitions, PAUSED_BUSY_SCRIPT, false);
        mutex_unlock(&f->busy->mutex);
    }
    nested_loop_end(h->x);
    h->long_run = NULL;
    mem_free(r->indexes);
    mem_free(r->left);
    mem_free(r);
    return !lost;
}

/* ---- commands of other clients ---- */

/* The first busy run of the selected kinds, or NULL. */
static const struct long_run *first_of(struct busy *b, bool scripts, bool functions) REQUIRES(b->mutex)
{
    LIST_FOREACH (n, &b->runs) {
        const struct long_run *r = LIST_ENTRY(n, struct long_run, node);

        if (r->is_function ? functions : scripts)
            return r;
    }
    return NULL;
}

static bool is_allowed(const struct exec *x)
{
    if (x->cmd->id != COMMAND_SHUTDOWN)
        return (x->cmd->flags & CMD_ALLOW_BUSY) || x->cmd->id == COMMAND_GOMSG;
    for (uint32_t i = 1; i < x->argc; i++)
        if (exec_arg_is(x, i, "nosave"))
            return true;
    return false;
}

bool busy_refuse(struct exec *x)
{
    struct busy *b = x->w->front->busy;
    const struct long_run *r;

    if (is_allowed(x))
        return false;
    mutex_lock(&b->mutex);
    r = first_of(b, true, true);
    reply_error(&x->r, r != NULL && r->is_function ? BUSY_FUNCTION : BUSY_SCRIPT);
    mutex_unlock(&b->mutex);
    return true;
}

void busy_reply_running(struct exec *x)
{
    struct busy *b = x->w->front->busy;
    const struct long_run *r;

    mutex_lock(&b->mutex);
    r = first_of(b, false, true);
    if (r == NULL) {
        reply_null(&x->r);
    } else {
        const struct exec *of = r->home->x;

        reply_map(&x->r, 3);
        reply_bulk_str(&x->r, "name");
        reply_bulk_str(&x->r, r->home->name);
        reply_bulk_str(&x->r, "command");
        reply_array(&x->r, of->argc);
        for (uint32_t i = 0; i < of->argc; i++)
            reply_bulk(&x->r, of->argv[i]);
        reply_bulk_str(&x->r, "duration_ms");
        reply_int(&x->r, (int64_t)((clock_mono_ns() - r->home->began_ns) / 1000000));
    }
    mutex_unlock(&b->mutex);
}

/* SCRIPT KILL and FUNCTION KILL each stop only their own kind. As in Redis, only a busy script can be
 * killed. */
void cmd_script_kill(struct exec *x)
{
    struct resp_front *f = x->w->front;
    bool functions = x->cmd->id == COMMAND_FUNCTION_KILL, others = false;
    unsigned killed = 0, wrote = 0;

    mutex_lock(&f->busy->mutex);
    LIST_FOREACH (n, &f->busy->runs) {
        const struct long_run *r = LIST_ENTRY(n, struct long_run, node);

        if (r->is_function != functions)
            others = true;
        else if (kill_script(r->w))
            killed++;
        else
            wrote++;
    }
    mutex_unlock(&f->busy->mutex);
    if (killed > 0) {
        reply_ok(&x->r);
    } else if (wrote > 0) {
        reply_error(&x->r,
                    "UNKILLABLE Sorry the script already executed write commands against the dataset. You "
                    "can either wait the script termination or kill the server in a hard way using the "
                    "SHUTDOWN NOSAVE command.");
    } else if (others) {
        reply_error(&x->r, functions ? BUSY_SCRIPT : BUSY_FUNCTION);
    } else if (__atomic_load_n(&f->nested_loop, __ATOMIC_SEQ_CST) != 0 && !x->in_exec) {
        pause_wait(x->s); /* until the script becomes busy or ends */
        x->outcome = EXEC_PARKED;
    } else {
        reply_error(&x->r, "NOTBUSY No scripts in execution right now.");
    }
}

void resp_front_stop(struct resp_front *f)
{
    if (f != NULL)
        __atomic_store_n(&f->stopping, true, __ATOMIC_RELAXED);
}
