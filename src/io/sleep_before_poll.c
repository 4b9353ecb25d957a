/* Read coalescing: decides when a worker sleeps briefly (a "nap") before it polls (P5, coalescing).
 *
 * One-way messages that arrive singly each cost an event loop iteration, about twenty times the cost of the
 * message itself. A short sleep lets the kernel collect them into one read.
 *
 * A *burst* is such traffic at a client's full speed: FEW messages per nap interval. Naps are longer during a
 * burst, unless a client of the worker is waiting for replies. A *lull* is an iteration with no such traffic,
 * or with a reply.
 *
 * A mailbox message from a non-worker thread ends a nap, because clients are waiting for sync round
 * results. */
#include <linux/futex.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "io/internal.h"

enum { COALESCED_MIN = 3, EMPTY_NAPS_MAX = 8 };        /* an ack plus a publish may be one client step */
enum { FEW = 16 };                                     /* messages per iteration */
enum { BURST_NAPS = 4 };                               /* nap length multiplier in a burst */
enum { BURST_READ_MIN = 8 };                           /* messages per read */
enum { BURST_MAX = 256, BURST_BYTES_MAX = 192 << 10 }; /* per iteration; more would fill windows */
enum { BURST_HOLD_NAPS = 20 };                         /* in normal naps; tolerates brief client slowdowns */
enum { URGENT_US = 20000 };
enum { LULL_AWAITED_NAPS_MAX = 20 };

void worker_note_oneway(struct worker *w, unsigned n)
{
    w->nap.oneway += n;
}

void worker_note_reply(struct worker *w)
{
    w->nap.replied = true;
    worker_note_hurry(w);
}

void worker_note_hurry(struct worker *w)
{
    w->nap.hurried_us = w->now_us;
}

void worker_expect_burst(struct worker *w)
{
    w->nap.expects = true;
}

void worker_hook_lull(struct worker *w, struct worker_hook *h)
{
    DCHECK(worker_is_here(w));
    if (list_empty(&w->nap.lull))
        w->nap.lull_by_us = w->now_us + (uint64_t)LULL_AWAITED_NAPS_MAX * w->set->coalesce_us;
    if (!list_linked(&h->node))
        list_push_back(&w->nap.lull, &h->node);
}

bool nap_is_lull(const struct worker *w)
{
    return w->nap.oneway == 0 || w->nap.replied || w->now_us >= w->nap.lull_by_us;
}

void nap_begin_turn(struct worker *w)
{
    struct nap *n = &w->nap;

    n->dense = n->turn_end_ticks != 0 && clock_ticks() - n->turn_end_ticks < w->set->coalesce_ticks;
    n->turn_end_ticks = 0;
    n->gathered_us = w->now_us - n->began_us;
    n->began_us = w->now_us;
    n->oneway = 0;
    n->replied = n->expects = false;
    n->reads_before = w->stats.reads;
    n->bytes_before = w->stats.bytes_in;
}

/* Clients that wait for each other (RPC, or a prefetch of one) send nothing during a nap, so it only adds
 * latency. Each nap that collects nothing doubles the backoff before the next. */
static void update_backoff(struct nap *n)
{
    n->napped = false;
    n->vain_naps = n->oneway >= COALESCED_MIN ? 0 : (uint8_t)MIN_OF(n->vain_naps + 1, EMPTY_NAPS_MAX);
    n->naps_to_skip = (uint16_t)((1u << n->vain_naps) - 1);
}

static bool is_urgent(const struct worker *w)
{
    return w->now_us - w->nap.hurried_us < URGENT_US;
}

static bool is_at_full_speed(const struct worker *w)
{
    const struct nap *n = &w->nap;

    return (uint64_t)n->oneway * w->set->coalesce_us >= FEW * n->gathered_us && n->oneway >= FEW &&
           n->oneway >= BURST_READ_MIN * (w->stats.reads - n->reads_before);
}

static void detect_burst(struct worker *w)
{
    struct nap *n = &w->nap;

    if (is_urgent(w) || n->oneway > BURST_MAX || w->stats.bytes_in - n->bytes_before > BURST_BYTES_MAX)
        n->torrent_until_us = 0;
    else if (!list_empty(&n->lull) || is_at_full_speed(w))
        n->torrent_until_us = w->now_us + (uint64_t)BURST_HOLD_NAPS * w->set->coalesce_us;
}

unsigned nap_plan(struct worker *w)
{
    struct nap *n = &w->nap;
    unsigned us = w->set->coalesce_us;

    if (GM_UNLIKELY(n->napped))
        update_backoff(n);
    if (GM_UNLIKELY(n->expects) && n->oneway < FEW && !is_urgent(w))
        return us * BURST_NAPS;
    if (n->oneway == 0 || us == 0)
        return 0;
    if (list_empty(&n->lull)) { /* else more is expected */
        if (n->naps_to_skip != 0) {
            n->naps_to_skip--;
            return 0;
        }
        if (!n->dense)
            return 0;
    }
    if (n->replied)
        return 0;
    detect_burst(w);
    if (w->now_us < n->torrent_until_us)
        us *= BURST_NAPS;
    /* An iteration that was long and had many messages needs no nap. */
    return n->oneway < FEW || clock_mono_us() - w->now_us < us ? us : 0;
}

/* Returns false if a mailbox message ended the sleep early. */
static bool sleep_through(struct worker *w, unsigned us)
{
    bool has_mail;

    atomic_store(&w->nap.asleep, 1);
    has_mail = atomic_load(&w->mailbox) != 0;
    if (!has_mail)
        syscall(SYS_futex, &w->nap.asleep, FUTEX_WAIT_PRIVATE, 1,
                &(struct timespec){.tv_nsec = (long)us * 1000});
    return atomic_exchange(&w->nap.asleep, 0) == 1 && !has_mail;
}

void nap_end(struct worker *w)
{
    if (atomic_load(&w->nap.asleep) == 1 && atomic_exchange(&w->nap.asleep, 0) == 1)
        syscall(SYS_futex, &w->nap.asleep, FUTEX_WAKE_PRIVATE, 1);
}

void nap_take(struct worker *w, unsigned us)
{
    if (us != 0) {
        w->nap.napped = sleep_through(w, us);
        stat_add(&w->stats.naps, 1);
    }
    if (w->nap.oneway != 0)
        w->nap.turn_end_ticks = clock_ticks();
}
