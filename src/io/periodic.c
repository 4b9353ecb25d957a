/* The libev watcher of a periodic timer is never started. Its event is fed to the loop, so that stopping the
 * timer also cancels a pending call. One libev timer per worker ends the poll at the earliest deadline. */
#include "io/periodic.h"

#include "base/mem.h"
#include "io/internal.h"

struct periodic {
    struct list node;
    ev_timer *watcher; /* borrowed until the timer stops */
    uint64_t period_us, due_us;
    bool idle;
};

/* The first multiple of the period after the given time. */
static uint64_t next_multiple(const struct periodic_timers *all, uint64_t after_us, uint64_t period_us)
{
    return after_us + period_us - (after_us - all->origin_us) % period_us;
}

static uint64_t deadline_of(const struct periodic_timers *all, const struct periodic *p)
{
    if (!p->idle || p->due_us <= all->notified_until_us)
        return p->due_us;
    return next_multiple(all, p->due_us - 1, PERIODIC_IDLE_MS * 1000ull);
}

static uint64_t earliest_of(const struct periodic_timers *all, const struct periodic *p)
{
    return deadline_of(all, p) - MIN_OF(PERIODIC_EARLY_MS * 1000ull, p->period_us * 3 / 4);
}

static void arm(struct worker *w)
{
    struct periodic_timers *all = &w->periodic;
    uint64_t deadline_us = UINT64_MAX;

    all->earliest_us = UINT64_MAX;
    LIST_FOREACH (n, &all->list) {
        const struct periodic *p = LIST_ENTRY(n, struct periodic, node);

        deadline_us = MIN_OF(deadline_us, deadline_of(all, p));
        all->earliest_us = MIN_OF(all->earliest_us, earliest_of(all, p));
    }
    ev_timer_stop(w->loop, &all->wakeup);
    if (deadline_us == UINT64_MAX)
        return;
    ev_timer_set(&all->wakeup, deadline_us > w->now_us ? (double)(deadline_us - w->now_us) / 1e6 : 0, 0);
    timer_start(w, &all->wakeup);
}

void periodic_fire_due(struct worker *w)
{
    struct periodic_timers *all = &w->periodic;

    LIST_FOREACH (n, &all->list) {
        struct periodic *p = LIST_ENTRY(n, struct periodic, node);

        if (w->now_us < earliest_of(all, p))
            continue;
        p->due_us = next_multiple(all, MAX_OF(w->now_us, deadline_of(all, p)), p->period_us);
        ev_feed_event(w->loop, p->watcher, EV_TIMER);
    }
    arm(w);
}

/* Runs only if the turn found nothing due, because libev had read its clock long before the worker. */
static void on_wakeup(struct ev_loop *loop, ev_timer *watcher, int revents)
{
    (void)watcher;
    (void)revents;
    arm(ev_userdata(loop));
}

static void on_notification(struct ev_loop *loop, ev_async *watcher, int revents)
{
    struct worker *w = ev_userdata(loop);

    (void)watcher;
    (void)revents;
    w->periodic.notified_until_us = w->now_us + PERIODIC_IDLE_MS * 1000ull;
    arm(w);
}

void workers_notify_idle_timers(struct workers *ws)
{
    for (unsigned i = 0; i < ws->count; i++)
        ev_async_send(ws->list[i].loop, &ws->list[i].periodic.notification);
}

void io_periodic_start(struct worker *w, struct io_timer *t, uint32_t period_ms)
{
    struct timer_impl *i = timer_impl(t);
    struct periodic *p = mem_alloc(sizeof(*p));

    DCHECK(worker_is_here(w));
    CHECK(t->fire != NULL && period_ms != 0);
    io_timer_stop(w, t);
    *p = (struct periodic){.watcher = &i->timer, .period_us = period_ms * 1000ull};
    p->due_us = next_multiple(&w->periodic, w->now_us, p->period_us);
    list_push_back(&w->periodic.list, &p->node);
    i->worker = w;
    i->periodic = p;
    arm(w);
}

void io_periodic_set_idle(struct worker *w, struct io_timer *t, bool idle)
{
    struct periodic *p = timer_impl(t)->periodic;

    if (p == NULL || p->idle == idle)
        return;
    DCHECK(worker_is_here(w));
    p->idle = idle;
    arm(w);
}

void periodic_stop(struct timer_impl *i)
{
    if (i->periodic == NULL)
        return;
    list_remove(&i->periodic->node);
    mem_free(i->periodic);
    i->periodic = NULL;
}

void periodic_init(struct worker *w)
{
    struct periodic_timers *all = &w->periodic;

    list_init(&all->list);
    all->origin_us = w->now_us;
    ev_init(&all->wakeup, on_wakeup);
    ev_async_init(&all->notification, on_notification);
    ev_async_start(w->loop, &all->notification);
}

/* The owners of timers that were not stopped may already be freed. */
void periodic_fini(struct worker *w)
{
    LIST_FOREACH_SAFE (n, &w->periodic.list)
        mem_free(LIST_ENTRY(n, struct periodic, node));
}
