/* Base64 (RFC 4648) as SCRAM and tokens have it. libcrypto's decoder is of no use here: it passes over
 * blanks, does not tell the padding, and lacks the alphabet of URLs. Pure; any thread. */
#ifndef GM_SASL_BASE64_H
#define GM_SASL_BASE64_H

#include "base/buf.h"

enum base64_kind {
    BASE64_PADDED, /* section 4 */
    BASE64_URL,    /* section 5, without padding */
};

void base64_put(struct buf *out, struct slice bytes); /* padded */
/* Appends the bytes. False: the text is not their one encoding; `out` may have grown. */
bool base64_read(struct buf *out, struct slice text, enum base64_kind kind);

#endif
