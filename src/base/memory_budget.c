#include "base/memory_budget.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/cgroup.h"
#include "base/check.h"
#include "base/mem.h"

static struct {
    uint64_t limit, data_limit; /* 0: not set yet */
    uint64_t seen;              /* at the last sample */
    uint64_t claimed;           /* since then */
    uint64_t upper_bound;       /* the last measurement plus all allocations since, even freed ones */
    uint64_t reserved;          /* claimed by running requests, and not yet allocated */
    uint64_t unmapped;
} budget; /* all atomic */

static _Thread_local struct {
    bool running, exhausted;
    uint64_t reserved; /* its part of budget.reserved */
    uint64_t filling;  /* the last reported allocations, whose pages may not be resident yet */
    uint64_t deferred; /* see budget_request_set_deferred */
    uint64_t reported; /* all of its reported allocations */
} request;

_Thread_local uint64_t budget_unreported;

#define RESERVE_FROM (UINT64_C(1) << 20)
#define NEGLIGIBLE 128u /* less than this is covered by the estimate for a command and its arguments */
#define MARGIN (UINT64_C(5) << 20) /* each half holds a huge page; see budget_claim_admitted */

#define LOAD(x) __atomic_load_n(&(x), __ATOMIC_RELAXED)
#define STORE(x, v) __atomic_store_n(&(x), (v), __ATOMIC_RELAXED)

/* ---- system limits ---- */

uint64_t budget_of_system(void)
{
    uint64_t physical = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t limit = cgroup_read_limits("").memory_bytes;

    return MIN_OF(physical, limit);
}

/* ---- usage ---- */

