/* MONITOR: connections that are shown the commands of all clients, as https://redis.io/commands/monitor has
 * them.
 *
 * A command that ran is made into one line, counted, and mailed to the workers that have such connections;
 * who does not read is closed as a subscriber is. Nobody asks whether there are any: while there are, every
 * command is one that exec.c looks at (resp_front.look_ns). Any worker. */
#ifndef GM_RESP_ADMIN_MONITOR_H
#define GM_RESP_ADMIN_MONITOR_H

#include "protocols/resp/exec.h"

static inline bool monitor_wanted(const struct resp_front *f)
{
    return GM_UNLIKELY(__atomic_load_n(&f->monitors, __ATOMIC_RELAXED) != 0);
}
/* Shows a command, whatever its flags say. */
void monitor_show(struct exec *x);
/* On the session's worker: it is shown no more. */
void monitor_end(struct session *s);
static inline bool monitor_is(const struct session *s)
{
    return list_linked(&s->monitoring);
}

#endif
