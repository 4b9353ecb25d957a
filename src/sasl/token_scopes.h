/* Collects the scopes of a verified token, with the conventions of RabbitMQ's OAuth 2 plugin. Any thread. */
#ifndef GM_SASL_TOKEN_SCOPES_H
#define GM_SASL_TOKEN_SCOPES_H

#include <jansson.h>

#include "base/buf.h"

/* The security.token_scope_* options. All pointers are borrowed. */
struct scope_options {
    const char *audience;
    const char *prefix;   /* NULL: the audience and a dot */
    char *const *claims;  /* in addition to "scope" */
    char *const *aliases; /* ALIAS=SCOPE SCOPE ... */
    unsigned claim_count, alias_count;
};

/* Appends the scopes for this server without their prefix, each followed by a space. Aliases and {CLAIM}
 * variables are expanded. Returns NULL or an error message. */
const char *token_scopes_collect(const json_t *claims, const struct scope_options *options, struct buf *out);

#endif
