/* SCRAM's verifiers for passwords that are being set in clear:
 *
 *   login_verifiers_new -> login_verifiers_add for each -> login_verifiers_derive, which ends it
 *
 * The command that comes of it is proposed behind the one that sets the passwords. Any thread. */
#ifndef GM_CLUSTER_LOGIN_VERIFIERS_H
#define GM_CLUSTER_LOGIN_VERIFIERS_H

#include "cluster/topology/topology.h"

struct login_verifiers;

/* `adds`: the user keeps the passwords that it has. NULL: the cluster's level knows no verifiers yet. */
struct login_verifiers *login_verifiers_new(const struct topology *v, struct slice user, bool adds);
/* `hash`: what the user will have of this password (topo_verifier.of). Both are copied. */
void login_verifiers_add(struct login_verifiers *d, struct slice hash, struct slice password);
/* Takes milliseconds: not on a worker. With `command` NULL it only frees, anywhere. */
void login_verifiers_derive(struct login_verifiers *d, struct buf *command);

#endif
