/* CLIENT PAUSE: for a while clients wait with all commands, or with those that change something. A batch of
 * commands is looked at before it runs; who has to wait is parked in its worker's list until the time is over
 * or CLIENT UNPAUSE mails every worker. Who came over the control socket never waits. On the session's
 * worker. */
#ifndef GM_RESP_ADMIN_PAUSE_H
#define GM_RESP_ADMIN_PAUSE_H

#include "protocols/resp/session.h"

enum pause_mode { PAUSE_NONE, PAUSE_WRITE, PAUSE_ALL };
#define PAUSE_HELD 4u /* with any of them: nothing runs at all until pause_let_go */

static inline bool pause_is_on(const struct resp_front *f)
{
    return GM_UNLIKELY((__atomic_load_n(&f->pause_mode, __ATOMIC_RELAXED) |
                        __atomic_load_n(&f->away, __ATOMIC_RELAXED)) != 0);
}
/* How many of these requests, from the first on, need not wait, for a pause or for a long command (nested_loop.h). */
uint32_t pause_lets_run(struct session *s, const struct request *q, uint32_t n);
/* By CLIENT PAUSE. */
bool pause_is_ordered(const struct resp_front *f);
/* By CLIENT PAUSE, or by who holds all commands. */
bool pause_is_asked(const struct resp_front *f);
/* The session waits: its input is paused and goes on behind the pause. */
void pause_wait(struct session *s);
void pause_forget(struct session *s); /* it goes away */
static inline bool pause_waits(const struct session *s)
{
    return list_linked(&s->paused);
}
/* From now on no command begins, on whatever worker; who wants to know that none runs any more visits each by
 * mail. False: somebody else holds them. */
bool pause_hold(struct resp_front *f);
/* Any thread. One that asks when it has its partitions, and hears no, is over before whoever holds them next has those. */
static inline bool pause_holds_all(const struct resp_front *f)
{
    return __atomic_load_n(&f->pause_mode, __ATOMIC_SEQ_CST) & PAUSE_HELD;
}
void pause_let_go(struct resp_front *f);
/* All that wait are looked at again. */
void pause_wake_all(struct resp_front *f);
void pause_worker_init(struct resp_worker *w);

#endif
