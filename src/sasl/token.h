/* Bearer tokens: signed JSON Web Tokens (RFC 7519, 7515), held against public keys that an operator gave.
 * Signatures are RSA (RS256 to PS512), ECDSA (ES256 to ES512) or EdDSA. A token never says where its key is
 * to be had, and none is taken without a signature or with a shared secret. Any thread. */
#ifndef GM_SASL_TOKEN_H
#define GM_SASL_TOKEN_H

#include "base/buf.h"

struct token_keys;

/* From a JSON Web Key Set (RFC 7517) or public keys in PEM. NULL, or what is wrong. */
const char *token_keys_read(struct slice text, struct token_keys **ret);
struct token_keys *token_keys_ref(struct token_keys *k); /* NULL is fine for both */
void token_keys_unref(struct token_keys *k);

struct token_rules {
    const char *issuer, *audience; /* borrowed; "": any */
    const char *user_claim;
};

/* Whether a password may be meant as a token. */
bool token_has_form(struct slice text);
/* NULL: it is good at this time; the user was appended. Else why it is not. */
const char *token_check(const struct token_keys *k, const struct token_rules *rules, struct slice token,
                        int64_t wall_ms, struct buf *ret_user, int64_t *ret_expires_ms);

#endif
