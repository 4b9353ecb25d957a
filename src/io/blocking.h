/* Lets other threads take over the work of a thread that is blocked for an unknown time. */
#ifndef GM_IO_BLOCKING_H
#define GM_IO_BLOCKING_H

#include <stdbool.h>

struct bg_job;
struct worker;
struct workers;

/* A background job that is blocked does not count against the threads of its class. Calls come in pairs;
 * they do nothing on other threads. */
void bg_set_blocked(bool blocked);
/* Moves a job that has not started to BG_EXPEDITED. */
void bg_expedite(struct workers *ws, struct bg_job *job);

/* Makes `w` the calling thread's worker. The caller ensures that only one thread at a time acts as it. */
void worker_set_current(struct worker *w);
/* Wakes the worker from its poll. Any thread. */
void worker_interrupt_poll(struct worker *w);

#endif
