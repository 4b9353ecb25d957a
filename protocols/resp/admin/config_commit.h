/* Delays the reply to CONFIG SET until every unfenced node has the cluster-wide options that it has changed. An
 * earlier OK could be undone by a failed proposal, or by an older change from another node that commits later. */
#ifndef GM_RESP_ADMIN_CONFIG_COMMIT_H
#define GM_RESP_ADMIN_CONFIG_COMMIT_H

#include "protocols/resp/exec.h"

/* Sets x->config_waiter, unless the command may not block. */
void config_commit_begin(struct exec *x);
/* Follows every config_commit_begin. True: the command is blocked and is answered later, which needs `may_reply`. */
bool config_commit_end(struct exec *x, bool may_reply);

#endif
