/* The state of a session that a replica hands to the primary. It is the first message in the tunnel:
 *
 *   be32 length | listener policy | login (login_encode) | u8 protocol | be16 flags | u8 database index |
 *   lslice name | lslice library | lslice its version | tracking | queued commands
 *
 * On the session's worker. */
#ifndef GM_RESP_FORWARD_SESSION_STATE_H
#define GM_RESP_FORWARD_SESSION_STATE_H

#include "protocols/resp/session.h"

enum { SESSION_STATE_MAX = 1 << 20 };

/* False if something ties the session to this node, such as a subscription, or if it is too large. */
bool session_state_encode(struct session *s, struct buf *out);
/* The first part of the message. The session needs it to open. */
void session_state_read_policy(struct reader *r, struct listener_policy *ret);
/* The rest, for a new session. False: it must be closed. */
bool session_state_apply(struct session *s, struct reader *r);

#endif
