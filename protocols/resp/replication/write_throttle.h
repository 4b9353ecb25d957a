/* Stops reading from a client whose writes outrun the replicas (partition/replica_lag_throttle.h). Replies are not
 * delayed. On the session's worker. */
#ifndef GM_RESP_REPLICATION_WRITE_THROTTLE_H
#define GM_RESP_REPLICATION_WRITE_THROTTLE_H

struct partition;
struct session;

void write_throttle_check(struct session *s, struct partition *p); /* after a write to p */
void write_throttle_cancel(struct session *s);                     /* the connection is closed */

#endif
