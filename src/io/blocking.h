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
/* Like bg_submit with BG_FREE, but on separate threads: the job runs even if a stalled disk blocks all others. */
void bg_submit_urgent(struct workers *ws, struct bg_job *job);
/* The same for the queries of clients, which must not delay the node's own jobs. */
void bg_submit_query(struct workers *ws, struct bg_job *job);
/* Moves a job that has not started to a further set of threads, where it cannot block the urgent jobs. */
void bg_expedite(struct workers *ws, struct bg_job *job);

/* Makes `w` the calling thread's worker. The caller ensures that only one thread at a time acts as it. */
void worker_set_current(struct worker *w);
/* Wakes the worker from its poll. Any thread. */
void worker_interrupt_poll(struct worker *w);

#endif
