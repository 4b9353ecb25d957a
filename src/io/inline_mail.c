#include "io/inline_mail.h"

#include <errno.h>

#include "base/clock.h"
#include "io/internal.h"

enum {
    BUSY_ITERATION_US = 500, /* a worker with longer iterations leaves work to other cores */
    MAILS_MAX = 16,          /* more, such as a fan-out, would delay the poster's own connections */
    PASSES_MAX = 4,          /* through mail that mail has caused */
};

static void unlock_loop(struct ev_loop *loop) NO_THREAD_SAFETY_ANALYSIS
{
    futex_lock_release(&((struct worker *)ev_userdata(loop))->loop_lock);
}

static void lock_loop(struct ev_loop *loop) NO_THREAD_SAFETY_ANALYSIS
{
    int poll_errno = errno; /* libev checks it afterwards, and aborts unless it is EINTR */

    futex_lock_take(&((struct worker *)ev_userdata(loop))->loop_lock);
    errno = poll_errno;
}

void worker_allow_inline_mail(struct worker *w)
{
    CHECK(!w->running && !w->allows_inline);
    w->allows_inline = true;
    lock_loop(w->loop);
    ev_set_loop_release_cb(w->loop, unlock_loop, lock_loop);
}

void worker_request_inline_timing(enum inline_timing timing)
{
    struct worker *w = worker_current();

    if (w != NULL && !w->runs_inline && timing > w->inline_timing)
        w->inline_timing = timing;
}

static bool has_only_inline_mail(uintptr_t mailbox)
{
    return mailbox != 0 && (mailbox & MAILBOX_NOT_INLINE) == 0;
}

void inline_mail_drain(struct worker *w)
{
    for (unsigned i = 0; i < PASSES_MAX; i++) {
        uintptr_t mailbox = atomic_load_explicit(&w->mailbox, memory_order_relaxed);

        if (!has_only_inline_mail(mailbox))
            return;
        if (atomic_compare_exchange_strong(&w->mailbox, &mailbox, 0))
            worker_deliver_mail(w, mailbox);
    }
}

/* A nested loop runs inside a command, which has state on its thread. */
static bool takes_part(const struct worker *w)
{
    return w->allows_inline && w->away_read_buf == NULL && !w->stopping;
}

/* Under the loop's lock, so that no mail is freed. */
static bool has_much_mail(struct worker *w)
{
    const struct mail *m = mailbox_newest(atomic_load(&w->mailbox));

    for (unsigned i = 0; m != NULL && i < MAILS_MAX; i++)
        m = m->next;
    return m != NULL;
}

/* Under the loop's lock. Marks the receivers of its mail. Returns whether the worker may go on sleeping. */
static bool deliver_locked(struct worker *w, uint64_t *marks, bool *any_marked)
{
    if (!takes_part(w) || worker_has_local_work(w) || has_much_mail(w))
        return false;
    w->watchers_changed = false;
    worker_run_inline(w);
    for (unsigned i = 0; i < ARRAY_LEN(w->wake); i++) {
        marks[i] |= w->wake[i];
        w->wake[i] = 0;
    }
    *any_marked |= w->wakes;
    w->wakes = false;
    return !w->watchers_changed && !worker_has_local_work(w) && list_empty(&w->nap.lull) &&
           atomic_load(&w->mailbox) == 0;
}

static bool try_deliver(struct worker *host, struct worker *to)
{
    bool done;

    if (!takes_part(host) || !to->allows_inline || !has_only_inline_mail(atomic_load(&to->mailbox)))
        return false;
    if (host->inline_timing != INLINE_BEFORE_OUTPUT && clock_mono_us() - host->now_us > BUSY_ITERATION_US)
        return false;
    if (!futex_lock_try(&to->loop_lock))
        return false;
    done = deliver_locked(to, host->wake, &host->wakes);
    futex_lock_release(&to->loop_lock);
    return done;
}

static void notify_marked(struct worker *w, bool may_deliver)
{
    w->wakes = false;
    for (unsigned i = 0; i < ARRAY_LEN(w->wake); i++) {
        uint64_t marked = w->wake[i];

        for (w->wake[i] = 0; marked != 0; marked &= marked - 1) {
            struct worker *to = &w->set->list[i * 64 + (unsigned)__builtin_ctzll(marked)];

            if (to != w && !(may_deliver && try_deliver(w, to)))
                ev_async_send(to->loop, &to->async);
        }
    }
}

void inline_mail_deliver_or_wake(struct worker *w)
{
    for (unsigned i = 0; w->wakes; i++)
        notify_marked(w, i < PASSES_MAX && w->inline_timing != INLINE_NEVER);
}

/* ---- threads that are no workers ---- */

static _Thread_local struct {
    bool collects, any_marked;
    struct workers *set;
    uint64_t marks[WORKERS_ALL / 64];
} guest;

void inline_mail_collect(void)
{
    CHECK(worker_current() == NULL && !guest.collects);
    guest.collects = true;
}

bool inline_mail_is_collected(struct worker *to)
{
    if (!guest.collects || (guest.any_marked && guest.set != to->set))
        return false;
    guest.set = to->set;
    guest.marks[to->index / 64] |= 1ull << (to->index % 64);
    guest.any_marked = true;
    return true;
}

/* The counter is odd meanwhile, which protects the views. It then returns, because no input was read. */
static bool try_deliver_as_guest(struct worker *to)
{
    bool done;

    if (!to->allows_inline || !has_only_inline_mail(atomic_load(&to->mailbox)) ||
        !futex_lock_try(&to->loop_lock))
        return false;
    CHECK(atomic_fetch_add(&to->quiescent, 1) % 2 == 0);
    done = deliver_locked(to, guest.marks, &guest.any_marked);
    atomic_fetch_sub_explicit(&to->quiescent, 1, memory_order_release);
    futex_lock_release(&to->loop_lock);
    return done;
}

void inline_mail_dispatch(bool may_deliver)
{
    CHECK(guest.collects);
    guest.collects = false;
    for (unsigned pass = 0; guest.any_marked; pass++) {
        guest.any_marked = false;
        for (unsigned i = 0; i < guest.set->count; i++) {
            struct worker *to = &guest.set->list[i];
            uint64_t bit = 1ull << (i % 64);

            if (!(guest.marks[i / 64] & bit))
                continue;
            guest.marks[i / 64] &= ~bit;
            if (!may_deliver || pass >= PASSES_MAX || !try_deliver_as_guest(to)) {
                ev_async_send(to->loop, &to->async);
                nap_end(to);
            }
        }
    }
}
