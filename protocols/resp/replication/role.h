/* This node's replication role as reported to Redis clients (cmd_role.c): master of the partitions it leads,
 * with their followers as replicas. Any worker. */
#ifndef GM_RESP_REPLICATION_ROLE_H
#define GM_RESP_REPLICATION_ROLE_H

#include "protocols/resp/session.h"

struct role_follower {
    uint32_t node;
    char host[256];
    uint16_t port;
    uint64_t lag_ms; /* its largest lag over those partitions */
    int64_t offset;  /* sum of its offsets in the main logs led here */
};
struct role_followers {
    struct role_follower *list; /* the caller frees it */
    uint32_t count;
};
struct role_followers role_followers(struct session *s);
/* The sum of the end offsets of the main logs that the client's address serves. */
int64_t role_offset(const struct session *s);
/* What ROLE, INFO and HELLO report to this client. */
bool role_is_replica(const struct session *s);
/* The `role` line of INFO and, on a replica, the lines about its primary. */
void role_describe(struct session *s, struct buf *out);

#endif
