/* Inline mail is delivered by the posting worker's thread if the receiving worker is asleep.
 *
 * At low request rates, waking a thread costs more than the work that it then does. A worker therefore unlocks
 * its event loop while it polls. At the end of its own iteration, the poster locks that loop and acts as its
 * worker: it delivers the mail, runs the hooks and writes the output. Input, timers and closed connections are
 * left to the worker's own thread. Only one thread at a time acts as a worker, and mail stays in order. */
#ifndef GM_IO_INLINE_MAIL_H
#define GM_IO_INLINE_MAIL_H

#include "io/worker.h"

/* Like worker_post, from any thread. The handler and the hooks that it adds must be short, must not keep
 * state in thread-local variables, and must not post the same mail again in order to yield. */
void worker_post_inline(struct worker *to, struct mail *m);

/* When the calling worker delivers the inline mail of its current iteration. The last of these values that was
 * requested applies. */
enum inline_timing { INLINE_AFTER_OUTPUT, INLINE_BEFORE_OUTPUT, INLINE_NEVER };
void worker_request_inline_timing(enum inline_timing timing); /* does nothing on other threads */

/* For a thread that is no worker. After the first call, its inline mail wakes nobody. The second call delivers that
 * mail on this thread where it may, and wakes the other receivers. It must hold no lock then, and no handler may
 * wait for it. */
void inline_mail_collect(void);
void inline_mail_dispatch(bool may_deliver);

/* Before workers_start. Only workers that allow it deliver each other's mail. */
void worker_allow_inline_mail(struct worker *w);

#endif
