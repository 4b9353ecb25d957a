/* A node that starts without a valid log manifest or commit journal, or with a manifest that is older than its
 * Raft state, cannot tell which data it lacks. The file `incomplete` records this across restarts. While it
 * exists, the node registers as after a power failure, and the controller does not rely on its replicas alone
 * (rule 19, cluster-wide power failure). */
#ifndef GM_SERVER_LOST_MANIFEST_H
#define GM_SERVER_LOST_MANIFEST_H

#include <stdbool.h>

/* The file that detects an old manifest (log/ledger_witness.h). It is copied and lost with the Raft state. */
#define MANIFEST_WITNESS_FILE "raft/ledger-position"

struct server;

/* Whether the data directory belongs to a registered node. Call before the topology is opened. */
bool server_expects_manifest(const struct server *s);
/* Ends that state once no election depends on what this node had before. On the control worker. */
void server_review_lost_manifest(struct server *s);

#endif
