/* What replication and forwarded requests need of commits, beyond log.h. */
#ifndef GM_LOG_COMMIT_WAITERS_H
#define GM_LOG_COMMIT_WAITERS_H

#include "log/log.h"

/* Like log_commit_add, but at ack level quorum whatever the log's own level. */
void log_commit_add_quorum(struct log_commit *c, struct log *l, int64_t end);
/* Whether a commit waits for replicas. The watch of a main log is called when this becomes true. Any thread. */
bool log_has_commit_waiters(struct log *l);

#endif
