/* SASL (RFC 4422) mechanism names, and parsers for the single-message mechanisms; see scram.h for SCRAM. This
 * folder is independent of protocols, users and clocks. Pure; any thread. */
#ifndef GM_SASL_SASL_H
#define GM_SASL_SASL_H

#include "base/buf.h"

/* The SCRAM values match Kafka's (KIP-554) and are stored in the topology. */
enum sasl_mechanism {
    SASL_PLAIN,
    SASL_SCRAM_SHA_256,
    SASL_SCRAM_SHA_512,
    SASL_OAUTHBEARER,
    SASL_EXTERNAL,
    SASL_MECHANISMS,
};

const char *sasl_name(enum sasl_mechanism m);
enum sasl_mechanism sasl_find(struct slice name); /* SASL_MECHANISMS if unknown */

/* Splits *rest at the first `end`: *ret gets the part before, *rest the part after. False if not found. */
bool sasl_split(struct slice *rest, uint8_t end, struct slice *ret);
/* Appends a name with "=2C" and "=3D" unescaped (RFC 5802, 5.1). False: malformed. */
bool sasl_read_name(struct buf *out, struct slice name);
/* Consumes the GS2 header "n,a=NAME," (RFC 5801, 4) from *rest and appends the name, if any. Channel binding
 * is unsupported, so a header that requires it is rejected. */
bool sasl_read_header(struct slice *rest, struct buf *ret_as);

/* RFC 4616. `ret_as` gets the authorization identity, usually empty. False: malformed. */
bool sasl_read_plain(struct slice message, struct slice *ret_as, struct slice *ret_user,
                     struct slice *ret_password);
/* RFC 7628, 3.1. Appends to `ret_as`. False: malformed. */
bool sasl_read_bearer(struct slice message, struct buf *ret_as, struct slice *ret_token);

#endif
