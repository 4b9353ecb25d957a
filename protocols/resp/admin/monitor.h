/* MONITOR (https://redis.io/commands/monitor): streams the commands of all clients to a connection.
 *
 * Each executed command is formatted into one reference-counted line and posted to the workers that have
 * monitors. A slow monitor is closed like a slow subscriber. The fast path does not test for monitors: while
 * any exist, exec.c inspects every command (resp_front.look_ns). Any worker. */
#ifndef GM_RESP_ADMIN_MONITOR_H
#define GM_RESP_ADMIN_MONITOR_H

#include "protocols/resp/exec.h"

static inline bool monitor_wanted(const struct resp_front *f)
{
    return GM_UNLIKELY(__atomic_load_n(&f->monitors, __ATOMIC_RELAXED) != 0);
}
/* Sends a command to the monitors, regardless of its flags. */
void monitor_show(struct exec *x);
/* Stops monitoring. Call on the session's worker. */
void monitor_end(struct session *s);
static inline bool monitor_active(const struct session *s)
{
    return list_linked(&s->monitoring);
}

#endif
