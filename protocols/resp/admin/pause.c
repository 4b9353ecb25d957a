#include "protocols/resp/admin/pause.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "partition/pause.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/scripting/nested_loop.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/replication/migrate.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/transaction.h"

enum { LONGEST_MS = 1000 * 3600 }; /* longest timer interval; it then rechecks */

/* Redis pauses every command that may reach a replica (processCommand in server.c). */
static bool may_change(const struct session *s, const struct request *q, const struct command *c)
{
    uint32_t flags =
        script_command_flags(s->w, c, q->argv) | (c->id == COMMAND_EXEC ? transaction_flags(s) : 0);

    return flags & (CMD_WRITE | CMD_MAY_REPLICATE);
}

uint32_t pause_runnable(struct session *s, const struct request *q, uint32_t n)
{
    struct resp_front *f = s->w->front;
    uint32_t pauses = *f->pauses;
    enum nested_loop_verdict verdict = nested_loop_verdict(s);

    s->w->hears_busy = verdict == NESTED_LOOP_BUSY;
    if (verdict != NESTED_LOOP_RUN)
        return verdict == NESTED_LOOP_BUSY ? n : 0;
    if (pauses & PAUSED_EXCLUSIVE_COMMAND)
        return transaction_in_pieces(s) || migrate_holds(s); /* the holder's own command is resuming */
    if (s->ctl || s->sentinel_port || !(pauses & PAUSED_BY_CLIENT) || !pause_by_client(f))
        return n;
    for (uint32_t i = 0; i < n; i++) {
        const struct command *c = command_resolve(q[i].argv, q[i].argc);

        /* Invalid commands get their error immediately. */
        if (c != NULL && c->handler != NULL && command_arity_ok(c, q[i].argc) &&
            ((pauses & PAUSED_CLIENT_READS) || may_change(s, &q[i], c)))
            return i;
    }
    return n;
}

bool pause_by_client(const struct resp_front *f)
{
    return clock_mono_us() < __atomic_load_n(&f->pause_until_us, __ATOMIC_RELAXED);
}

/* ---- waiting ---- */

static void count_waiting(struct resp_worker *w, int64_t by)
{
    __atomic_add_fetch(&w->blocked_now, (uint64_t)by, __ATOMIC_RELAXED);
}

static void start_timer(struct resp_worker *w)
{
    uint64_t now = clock_mono_us(), until = __atomic_load_n(&w->front->pause_until_us, __ATOMIC_RELAXED);
    uint64_t ms = until <= now ? 1 : (until - now + 999) / 1000;

    io_timer_start(w->worker, &w->pause_timer, MIN_OF(ms, (uint64_t)LONGEST_MS), 0);
}

void pause_wait(struct session *s)
{
    struct resp_worker *w = s->w;

    if (list_empty(&w->paused))
        start_timer(w);
    list_push_back(&w->paused, &s->paused);
    count_waiting(w, 1);
    conn_pause_input(s->c);
    if (s->authenticated && pause_by_client(w->front)) /* never buffer unauthenticated input */
        conn_watch_end(s->c);
}

void pause_forget(struct session *s)
{
    if (!pause_waits(s))
        return;
    list_remove(&s->paused);
    count_waiting(s->w, -1);
}

/* Resumes this worker's sessions. Those that are still paused park again. */
static void resume_all(struct resp_worker *w)
{
    struct list *n;

    /* All would park again, behind newer requests. The end of the nested loop resumes them. */
    if (w->nested_loop != NULL && !busy_is_on(w->front))
        return;
    while ((n = list_pop_front(&w->paused)) != NULL) {
        struct session *s = LIST_ENTRY(n, struct session, paused);

        count_waiting(w, -1);
        s->waited_us = worker_now_us(w->worker);
        conn_resume_input(s->c);
    }
}

/* Under f->rare. */
static void clear_if_expired(struct resp_front *f)
{
    if (!pause_by_client(f))
        partitions_set_paused(f->o.partitions, PAUSED_BY_CLIENT, false);
}

