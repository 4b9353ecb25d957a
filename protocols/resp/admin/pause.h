/* CLIENT PAUSE: suspends all commands, or only writes, for a time. Each batch of commands is checked before
 * it runs. A paused session is parked in its worker's list until the pause expires or CLIENT UNPAUSE notifies
 * every worker. CLIENT PAUSE does not affect the control socket. Runs on the session's worker. */
#ifndef GM_RESP_ADMIN_PAUSE_H
#define GM_RESP_ADMIN_PAUSE_H

#include "partition/pause.h"
#include "protocols/resp/session.h"

#define PAUSED_BY_CLIENT (PAUSED_CLIENT_WRITES | PAUSED_CLIENT_READS)

static inline bool pause_is_on(const struct resp_front *f)
{
    return GM_UNLIKELY(((*f->pauses & (PAUSED_BY_CLIENT | PAUSED_EXCLUSIVE_COMMAND)) |
                        __atomic_load_n(&f->nested_loop, __ATOMIC_RELAXED)) != 0);
}
/* The number of leading requests that need not wait for a pause or a long command (nested_loop.h). */
uint32_t pause_runnable(struct session *s, const struct request *q, uint32_t n);
/* Whether CLIENT PAUSE is in effect. */
bool pause_by_client(const struct resp_front *f);
/* Parks the session. Its input resumes after the pause. */
void pause_wait(struct session *s);
void pause_forget(struct session *s); /* the session is closing */
static inline bool pause_waits(const struct session *s)
{
    return list_linked(&s->paused);
}
/* Stops new commands on all workers. To be sure that running ones have finished, the caller must post a mail
 * to each worker. Returns false if another hold is active. */
bool pause_hold(struct resp_front *f);
void pause_release(struct resp_front *f);
/* Rechecks all parked sessions. */
void pause_wake_all(struct resp_front *f);
void pause_worker_init(struct resp_worker *w);

#endif
