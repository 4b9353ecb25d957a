/* Whether an operator has given any user a password. Local clients must then log in too.
 *
 * Removing a password or its user must not admit them again, so the topology records the first such removal.
 * The exception is `nopass` for the user default, which is how Redis grants access without a login. */
#ifndef GM_TOPOLOGY_ACL_PASSWORDS_H
#define GM_TOPOLOGY_ACL_PASSWORDS_H

#include "cluster/topology/topology.h"

/* The temporary user of `gomsgctl import`. Its password is not an operator's. */
#define IMPORT_ACCOUNT_PREFIX "gomsg-import-"

struct topo_state;

/* Takes time in proportion to the number of users without a password. */
bool topo_passwords_are_used(const struct topology *v);
/* Whether the user has a password other than the built-in one of guest. `u` may be NULL. */
bool topo_user_has_own_password(const struct topo_user *u);
/* For the state machine: `after` replaces `before`. Either may be NULL. */
void topo_note_password_change(struct topo_state *s, const struct topo_user *before,
                               const struct topo_user *after);

#endif
