/* The mechanisms of SASL (RFC 4422), and the messages of those that need only one; scram.h has SCRAM.
 * Nothing in this folder knows a protocol, a user or a clock. Pure; any thread. */
#ifndef GM_SASL_SASL_H
#define GM_SASL_SASL_H

#include "base/buf.h"

/* SCRAM's numbers are Kafka's (KIP-554), and the topology keeps them. */
enum sasl_mechanism {
    SASL_PLAIN,
    SASL_SCRAM_SHA_256,
    SASL_SCRAM_SHA_512,
    SASL_OAUTHBEARER,
    SASL_EXTERNAL,
    SASL_MECHANISMS,
};

const char *sasl_name(enum sasl_mechanism m);
enum sasl_mechanism sasl_find(struct slice name); /* SASL_MECHANISMS: there is none */

/* What stands in front of the first `end` in *rest, which goes on behind it. False: there is no `end`. */
bool sasl_cut(struct slice *rest, uint8_t end, struct slice *ret);
/* Appends a name without its escapes, "=2C" and "=3D" (RFC 5802, 5.1). False: it is malformed. */
bool sasl_read_name(struct buf *out, struct slice name);
/* "n,a=NAME," (RFC 5801, 4) at the front of *rest: appends the name, if any. Channel binding is not
 * offered, so a client that demands it is malformed. */
bool sasl_read_header(struct slice *rest, struct buf *ret_as);

/* RFC 4616. `as` is whom the client wants to act as, mostly empty. False: malformed. */
bool sasl_read_plain(struct slice message, struct slice *ret_as, struct slice *ret_user,
                     struct slice *ret_password);
/* RFC 7628, 3.1. Appends to `ret_as`. False: malformed. */
bool sasl_read_bearer(struct slice message, struct buf *ret_as, struct slice *ret_token);

#endif