/* Resident bytes, excluding file-backed pages. Costs one pread of 2 us. */
static uint64_t resident(void)
{
    static int fd = -2; /* atomic; never closed */
    unsigned long size, pages, of_files;
    char text[128];
    int at = LOAD(fd), none = -2;
    ssize_t n;

    if (at == -2) {
        at = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
        if (!__atomic_compare_exchange_n(&fd, &none, at, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED)) {
            if (at >= 0)
                close(at);
            at = none;
        }
    }
    n = at < 0 ? -1 : pread(at, text, sizeof(text) - 1, 0);
    if (n <= 0)
        return 0;
    text[n] = '\0';
    if (sscanf(text, "%lu %lu %lu", &size, &pages, &of_files) != 3 || pages < of_files)
        return 0;
    return (uint64_t)(pages - of_files) * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* The allocator keeps freed memory for a second, so release it first if n more bytes would exceed the limit.
 * That is cheap compared with the large request that causes it. */
static uint64_t measure(uint64_t n, uint64_t limit)
{
    uint64_t seen = resident() + LOAD(budget.unmapped);

    if (seen + n > limit) {
        mem_give_back();
        seen = resident() + LOAD(budget.unmapped);
    }
    STORE(budget.upper_bound, seen);
    return seen;
}

static void sample(uint64_t n, uint64_t limit)
{
    uint64_t seen = measure(n, limit);

    STORE(budget.claimed, 0);
    STORE(budget.seen, seen);
}

void budget_set(uint64_t bytes)
{
    uint64_t system = budget_of_system();

    if (bytes == 0)
        bytes = system - MIN_OF(system / 8, (uint64_t)2 << 30);
    STORE(budget.data_limit, bytes - MIN_OF(bytes / 8, (uint64_t)1 << 30));
    STORE(budget.limit, bytes);
    budget_sample();
}

void budget_sample(void)
{
    sample(0, LOAD(budget.data_limit));
}

uint64_t budget_limit(void)
{
    return LOAD(budget.limit);
}

uint64_t budget_data_limit(void)
{
    return LOAD(budget.data_limit);
}

uint64_t budget_used(void)
{
    return LOAD(budget.seen) + LOAD(budget.claimed);
}

bool budget_is_short(void)
{
    uint64_t limit = LOAD(budget.data_limit);

    return limit != 0 && LOAD(budget.seen) > limit; /* claimed memory may already be freed */
}

bool budget_is_spent(void)
{
    return budget_is_short() && LOAD(budget.seen) > LOAD(budget.data_limit) / 2 + LOAD(budget.limit) / 2;
}

bool budget_is_exceeded(void)
{
    return budget_is_short() && LOAD(budget.seen) > LOAD(budget.limit);
}

/* ---- claims ---- */

/* Leaves a margin for unreported allocations, and for huge pages, which become resident 2 MiB at a time. */
static uint64_t request_limit(void)
{
    uint64_t limit = LOAD(budget.limit);

    return limit - MIN_OF(limit / 12, MARGIN);
}

static uint64_t reserved_by_others(void)
{
    return LOAD(budget.reserved) - request.reserved;
}

static void set_reserved(uint64_t n)
{
    if (n != request.reserved)
        __atomic_add_fetch(&budget.reserved, n - request.reserved, __ATOMIC_RELAXED);
    request.reserved = n;
}

static bool fits(uint64_t n, uint64_t limit)
{
    if (n >= BUDGET_LARGE)
        n += reserved_by_others();
    n += request.deferred;
    if (limit == 0 || MAX_OF(budget_used(), LOAD(budget.upper_bound)) + n <= limit)
        return true;
    sample(n, limit);
    return budget_used() + n <= limit;
}

/* Successive checks of a request estimate the same memory, so it reserves only its largest claim. */
static bool claim(uint64_t n, uint64_t limit)
{
    if (!fits(n, limit))
        return false;
    budget_charge(n);
    if (request.running && n >= RESERVE_FROM && n > request.reserved) {
        set_reserved(n);
        request.filling = 0;
    }
    return true;
}

bool budget_claim(uint64_t n)
{
    return claim(n, request_limit());
}

bool budget_claim_data(uint64_t n)
{
    return claim(n, LOAD(budget.data_limit));
}

bool budget_has_room(uint64_t n)
{
    return fits(n, request_limit());
}

void budget_charge(uint64_t n)
{
    __atomic_add_fetch(&budget.claimed, n, __ATOMIC_RELAXED);
}

void budget_add_unmapped(int64_t n)
{
    __atomic_add_fetch(&budget.unmapped, (uint64_t)n, __ATOMIC_RELAXED);
    if (n > 0)
        budget_meter((uint64_t)n);
}

/* ---- requests ---- */

void budget_request_begin(void)
{
    request.running = true;
}

void budget_request_end(void)
{
    set_reserved(0);
    request.deferred = request.reported = 0;
    request.running = request.exhausted = false;
}

bool budget_request_is_exhausted(void)
{
    return request.exhausted;
}

bool budget_must_claim(uint64_t n)
{
    return n >= (request.reported >= RESERVE_FROM ? NEGLIGIBLE : BUDGET_LARGE);
}

/* An earlier claim of the request may have fitted exactly, and its last huge page then lies in the margin.
 * This claim may touch another one, so it leaves the other half of the margin free. */
bool budget_claim_admitted(uint64_t n)
{
    uint64_t limit = budget_limit() - (budget_limit() - request_limit()) / 2;

    return !budget_must_claim(n) || (n < BUDGET_LARGE ? claim(n, limit) : budget_claim_data(n));
}

void budget_request_set_deferred(uint64_t n)
{
    request.deferred = request.running ? n : 0;
}

uint64_t budget_request_detach(void)
{
    uint64_t reserved = request.reserved;

    request.reserved = 0;
    return reserved;
}

void budget_request_resume(uint64_t reserved)
{
    request.running = true;
    request.reserved += reserved;
    request.filling = 0;
}

void budget_request_abandon(uint64_t reserved)
{
    CHECK(__atomic_fetch_sub(&budget.reserved, reserved, __ATOMIC_RELAXED) >= reserved);
}

void budget_report_allocations(void)
{
    uint64_t n = budget_unreported, limit = request_limit(), seen;
    int saved_errno = errno;

    budget_unreported = 0;
    set_reserved(request.reserved - MIN_OF(request.reserved, request.filling));
    request.filling = n;
    request.reported += request.running ? n : 0;
    /* The allocator's size classes add up to a quarter. */
    if (limit == 0 ||
        __atomic_add_fetch(&budget.upper_bound, n + n / 4, __ATOMIC_RELAXED) + request.deferred <= limit)
        return;
    seen = measure(n + request.deferred, limit);
    if (seen > limit) /* a burst of small requests must not go on until the next sample */
        STORE(budget.seen, seen);
    if (seen + n + request.deferred > limit)
        request.exhausted = request.running;
    __atomic_add_fetch(&budget.upper_bound, n, __ATOMIC_RELAXED);
    errno = saved_errno;
}
