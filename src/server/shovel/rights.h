/* What the owner of a shovel or upstream may connect to. Any thread. */
#ifndef GM_SERVER_SHOVEL_RIGHTS_H
#define GM_SERVER_SHOVEL_RIGHTS_H

#include "server/shovel/shovel.h"
#include "server/shovel/uri.h"

/* Why the owner has permanently lost all rights, or NULL. */
const char *shovel_owner_problem(const struct shovel_owner *owner);
bool shovel_owner_administers(const struct topology *v, const struct shovel_owner *owner);
/* The principal of a connection to this cluster. Empty: it has all rights. */
struct slice shovel_local_principal(const struct shovel_owner *owner, const struct shovel_uri *uri);
/* Whether the owner may use the URI, and read the queue there if one is given. Appends a refusal to `why`. */
bool shovel_may_use(const struct topology *v, const struct shovel_owner *owner, const struct shovel_uri *uri,
                    struct slice queue, struct buf *why);

#endif
