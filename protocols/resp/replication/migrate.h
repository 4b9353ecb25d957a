/* A MIGRATE under way (cmd_migrate.c). */
#ifndef GM_RESP_REPLICATION_MIGRATE_H
#define GM_RESP_REPLICATION_MIGRATE_H

#include "protocols/resp/session.h"

/* The session goes away, or the command is refused when it comes again. What is on its way may arrive, and is here, too. */
void migrate_abandon(struct session *s);
/* All other commands wait for it (pause_hold). */
bool migrate_holds(const struct session *s);

#endif
