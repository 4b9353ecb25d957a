/* Measures the CPU time of each event loop iteration of workers and data threads. An iteration that exceeds the
 * bound is logged with its most expensive handler.
 *
 * It is on in debug builds. The environment variable GOMSG_TEST_LOOP_CPU_MS sets the bound in any build, and 0
 * turns it off. Each call then costs one branch. */
#ifndef GM_IO_LOOP_WATCH_H
#define GM_IO_LOOP_WATCH_H

#include <stdint.h>

#include "base/check.h"

extern uint64_t loop_watch_bound_us; /* 0: off. Constant after loop_watch_init */

void loop_watch_init(void); /* before the first worker starts */
void loop_watch_switch(const char *kind, const char *name, uintptr_t function);
void loop_watch_begin_iteration(void);
void loop_watch_end_iteration(void);

/* The thread's time belongs to this handler until the next one is named. Both strings are static, and `name` is
 * evaluated only while the measurement is on. */
#define LOOP_WATCH(kind, name)                                                                               \
    (GM_UNLIKELY(loop_watch_bound_us != 0) ? loop_watch_switch(kind, name, 0) : (void)0)
/* The same for a handler that is known only by its address. */
#define LOOP_WATCH_FUNCTION(kind, function)                                                                  \
    (GM_UNLIKELY(loop_watch_bound_us != 0) ? loop_watch_switch(kind, NULL, (uintptr_t)(function)) : (void)0)

#endif
