/* A command that takes long on its worker: a script, or DEBUG SLEEP. It cannot be put down and taken up
 * again, so the worker's loop turns from within it (worker_serve_others).
 *
 * Clients of other protocols are served in those turns. Commands of RESP on that worker wait, since they would
 * need what the long one has in hand; once a script is busy (busy.h) those of the whole node are looked at and
 * mostly refused. So a worker is away with one command at most. On the session's worker. */
#ifndef GM_RESP_SCRIPTING_NESTED_LOOP_H
#define GM_RESP_SCRIPTING_NESTED_LOOP_H

#include "protocols/resp/exec.h"

/* x has all partitions that its session holds. */
void nested_loop_begin(struct exec *x);
/* A turn for the others, which waits so long for something to do. From then on the command has only the
 * keys of its partitions (partition/key_reservation.h); each of the next three takes their locks again. */
void nested_loop_serve(struct exec *x, unsigned wait_ms);
void away_lock(struct exec *x);
int away_leave(struct exec *x); /* as exec_leave */
void nested_loop_end(struct exec *x);

/* DEBUG SLEEP outside of scripts: commands of the whole node wait meanwhile. */
void nested_loop_sleep(struct exec *x, uint64_t us);

/* What becomes of a session's next commands while some worker is away. */
enum nested_loop_verdict { NESTED_LOOP_RUN, NESTED_LOOP_WAIT, NESTED_LOOP_BUSY };
enum nested_loop_verdict nested_loop_verdict(const struct session *s);

/* For mail whose delivery is taken to mean that no command runs on the worker. True: one does, and the mail
 * comes again behind it. */
bool nested_loop_defers(struct resp_worker *w, struct mail *m);

#endif
