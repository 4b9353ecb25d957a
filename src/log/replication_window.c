#include "log/replication_window.h"

#include "base/mem.h"
#include "io/conn.h"
#include "log/log.h"

enum {
    WINDOW_BYTES = 4 << 20,
    APPEND_BYTES = 1024, /* added for each append, which costs a follower a system call */
    POLL_MS = 50,
};

struct window_marker {
    struct log_commit commit;
    struct io_timer timer;             /* runs while `paused` is set */
    struct replication_window *window; /* borrowed */
    struct log *log;                   /* borrowed from `commit` */
    struct conn *paused;               /* borrowed; may be NULL */
    int64_t committed;
    uint64_t progress_us; /* when `committed` was last seen to change */
};

static _Atomic uint32_t stall_ms = 500;

void replication_window_set_stall(uint32_t ms)
{
    stall_ms = ms;
}

static bool is_stalled(struct window_marker *m)
{
    uint64_t now_us = worker_now_us(m->commit.worker);
    int64_t committed = log_hw(m->log);

    if (committed != m->committed) {
        m->committed = committed;
        m->progress_us = now_us;
    }
    return now_us > m->progress_us + stall_ms * UINT64_C(1000);
}

static void resume(struct window_marker *m)
{
    if (m->paused == NULL)
        return;
    io_timer_stop(m->commit.worker, &m->timer);
    conn_resume_input(m->paused);
    m->paused = NULL;
}

static void resume_if_stalled(struct worker *worker, struct io_timer *timer)
{
    struct window_marker *m = CONTAINER_OF(timer, struct window_marker, timer);

    (void)worker;
    if (is_stalled(m))
        resume(m);
}

static void marker_done(struct log_commit *commit, int err)
{
    struct window_marker *m = CONTAINER_OF(commit, struct window_marker, commit);

    (void)err; /* without the leadership, there is nothing to wait for */
    resume(m);
    m->window->marker = NULL;
    mem_free(m);
}

static void set_marker(struct replication_window *w, struct worker *worker, struct log *l)
{
    struct window_marker *m = mem_alloc(sizeof(*m));

    *m = (struct window_marker){.window = w, .log = l, .committed = -1};
    *w = (struct replication_window){.marker = m};
    io_timer_init(&m->timer, resume_if_stalled);
    log_commit_init(&m->commit, worker, marker_done);
    log_commit_add_quorum(&m->commit, l, log_end(l));
    /* If the log has just stopped being replicated, the commit holds no reference to it. */
    if (m->commit.wait_count == 0 || log_commit_arm(&m->commit))
        replication_window_fini(w);
}

bool replication_window_add(struct replication_window *w, struct worker *worker, struct log *l, size_t bytes)
{
    if (!log_replicated(l))
        return false;
    w->bytes += bytes + APPEND_BYTES;
    if (GM_LIKELY(w->bytes < WINDOW_BYTES))
        return false;
    if (w->marker != NULL)
        return !is_stalled(w->marker);
    set_marker(w, worker, l);
    return false;
}

bool replication_window_throttle(struct replication_window *w, struct conn *c, struct log *l, size_t bytes)
{
    if (GM_LIKELY(!replication_window_add(w, c->worker, l, bytes)) || replication_window_is_paused(w))
        return false;
    w->marker->paused = c;
    io_timer_start(c->worker, &w->marker->timer, POLL_MS, POLL_MS);
    conn_pause_input(c);
    return true;
}

bool replication_window_is_paused(const struct replication_window *w)
{
    return w->marker != NULL && w->marker->paused != NULL;
}

void replication_window_fini(struct replication_window *w)
{
    if (w->marker == NULL)
        return;
    io_timer_stop(w->marker->commit.worker, &w->marker->timer);
    log_commit_cancel(&w->marker->commit);
    mem_free(w->marker);
    w->marker = NULL;
}
