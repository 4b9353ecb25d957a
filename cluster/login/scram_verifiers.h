/* Derives SCRAM verifiers for passwords that are set in cleartext:
 *
 *   login_verifiers_new -> login_verifiers_add per password -> login_verifiers_derive, which frees it
 *
 * Propose the resulting command after the one that sets the passwords. Any thread. */
#ifndef GM_CLUSTER_LOGIN_SCRAM_VERIFIERS_H
#define GM_CLUSTER_LOGIN_SCRAM_VERIFIERS_H

#include "cluster/topology/topology.h"

struct login_verifiers;

/* With `adds`, the user keeps its existing passwords. Returns NULL if `v` is NULL. */
struct login_verifiers *login_verifiers_new(const struct topology *v, struct slice user, bool adds);
/* `hash` is the stored form of the password (topo_verifier.of). Both are copied. */
void login_verifiers_add(struct login_verifiers *d, struct slice hash, struct slice password);
/* Takes milliseconds, so do not call it on a worker. If `command` is NULL it only frees, on any thread. */
void login_verifiers_derive(struct login_verifiers *d, struct buf *command);

#endif
