#include "io/await_input.h"

#include <poll.h>

#include "base/clock.h"
#include "base/thread.h"
#include "io/internal.h"

enum {
    SOCKETS_MAX = 64, /* a data thread has two for each node */
    SLEEP_US = 20,
    TIME_SHARE = 20,
    WINDOW_US = 1000000, /* over which that share is averaged */
};

static _Thread_local uint64_t last_iteration, charged_until_us;

/* Under the loop's lock. */
static bool has_unread_input(struct worker *w)
{
    struct pollfd sockets[SOCKETS_MAX];
    nfds_t count = 0;

    for (struct list *n = w->conns.next; n != &w->conns && count < SOCKETS_MAX; n = n->next) {
        const struct conn_impl *c = LIST_ENTRY(n, struct conn_impl, all);

        sockets[count++] = (struct pollfd){.fd = ev_is_active(&c->rio) ? c->fd : -1, .events = POLLIN};
    }
    return poll(sockets, count, 0) > 0;
}

static void await_until(struct worker *w, uint64_t until_us)
{
    uint64_t first = 0;

    while (futex_lock_take_until(&w->loop_lock, until_us * 1000)) {
        uint64_t iteration = atomic_load(&w->quiescent) / 2 + 1;
        bool done;

        if (first == 0)
            first = iteration;
        /* The next iteration's poll may have returned before the data arrived, but not the one after it. */
        done = iteration >= first + 2 || !has_unread_input(w);
        futex_lock_release(&w->loop_lock);
        if (done || clock_mono_us() >= until_us)
            return;
        thread_sleep_us(SLEEP_US);
    }
}

void worker_await_input(struct worker *other, uint32_t max_us)
{
    struct worker *self = worker_current();
    uint64_t start_us;

    if (self == NULL || self->runs_inline || !other->allows_inline)
        return;
    CHECK(self != other);
    if (last_iteration == atomic_load(&self->quiescent) || charged_until_us > self->now_us + WINDOW_US)
        return;
    last_iteration = atomic_load(&self->quiescent);
    start_us = clock_mono_us();
    await_until(other, start_us + max_us);
    charged_until_us =
        MAX_OF(charged_until_us, start_us) + MIN_OF(clock_mono_us() - start_us, max_us) * TIME_SHARE;
}
