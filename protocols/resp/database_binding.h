/* Binds a session to one database, by its user (kv.databases) or else by its listener (security.listeners).
 *
 * A bound session sees a server that has only that database, under index 0 and under its own index. An
 * application can therefore move to it from a Redis server of its own without a change.
 *
 * On the session's worker. */
#ifndef GM_RESP_DATABASE_BINDING_H
#define GM_RESP_DATABASE_BINDING_H

#include "config/database_settings.h"
#include "protocols/resp/swapdb.h"

struct exec;

static inline bool session_is_bound(const struct session *s)
{
    return GM_UNLIKELY(s->binding != 0);
}

/* The index of the database that the session means by `index`, or -1 if it is bound to another. */
static inline int64_t binding_resolve(const struct session *s, int64_t index)
{
    if (!session_is_bound(s))
        return index;
    return index == 0 || index == s->binding - 1 ? s->binding - 1 : -1;
}

/* After the session's user has changed. If its binding changes too, this selects its database 0. */
void binding_update(struct session *s);
/* Closes the connection if kv.databases has changed, and now binds the session differently. */
void binding_check(struct session *s);
static inline void binding_check_if_changed(struct session *s)
{
    if (GM_UNLIKELY(s->checked_databases != config_databases(s->w->front->o.config)))
        binding_check(s);
}
/* Replaces a command's database index by binding_resolve. False: an error was written. */
bool binding_resolve_argument(struct exec *x, int64_t *index);
/* For a bound session: true after answering a command that would reach other databases. */
bool binding_refuse(struct exec *x);

/* The limit and the policy that apply to the selected database. Without a session, the server's. */
struct database_setting selected_memory_settings(const struct config *cfg, const struct session *s);
/* Whether CONFIG SET must leave the server's memory limit, eviction policy and ack level alone, because
 * the session would take them for those of its database. `s` may be NULL. */
bool session_has_own_settings(const struct session *s);

#endif
