/* Publish, then look (base/memory_barrier.h): an append or a high watermark beside a thread that takes back
 * its flag, or sets one, and then looks. At least one of the two must see the other, every time. */
#include <criterion/criterion.h>
#include <limits.h>
#include <pthread.h>
#include <sched.h>

#include "base/clock.h"
#include "log/private.h"
#include "rig.h"

enum { SECONDS = 3 };

static struct rig r;
static struct log *l;
static long go, done; /* atomic: what each thread may do, has done */
static int64_t seen;

static long wait_for(long *what, long at_least)
{
    long n;

    for (unsigned spins = 1; (n = ALOAD(what)) < at_least; spins++)
        if (spins % 65536 == 0)
            sched_yield(); /* one processor for both */
    return n;
}

/* Runs `publisher` beside `looker`, each round at another distance; both get its number. Returns
 * how often neither saw the other. */
static void *look_for_ever(void *arg)
{
    void (*looker)(void) = *(void (**)(void))arg;

    for (long i = 1; wait_for(&go, i) != LONG_MAX; i++) {
        looker();
        ASTORE(&done, i);
    }
    return NULL;
}

static long race(void (*looker)(void), void (*publisher)(long i), bool (*missed)(long i))
{
    uint64_t until = clock_mono_us() + SECONDS * 1000000ull;
    pthread_t t;
    long n = 0;

    cr_assert_eq(pthread_create(&t, NULL, look_for_ever, &looker), 0);
    for (long i = 1; clock_mono_us() < until; i++) {
        ASTORE(&go, i);
        for (volatile long k = i % 60; k > 0; k--)
            ;
        publisher(i);
        wait_for(&done, i);
        n += missed(i);
    }
    ASTORE(&go, LONG_MAX);
    pthread_join(t, NULL);
    return n;
}

/* As a sync round does (sync.c). */
static void cut(void)
{
    for (struct log *x = dirty_take(r.s), *next; x != NULL; x = next) {
        next = x->dirty_next;
        dirty_end(x);
        log_unref(x);
    }
    seen = ALOAD(&l->end);
}

static void append(long i)
{
    int64_t base;

    (void)i;
    batch_begin(&r.b, 1);
    batch_add(&r.b, 1, slice_str("k"), slice_str("v"));
    cr_assert_eq(log_append(l, &r.b, &base), 0);
}

static bool append_missed(long i)
{
    (void)i;
    return seen < ALOAD(&l->end) && ALOAD(&l->dirty) == DIRTY_NOT;
}

/* tier: slow */
Test(publish, an_append_is_in_this_sync_round_or_in_the_next)
{
    rig_init(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    rig_append(&r, l, 500, 10); /* hot from here on */
    cr_assert_eq(race(cut, append, append_missed), 0);
    log_close(l);
    rig_fini(&r);
}

static bool wanted, told;

static void hw_moved(struct log_watch *w, struct log *x)
{
    (void)w;
    (void)x;
    told = told || ALOADX(&wanted);
}

static void want(void)
{
    ASTORE(&wanted, true);
    fence_publish();
    seen = log_hw(l);
}

static void move(long i)
{
    log_set_hw(l, i);
}

static bool move_missed(long i)
{
    bool missed = !told && seen < MIN_OF((int64_t)i, log_end(l)); /* a fast machine gets that far */

    ASTORE(&wanted, false);
    told = false;
    return missed;
}

/* tier: slow */
Test(publish, a_high_watermark_is_told_or_seen)
{
    struct log_watch w = {hw_moved};

    rig_init(&r);
    l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
    batch_begin(&r.b, 1);
    for (unsigned i = 0; i < 3000000; i++) {
        int64_t base;

        batch_add(&r.b, 1, slice_str("k"), slice_str("v"));
        if (r.b.count == 10000) {
            cr_assert_eq(log_append(l, &r.b, &base), 0);
            batch_begin(&r.b, 1);
        }
    }
    log_set_replicated(l, true, 0);
    log_set_hw_watch(l, &w);
    cr_assert_eq(race(want, move, move_missed), 0);
    log_set_hw_watch(l, NULL);
    log_close(l);
    rig_fini(&r);
}
