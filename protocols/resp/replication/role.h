/* What this node is in replication, as Redis' clients ask for it (cmd_role.c): a master of what it leads,
 * with the nodes that follow there. Any worker. */
#ifndef GM_RESP_REPLICATION_ROLE_H
#define GM_RESP_REPLICATION_ROLE_H

#include "protocols/resp/session.h"

struct role_follower {
    uint32_t node;
    char host[256];
    uint16_t port;
    uint64_t lag_ms; /* since it had everything of all of them */
    int64_t offset;  /* the sum of what it has of the main logs led here */
};
struct role_followers {
    struct role_follower *list; /* the caller's to free */
    uint32_t count;
};
struct role_followers role_followers(struct session *s);
/* The sum of the main logs led here. */
int64_t role_offset(const struct resp_front *f);

#endif
