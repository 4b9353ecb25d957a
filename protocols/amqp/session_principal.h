/* The identity of a session in authorization checks (cluster/topology/acl/principal.h). */
#ifndef GM_AMQP_SESSION_PRINCIPAL_H
#define GM_AMQP_SESSION_PRINCIPAL_H

#include "protocols/amqp/session.h"

struct slice amqp_principal(const struct amqp_session *s);
/* Applies the scopes of the session's login, and discards cached decisions. */
void amqp_take_scopes(struct amqp_session *s);

#endif
