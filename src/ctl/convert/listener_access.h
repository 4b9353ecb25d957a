/* Builds security.listeners, so that each listener admits the clients that the former server admitted. */
#ifndef GM_CTL_CONVERT_LISTENER_ACCESS_H
#define GM_CTL_CONVERT_LISTENER_ACCESS_H

#include "ctl/convert/conversion.h"

#define LISTENER_REDIS_PORT "resp:"

/* `listeners` is a protocol, PROTOCOL_tls, the port of a Kafka listener, or LISTENER_REDIS_PORT and a port. */
void listener_access_set(struct conversion *c, const char *listeners, const char *name, const char *value);
/* Selects the part of a certificate that names the user: a value of tls.principal. */
void listener_access_set_principal(struct conversion *c, const struct setting *s, const char *listeners,
                                   const char *principal);
/* Reports a user whose name has a special meaning in GoMsg. Returns true if the name can be used. */
bool listener_access_check_name(struct conversion *c, enum origin o, const char *where, const char *name);
void listener_access_remove_open_protocol(struct conversion *c, const char *protocol);
bool conversion_has_several_servers(const struct conversion *c);
/* Separates the protocols from each other and writes the option. Call after all converters. */
void listener_access_finish(struct conversion *c);

#endif
