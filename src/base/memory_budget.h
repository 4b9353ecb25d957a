/* The node's memory budget. It covers partial requests, values, output and caches, so that clients get errors
 * before the kernel kills the process.
 *
 * Usage is the anonymous resident memory, sampled ten times a second. A large allocation (BUDGET_LARGE or
 * more) is claimed first and counts until the next sample includes it. Small requests therefore cost nothing,
 * and large ones cannot exceed the limit between samples.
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

#endif
