/* A MIGRATE under way (cmd_migrate.c). */
#ifndef GM_RESP_REPLICATION_MIGRATE_H
#define GM_RESP_REPLICATION_MIGRATE_H

#include "protocols/resp/session.h"

/* Cancels it when the session closes or the resumed command is rejected. Keys in flight may end up on both
 * servers. */
void migrate_abandon(struct session *s);
/* Whether it has paused all other commands (pause_hold). */
bool migrate_holds(const struct session *s);

#endif
