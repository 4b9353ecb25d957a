#include "protocols/resp/admin/bgsave.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "partition/cache_mode.h"
#include "partition/partition.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/handlers.h"

enum { POLL_MS = 5 }; /* how often a waiting client checks for completion */

struct kind {
    uint32_t pending;
    uint64_t first_seq; /* sequence number of the first pending request */
    uint64_t began_us, done;
    int64_t took_s;
    int error;
};

struct saves {
    struct partitions *ps;
    struct mutex mutex;
    uint32_t refs GUARDED_BY(mutex); /* the owner, and each pending save */
    uint64_t seq GUARDED_BY(mutex);
    int64_t last_s GUARDED_BY(mutex);
    struct kind kinds[SAVE_KINDS]; /* under the mutex */
};

struct save_request {
    struct saves *saves;
    enum save_kind kind;
    void (*done)(void *arg, int err);
    void *arg;
};

struct saves *saves_new(struct partitions *ps)
{
    struct saves *s = mem_zalloc(sizeof(*s));

    s->ps = ps;
    mutex_init(&s->mutex);
    s->refs = 1;
    s->last_s = clock_wall_us() / 1000000;
    for (int i = 0; i < SAVE_KINDS; i++)
        s->kinds[i].took_s = -1;
    return s;
}

/* Unlocks the mutex. */
static void unref(struct saves *s) RELEASE(s->mutex)
{
    bool last = --s->refs == 0;

    mutex_unlock(&s->mutex);
    if (!last)
        return;
    mutex_fini(&s->mutex);
    mem_free(s);
}

void saves_free(struct saves *s)
{
    if (s == NULL)
        return;
    mutex_lock(&s->mutex);
    unref(s);
}

static void ended(void *arg, int err)
{
    struct save_request *r = arg;
    struct saves *s = r->saves;
    struct kind *k = &s->kinds[r->kind];
    uint64_t now = clock_mono_us();

    mutex_lock(&s->mutex);
    k->error = err;
    k->took_s = (int64_t)((now - k->began_us) / 1000000);
    k->began_us = now; /* of the next one */
    k->pending--;
    if (err == 0) {
        k->done++;
        s->last_s = clock_wall_us() / 1000000;
    }
    unref(s);
    if (r->done != NULL)
        r->done(r->arg, err);
    mem_free(r);
}

void saves_start(struct saves *s, enum save_kind kind, void (*done)(void *arg, int err), void *arg)
{
    struct save_request *r = mem_zalloc(sizeof(*r));
    struct kind *k = &s->kinds[kind];

    *r = (struct save_request){s, kind, done, arg};
    mutex_lock(&s->mutex);
    s->refs++;
    s->seq++;
    if (k->pending++ == 0) {
        k->began_us = clock_mono_us();
        k->first_seq = s->seq;
    }
    mutex_unlock(&s->mutex);
    partitions_snapshot(s->ps, UINT32_MAX, ended, r);
}

void saves_info(struct saves *s, enum save_kind kind, struct save_info *ret)
{
    const struct kind *k = &s->kinds[kind], *other = &s->kinds[!kind];

    mutex_lock(&s->mutex);
    *ret = (struct save_info){
        .scheduled = k->pending != 0 && other->pending != 0 && other->first_seq < k->first_seq,
        .failed = k->error != 0,
        .done = k->done,
        .last_took_s = k->took_s,
        .running_s = -1,
    };
    ret->running = k->pending != 0 && !ret->scheduled;
    if (ret->running)
        ret->running_s = (int64_t)((clock_mono_us() - k->began_us) / 1000000);
    mutex_unlock(&s->mutex);
}

int64_t saves_last(struct saves *s)
{
    int64_t at;

    mutex_lock(&s->mutex);
    at = s->last_s;
    mutex_unlock(&s->mutex);
    return at;
}

/* ---- SAVE: blocks only its own client ---- */

struct save_wait {
    struct blocked_condition condition;
    struct resp_worker *w;
    struct io_timer timer;
    uint32_t refs; /* atomic: the client's and the save's */
    int err;
    bool over; /* atomic; set after err */
};

static void wait_unref(struct save_wait *w)
{
    if (__atomic_sub_fetch(&w->refs, 1, __ATOMIC_ACQ_REL) == 0)
        mem_free(w);
}

void save_wait_done(struct save_wait *w, int err)
{
    w->err = err;
    __atomic_store_n(&w->over, true, __ATOMIC_RELEASE);
    wait_unref(w);
}

