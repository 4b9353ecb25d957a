#include "protocols/resp/scripting/nested_loop.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/mem.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/transaction.h"

enum { SLEEP_STEP_MS = 10 };

/* Per-worker state that the long command still needs, saved during the nested loop. */
struct nested_loop {
    struct request_parser *parser; /* owned: holds the command's arguments */
    struct request batch[REQUEST_BATCH];
    struct partition_guard *guards; /* owned */
    uint32_t *indexes;              /* owned */
    uint32_t guards_cap;
    struct mail *deferred, **deferred_end;
    struct reservation keys;
};

void nested_loop_begin(struct exec *x)
{
    struct resp_worker *w = x->w;
    struct nested_loop *a = mem_zalloc(sizeof(*a));

    CHECK(w->nested_loop == NULL);
    w->nested_loop = a;
    a->deferred_end = &a->deferred;
    a->keys.keeps_locks = getenv("GOMSG_FAILPOINT_SCRIPT_LOCKS") != NULL;
    a->parser = w->parser;
    a->guards = w->guards;
    a->indexes = w->indexes;
    a->guards_cap = w->guards_cap;
    memcpy(a->batch, w->batch, sizeof(a->batch));
    w->parser = request_parser_new();
    w->guards = NULL;
    w->indexes = NULL;
    w->guards_cap = 0;
    conn_step_away(x->s->c);
    __atomic_add_fetch(&w->front->nested_loop, 1, __ATOMIC_SEQ_CST);
}

void nested_loop_end(struct exec *x)
{
    struct resp_worker *w = x->w;
    struct nested_loop *a = w->nested_loop;

    reservation_end(&a->keys);
    request_parser_free(w->parser);
    mem_free(w->guards);
    mem_free(w->indexes);
    w->parser = a->parser;
    w->guards = a->guards;
    w->indexes = a->indexes;
    w->guards_cap = a->guards_cap;
    memcpy(w->batch, a->batch, sizeof(a->batch));
    w->nested_loop = NULL;
    w->hears_busy = busy_is_on(w->front); /* for the rest of the batch: another worker may be busy */
    conn_come_back(x->s->c);
    __atomic_sub_fetch(&w->front->nested_loop, 1, __ATOMIC_SEQ_CST);
    while (a->deferred != NULL) {
        struct mail *m = a->deferred;

        a->deferred = m->next;
        worker_post(w->worker, m);
    }
    mem_free(a);
    w->resume_due = !list_empty(&w->paused);
    pause_wake_all(w->front);
}

void nested_loop_lock(struct exec *x)
{
    reservation_resume(&x->w->nested_loop->keys);
}

int nested_loop_leave(struct exec *x)
{
    reservation_end(&x->w->nested_loop->keys);
    return exec_leave(x);
}

/* ACL rules may have been reloaded, and the reload skips closed connections. */
static void refresh_acl(struct session *s)
{
    static const struct acl_rules nothing;

    if (s->acl == NULL || s->acl == s->token_rules)
        return;
    s->acl = acl_find(s->w, slice_str(acl_name(s)));
    if (s->acl == NULL)
        s->acl = &nothing;
}

void nested_loop_serve(struct exec *x, unsigned wait_ms)
{
    struct resp_worker *w = x->w;
    struct log_hold *hold = w->hold;
    struct session *current = w->current;
    size_t current_len = w->current_len;
    struct tracking_batch *invalidations = tracking_batch_swap(NULL);

    w->hold = NULL;
    w->current = NULL;
    reservation_suspend(&w->nested_loop->keys, x->guards, x->guards_count);
    worker_serve_others(w->worker, wait_ms);
    (void)tracking_batch_swap(invalidations);
    w->hold = hold;
    w->current = current;
    w->current_len = current_len;
    refresh_acl(x->s);
}

struct unlocked_call {
    struct bg_job job;
    struct reservation *keys; /* borrowed */
    void (*fn)(void *arg);
    void *arg;
    struct rand rand; /* the guards' own belongs to the worker */
    bool is_done;
};

static void run_unlocked(struct bg_job *job)
{
    struct unlocked_call *c = CONTAINER_OF(job, struct unlocked_call, job);
    struct reservation *keys = c->keys;
    struct rand *workers_rand = keys->guards[0].kv.rand;

    for (uint32_t i = 0; i < keys->count; i++)
        keys->guards[i].kv.rand = &c->rand;
    reservation_run_unlocked(keys, keys->guards, keys->count, NULL, 0);
    c->fn(c->arg);
    reservation_finish_unlocked(keys);
    reservation_suspend(keys, keys->guards, keys->count);
    for (uint32_t i = 0; i < keys->count; i++)
        keys->guards[i].kv.rand = workers_rand;
}

static void note_done(struct bg_job *job)
{
    CONTAINER_OF(job, struct unlocked_call, job)->is_done = true;
}

void nested_loop_run_unlocked(struct exec *x, void (*fn)(void *arg), void *arg)
{
    struct resp_worker *w = x->w;
    struct unlocked_call c = {
        .job = {.run = run_unlocked, .done = note_done, .reply_to = w->worker}, .fn = fn, .arg = arg};
    struct exec without_guards = {.s = x->s, .w = w};
    bool is_outermost = w->nested_loop == NULL;

    if (is_outermost)
        nested_loop_begin(x);
    c.keys = &w->nested_loop->keys;
    rand_seed(&c.rand, rand_u64(&w->rand));
    reservation_suspend(c.keys, x->guards, x->guards_count);
    bg_submit(w->front->o.workers, BG_FREE, &c.job);
    while (!c.is_done)
        nested_loop_serve(&without_guards, 1);
    if (is_outermost)
        nested_loop_end(x);
    else
        nested_loop_lock(x);
}

void nested_loop_sleep(struct exec *x, uint64_t us)
{
    struct resp_front *f = x->w->front;
    uint64_t now = clock_mono_us(), until = now + us;

    __atomic_add_fetch(&f->sleepers, 1, __ATOMIC_SEQ_CST);
    nested_loop_begin(x);
    for (; now < until && !__atomic_load_n(&f->stopping, __ATOMIC_RELAXED); now = clock_mono_us())
        nested_loop_serve(x, (unsigned)MIN_OF((until - now + 999) / 1000, (uint64_t)SLEEP_STEP_MS));
    __atomic_sub_fetch(&f->sleepers, 1, __ATOMIC_SEQ_CST);
    nested_loop_end(x);
}

enum nested_loop_verdict nested_loop_verdict(const struct session *s)
{
    const struct resp_front *f = s->w->front;
    bool begun = transaction_in_pieces(s) || s->migration != NULL; /* too late to reject */

    if (busy_is_on(f))
        return begun ? NESTED_LOOP_WAIT : NESTED_LOOP_BUSY;
    if (s->w->nested_loop != NULL || (__atomic_load_n(&f->sleepers, __ATOMIC_RELAXED) != 0 && !s->ctl))
        return NESTED_LOOP_WAIT;
    return NESTED_LOOP_RUN;
}

bool nested_loop_defers(struct resp_worker *w, struct mail *m)
{
    if (w->nested_loop == NULL)
        return false;
    m->next = NULL;
    *w->nested_loop->deferred_end = m;
    w->nested_loop->deferred_end = &m->next;
    return true;
}
