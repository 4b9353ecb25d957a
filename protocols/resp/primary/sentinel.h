/* Sentinel in primary mode (docs/redis/sentinel.md): every node tells clients where the primary is.
 *
 * A connection to a Sentinel port is an ordinary session with `sentinel_port` set, which limits it to a
 * Sentinel's commands. Discovery without a login leaves it unauthenticated.
 *
 * Call on the session's worker unless noted. */
#ifndef GM_RESP_PRIMARY_SENTINEL_H
#define GM_RESP_PRIMARY_SENTINEL_H

#include "protocols/resp/exec.h"

/* ---- listeners; any thread ---- */

enum { SENTINEL_SETTING_MAX = 40 };

/* For a listener whose `arg` is the front. */
const struct conn_ops *sentinel_conn_ops(const struct resp_front *f);
/* The name of the topology setting with a node's Sentinel address: "HOST:PORT", or ":PORT" for its Redis host. */
const char *sentinel_address_setting(uint32_t node, bool tls, char name[SENTINEL_SETTING_MAX]);

/* ---- commands ---- */

bool sentinel_port_has(const struct command *c);
/* Whether the command is unknown to this session. The Redis port has SENTINEL only in primary mode. */
static inline bool sentinel_hides(const struct session *s, const struct command *c)
{
    if (GM_UNLIKELY(s->sentinel_port))
        return !sentinel_port_has(c);
    return GM_UNLIKELY(c->id >= COMMAND_SENTINEL && c->id <= COMMAND_SENTINEL_HELP) &&
           !partitions_in_primary_mode(s->w->front->o.partitions);
}
/* The session is on a Sentinel port, and discovery needs neither a login nor permissions. */
bool sentinel_is_public(const struct session *s);
/* Authorizes a command on a Sentinel port. Returns true after writing an error. */
bool sentinel_port_refuse(struct exec *x);
/* ROLE and INFO on a Sentinel port. */
void sentinel_reply_role(struct exec *x);
void sentinel_reply_info(struct exec *x);

/* ---- events ---- */

/* Whether only the server may publish on this channel. */
bool sentinel_owns_channel(const struct resp_front *f, struct slice channel);
/* The session uses this node as a Sentinel, on any port, so a deposed primary keeps it connected. */
bool sentinel_is_client(struct session *s);
/* Publishes events for what has changed since the last call. Worker 0. */
void sentinel_announce_changes(struct resp_front *f);
/* Makes worker 0 call it. Any thread, while the workers run. */
void sentinel_topology_changed(struct resp_front *f);

#endif
