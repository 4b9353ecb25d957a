/* Applies what CONFIG SET has collected, as one change (config/change.h).
 *
 * If it needs the cluster, nothing applies before its command commits, and the reply waits for every unfenced
 * node. The CONFIG SETs of one EXEC then form a single change, which the first of them commits. */
#ifndef GM_RESP_ADMIN_CONFIG_COMMIT_H
#define GM_RESP_ADMIN_CONFIG_COMMIT_H

#include "config/change.h"
#include "protocols/resp/exec.h"

/* Validated values. */
struct config_values {
    struct config_change options;
    struct buf parameters; /* lslices: name, value; for this node, and in the order of the commands */
    struct buf shared;     /* the same for all nodes (primary/shared_parameters.h) */
};
void config_values_add(struct config_values *v, const struct config_values *later);
void config_values_fini(struct config_values *v);
bool config_values_need_cluster(const struct config_values *v);

/* Applies the values, which it takes, then sets requirepass unless password.data is NULL, and replies. */
void config_commit(struct exec *x, struct config_values *values, struct slice password);

#endif