static void write_reply(struct blocked_condition *c, struct reply *r)
{
    struct save_wait *w = CONTAINER_OF(c, struct save_wait, condition);

    if (!__atomic_load_n(&w->over, __ATOMIC_ACQUIRE))
        reply_error(r, "ERR it continues in the background");
    else if (w->err != 0)
        reply_errorf(r, "ERR it failed: %s", err_text(w->err));
    else
        reply_ok(r);
}

static void release(struct blocked_condition *c)
{
    struct save_wait *w = CONTAINER_OF(c, struct save_wait, condition);

    io_timer_stop(w->w->worker, &w->timer);
    wait_unref(w);
}

static void poll_save(struct worker *worker, struct io_timer *t)
{
    struct save_wait *w = CONTAINER_OF(t, struct save_wait, timer);

    (void)worker;
    if (__atomic_load_n(&w->over, __ATOMIC_ACQUIRE))
        blocked_end(w->condition.session, false);
}

static bool is_running(struct exec *x, enum save_kind kind)
{
    struct save_info info;

    saves_info(x->w->front->saves, kind, &info);
    return info.running || info.scheduled;
}

struct save_wait *save_wait_begin(struct exec *x)
{
    struct save_wait *w = mem_zalloc(sizeof(*w));

    w->condition.reply = write_reply;
    w->condition.release = release;
    w->condition.certain = true;
    w->w = x->w;
    w->refs = 2;
    io_timer_init(&w->timer, poll_save);
    io_timer_start(x->w->worker, &w->timer, POLL_MS, POLL_MS);
    blocked_on_condition(x, 0, &w->condition);
    return w;
}

static void save_done(void *arg, int err)
{
    save_wait_done(arg, err);
}

bool save_refused_in_cache_mode(struct exec *x)
{
    if (!partitions_in_cache_mode(x->w->front->o.partitions))
        return false;
    reply_error(&x->r, "ERR keys are not written to disk while kv.persistence is none");
    return true;
}

void cmd_save(struct exec *x)
{
    if (save_refused_in_cache_mode(x))
        return;
    if (is_running(x, SAVE_SNAPSHOT))
        reply_error(&x->r, "ERR Background save already in progress");
    else
        saves_start(x->w->front->saves, SAVE_SNAPSHOT, save_done, save_wait_begin(x));
}

/* ---- BGSAVE, BGREWRITEAOF, LASTSAVE ---- */

void cmd_bgsave(struct exec *x)
{
    bool schedule = x->argc > 1;

    if (x->argc == 2 && exec_arg_is(x, 1, "cancel")) {
        reply_error(&x->r, is_running(x, SAVE_SNAPSHOT)
                               ? "ERR a running snapshot cannot be cancelled"
                               : "ERR Background saving is currently not in progress or scheduled");
        return;
    }
    if (x->argc > 2 || (schedule && !exec_arg_is(x, 1, "schedule"))) {
        exec_syntax_error(x);
        return;
    }
    if (save_refused_in_cache_mode(x))
        return;
    if (is_running(x, SAVE_SNAPSHOT)) {
        reply_error(&x->r, "ERR Background save already in progress");
        return;
    }
    if (is_running(x, SAVE_REWRITE) && !schedule && !x->in_exec) {
        reply_error(
            &x->r,
            "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in "
            "order to schedule a BGSAVE whenever possible.");
        return;
    }
    reply_simple(&x->r, is_running(x, SAVE_REWRITE) || x->in_exec ? "Background saving scheduled"
                                                                  : "Background saving started");
    saves_start(x->w->front->saves, SAVE_SNAPSHOT, NULL, NULL);
}

void cmd_bgrewriteaof(struct exec *x)
{
    if (save_refused_in_cache_mode(x))
        return;
    if (is_running(x, SAVE_REWRITE)) {
        reply_error(&x->r, "ERR Background append only file rewriting already in progress");
        return;
    }
    reply_simple(&x->r, is_running(x, SAVE_SNAPSHOT) || x->in_exec
                            ? "Background append only file rewriting scheduled"
                            : "Background append only file rewriting started");
    saves_start(x->w->front->saves, SAVE_REWRITE, NULL, NULL);
}

void cmd_lastsave(struct exec *x)
{
    reply_int(&x->r, saves_last(x->w->front->saves));
}