static void end_pause(struct resp_worker *w)
{
    mutex_lock(&w->front->rare);
    clear_if_expired(w->front);
    mutex_unlock(&w->front->rare);
    if (!w->resume_due)
        resume_all(w);
}

static void on_timeout(struct worker *worker, struct io_timer *t)
{
    struct resp_worker *w = CONTAINER_OF(t, struct resp_worker, pause_timer);

    (void)worker;
    if (clock_mono_us() < __atomic_load_n(&w->front->pause_until_us, __ATOMIC_RELAXED))
        start_timer(w);
    else
        end_pause(w);
}

void pause_worker_init(struct resp_worker *w)
{
    list_init(&w->paused);
    io_timer_init(&w->pause_timer, on_timeout);
}

/* ---- the commands ---- */

static bool parse_ms(struct exec *x, uint32_t i, uint64_t *ret)
{
    int64_t v;

    if (!slice_to_i64(x->argv[i], &v)) {
        reply_error(&x->r, "ERR timeout is not an integer or out of range");
        return false;
    }
    if (v < 0) {
        reply_error(&x->r, "ERR timeout is negative");
        return false;
    }
    if (v > INT64_MAX - clock_wall_ms()) {
        reply_error(&x->r, "ERR timeout is out of range");
        return false;
    }
    *ret = (uint64_t)v;
    return true;
}

/* Never shortens a running pause or weakens it from ALL to WRITE. */
void cmd_client_pause(struct exec *x)
{
    struct resp_front *f = x->w->front;
    uint32_t reasons = PAUSED_BY_CLIENT;
    uint64_t ms, now = clock_mono_us(), until;

    if (x->argc > 4) {
        reply_error(&x->r,
                    "ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.");
        return;
    }
    if (x->argc == 4 && exec_arg_is(x, 3, "write")) {
        reasons = PAUSED_CLIENT_WRITES;
    } else if (x->argc == 4 && !exec_arg_is(x, 3, "all")) {
        reply_error(&x->r, "ERR CLIENT PAUSE mode must be WRITE or ALL");
        return;
    }
    if (!parse_ms(x, 2, &ms))
        return;
    until = ms > (UINT64_MAX - now) / 1000 ? UINT64_MAX : now + ms * 1000;
    if (ms != 0) {
        mutex_lock(&f->rare);
        clear_if_expired(f);
        __atomic_store_n(&f->pause_until_us, MAX_OF(until, f->pause_until_us), __ATOMIC_RELAXED);
        partitions_set_paused(f->o.partitions, reasons, true);
        mutex_unlock(&f->rare);
        start_timer(x->w);
    }
    reply_ok(&x->r);
    if (x->in_exec)
        return;
    /* Later commands in the pipeline must wait too, so end the batch here and recheck the rest. */
    session_block(x->s);
    session_unblock(x->s);
    x->outcome = EXEC_BLOCKED;
}

struct pause_mail {
    struct mail mail;
    struct resp_worker *w;
};

static void on_wake(struct worker *worker, struct mail *m)
{
    struct pause_mail *n = CONTAINER_OF(m, struct pause_mail, mail);

    (void)worker;
    n->w->resume_due = false;
    resume_all(n->w);
    mem_free(n);
}

void pause_wake_all(struct resp_front *f)
{
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct pause_mail *n = mem_zalloc(sizeof(*n));

        n->mail.deliver = on_wake;
        n->w = &f->workers[i];
        worker_post(n->w->worker, &n->mail);
    }
}

void cmd_client_unpause(struct exec *x)
{
    struct resp_front *f = x->w->front;

    mutex_lock(&f->rare);
    __atomic_store_n(&f->pause_until_us, 0, __ATOMIC_RELAXED);
    clear_if_expired(f);
    mutex_unlock(&f->rare);
    pause_wake_all(f);
    reply_ok(&x->r);
}

bool pause_hold(struct resp_front *f)
{
    return partitions_set_paused(f->o.partitions, PAUSED_EXCLUSIVE_COMMAND, true);
}

void pause_release(struct resp_front *f)
{
    partitions_set_paused(f->o.partitions, PAUSED_EXCLUSIVE_COMMAND, false);
    pause_wake_all(f);
}
