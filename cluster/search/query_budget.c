/* A timeout counts CPU time, so that a busy machine slows queries down instead of failing them. */
#include "base/clock.h"
#include "base/memory_budget.h"
#include "cluster/search/private.h"
#include "io/blocking.h"

enum { SLOW_US = 5000, EXTRA_THREADS_MAX = 64 };

/* Fast queries must not wait behind slow ones. */
static void take_own_thread(struct query_budget *b)
{
    b->has_own_thread = ++b->service->slow_queries <= EXTRA_THREADS_MAX;
    if (b->has_own_thread)
        bg_set_blocked(true);
    else
        b->service->slow_queries--;
}

/* Reading the CPU time is a system call, which a short query avoids. */
static bool has_timed_out(struct query_budget *b, uint64_t elapsed_us)
{
    uint64_t limit_us = (uint64_t)b->timeout_ms * 1000;

    if (limit_us == 0 || elapsed_us < limit_us / 64)
        return false;
    if (b->cpu_start_us == 0)
        b->cpu_start_us = clock_thread_cpu_us();
    return elapsed_us >= limit_us && clock_thread_cpu_us() - b->cpu_start_us >= limit_us;
}

static void check(struct search_meter *m)
{
    struct query_budget *b = CONTAINER_OF(m, struct query_budget, source.meter);
    uint64_t elapsed_us = clock_mono_us() - b->began_us;

    if (elapsed_us > SLOW_US && !b->has_own_thread)
        take_own_thread(b);
    if (b->service->is_stopping)
        search_fail(&m->error, SEARCH_STOPPING);
    else if (b->task != NULL && b->task->is_cancelled)
        search_fail(&m->error, "ERR the query was cancelled");
    else if (budget_request_is_exhausted())
        search_fail(&m->error, "OOM not enough memory for this query");
    else if (has_timed_out(b, elapsed_us))
        search_fail(&m->error, "Timeout limit was reached");
}

void query_budget_begin(struct query_budget *b, struct search_service *s)
{
    *b = (struct query_budget){.source.meter.check = check, .service = s, .began_us = clock_mono_us()};
    budget_request_begin();
}

void query_budget_limit(struct query_budget *b, const struct search_task *t)
{
    /* A cursor's rows are all computed at the start, whereas Redis times each read. */
    enum { CURSOR_FACTOR = 20 };
    const struct search_request *r = t->request;
    int64_t ms = r == NULL            ? 0
                 : r->timeout_ms >= 0 ? r->timeout_ms
                                      : (int64_t)t->timeout_ms * (r->with_cursor ? CURSOR_FACTOR : 1);

    b->task = t;
    b->timeout_ms = ms == 0 || ms > SEARCH_TIMEOUT_MAX_MS ? SEARCH_TIMEOUT_MAX_MS : (uint32_t)ms;
    b->began_us = clock_mono_us();
    b->cpu_start_us = 0;
}

void query_budget_end(struct query_budget *b)
{
    budget_request_end();
    if (b->has_own_thread) {
        bg_set_blocked(false);
        b->service->slow_queries--;
    }
}
