/* Resolves security.trust_loopback: with `auto`, local clients are trusted until a user gets a password.
 *
 * A starting node may not know the users for a long time, for example without a majority. It therefore keeps
 * the last answer in its data directory. */
#ifndef GM_SERVER_LOOPBACK_TRUST_H
#define GM_SERVER_LOOPBACK_TRUST_H

#include "server/common/context.h"

void loopback_trust_load(struct server *s); /* before any listener opens */
/* Call after users or options have changed. `is_current`: the topology is at least as new as this start.
 * May block. */
void loopback_trust_update(struct server *s, bool is_current);

#endif
