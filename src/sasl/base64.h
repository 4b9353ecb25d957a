/* Base64 (RFC 4648) for SCRAM and tokens. libcrypto's decoder is unsuitable: it skips whitespace, does not
 * report padding and lacks the URL alphabet. Pure; any thread. */
#ifndef GM_SASL_BASE64_H
#define GM_SASL_BASE64_H

#include "base/buf.h"

enum base64_kind {
    BASE64_PADDED, /* section 4 */
    BASE64_URL,    /* section 5, without padding */
};

void base64_put(struct buf *out, struct slice bytes); /* padded */
/* Appends the decoded bytes. Returns false unless the text is canonical; `out` may have grown even so. */
bool base64_read(struct buf *out, struct slice text, enum base64_kind kind);

#endif
