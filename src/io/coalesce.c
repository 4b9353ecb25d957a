/* A worker's naps (P5, coalescing).
 *
 * One-way traffic that comes a message at a time costs a loop turn each, some twenty times what the
 * message does; a short sleep before the poll lets the kernel gather them into one read.
 *
 * A *torrent* is such traffic at a client's full speed, FEW messages in the time of a nap. Its naps are
 * longer, unless some client of the worker waits for answers.
 * A *lull* is a turn without such traffic, or with a reply.
 *
 * Mail from a thread that is no worker ends a nap: clients wait for what a sync round has to tell. */
#include <linux/futex.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "io/internal.h"

enum { GATHERS_MIN = 3, VAIN_NAPS_MAX = 8 }; /* an ack and a publish may be one client's one step */
enum { FEW = 16 };                           /* messages in a turn */
enum { TORRENT_NAPS = 4 };                   /* usual ones in one of a torrent */
enum { TORRENT_READ_MIN = 8 };               /* messages in a read */
enum { TORRENT_MAX = 256, TORRENT_BYTES_MAX = 192 << 10 }; /* in a turn: more would fill windows */
enum { TORRENT_LASTS_NAPS = 20 }; /* usual ones: a client at full speed is slower now and then */
enum { HURRY_LASTS_US = 20000 };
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

/* Clients that wait for each other (a remote call, a prefetch of one) send nothing during a nap, and only
 * lose its time. Each nap that gathers nothing doubles the wait for the next. */
static void judge_last(struct nap *n)
{
    n->napped = false;
    n->vain_naps = n->oneway >= GATHERS_MIN ? 0 : (uint8_t)MIN_OF(n->vain_naps + 1, VAIN_NAPS_MAX);
    n->naps_to_skip = (uint16_t)((1u << n->vain_naps) - 1);
}

static bool is_hurried(const struct worker *w)
{
    return w->now_us - w->nap.hurried_us < HURRY_LASTS_US;
}

static bool is_at_full_speed(const struct worker *w)
{
    const struct nap *n = &w->nap;

    return (uint64_t)n->oneway * w->set->coalesce_us >= FEW * n->gathered_us && n->oneway >= FEW &&
           n->oneway >= TORRENT_READ_MIN * (w->stats.reads - n->reads_before);
}

static void watch_for_torrent(struct worker *w)
{
    struct nap *n = &w->nap;

    if (is_hurried(w) || n->oneway > TORRENT_MAX || w->stats.bytes_in - n->bytes_before > TORRENT_BYTES_MAX)
        n->torrent_until_us = 0;
    else if (!list_empty(&n->lull) || is_at_full_speed(w))
        n->torrent_until_us = w->now_us + (uint64_t)TORRENT_LASTS_NAPS * w->set->coalesce_us;
}

unsigned nap_plan(struct worker *w)
{
    struct nap *n = &w->nap;
    unsigned us = w->set->coalesce_us;

    if (GM_UNLIKELY(n->napped))
        judge_last(n);
    if (GM_UNLIKELY(n->expects) && n->oneway < FEW && !is_hurried(w))
        return us * TORRENT_NAPS;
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
    watch_for_torrent(w);
    if (w->now_us < n->torrent_until_us)
        us *= TORRENT_NAPS;
    /* A turn that is full and long needs none. */
    return n->oneway < FEW || clock_mono_us() - w->now_us < us ? us : 0;
}

/* False: mail has ended it early. */
static bool sleep_through(struct worker *w, unsigned us)
{
    bool has_mail;

    atomic_store(&w->nap.asleep, 1);
    has_mail = atomic_load(&w->mailbox) != NULL;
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
