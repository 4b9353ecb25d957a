/* The node's memory budget. It covers partial requests, values, output and caches, so that clients get errors
 * before the kernel kills the process.
 *
 * Usage is the anonymous resident memory, sampled ten times a second. Between samples, the allocator
 * (mem.c) and growing buffers (buf.c) report what they hand out. Near the limit this causes a measurement,
 * releases freed pages, and marks the running request as exhausted, which stops its response.
 *
 * Work that cannot stop halfway, such as a write, claims its memory first if that is BUDGET_LARGE or more.
 * Other threads cannot claim the same memory until the request has allocated it or ended.
 *
 * Any thread. */
#ifndef GM_BASE_MEMORY_BUDGET_H
#define GM_BASE_MEMORY_BUDGET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define BUDGET_LARGE (64u << 10)

/* The minimum of physical memory and the process's cgroup limits (v1 and v2). */
uint64_t budget_of_system(void);
/* Sets the limit in bytes. 0 means the system's memory less a reserve for the kernel. */
void budget_set(uint64_t bytes);
void budget_sample(void);
uint64_t budget_limit(void);
uint64_t budget_data_limit(void); /* above it, memory is short */
uint64_t budget_used(void);

/* Seven eighths are used (with much memory, all but 1 GiB). Requests that add data are rejected; the rest is
 * reserved for requests and replies. */
bool budget_is_short(void);
/* Half of that reserve is used too. Even new state for readers, such as a new group, is rejected. */
bool budget_is_spent(void);
/* The limit is exceeded. Even existing objects may not grow, for example a group by new members. */
bool budget_is_exceeded(void);
/* Claims n bytes before allocating them, for stored data or for temporary use. Returns false and claims
 * nothing if they do not fit. */
bool budget_claim_data(uint64_t n);
bool budget_claim(uint64_t n);
/* Counts an allocation that can no longer be rejected. */
void budget_charge(uint64_t n);
/* Whether budget_claim would succeed. */
bool budget_has_room(uint64_t n);
/* Adds memory that the process uses without having it mapped, or removes it if negative. */
void budget_add_unmapped(int64_t n);

/* ---- requests ----
 *
 * A dispatcher brackets the work that this thread does for a request. An inner bracket, as when a long
 * script serves other connections, also ends the outer one. */

void budget_request_begin(void);
void budget_request_end(void);
/* One of its allocations has reached the limit. Stays true until the request ends. */
bool budget_request_is_exhausted(void);
/* Whether n bytes need a claim. Small amounts add up, as in a transaction, so they need one once the request
 * has allocated a MiB. */
bool budget_must_claim(uint64_t n);
/* Claims stored data for a write that was admitted, if it needs a claim. A small amount may use the reserve,
 * so that a transaction or script does not stop halfway. */
bool budget_claim_admitted(uint64_t n);
/* Sets how much the request will allocate after its last claim. Its claims leave room for that. */
void budget_request_set_deferred(uint64_t n);
/* To continue on another thread: detach returns the bytes that are claimed but not yet allocated. Pass them
 * once to resume, which replaces begin, or to abandon. */
uint64_t budget_request_detach(void);
void budget_request_resume(uint64_t reserved);
void budget_request_abandon(uint64_t reserved);

/* ---- for the allocator ---- */

#define BUDGET_METER_STEP (256u << 10)

extern _Thread_local uint64_t budget_unreported;
void budget_report_allocations(void);

/* Call before this thread starts to use n more bytes. */
static inline void budget_meter(uint64_t n)
{
    budget_unreported += n;
    if (__builtin_expect(budget_unreported >= BUDGET_METER_STEP, 0))
        budget_report_allocations();
}

#endif
