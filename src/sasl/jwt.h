/* Verifies bearer tokens, which are signed JSON Web Tokens (RFC 7519, 7515), against configured public keys.
 * Signatures are RSA (RS256 to PS512), ECDSA (ES256 to ES512) or EdDSA. Key locations in a token are ignored.
 * Unsigned and shared-secret tokens are rejected, as are those that are not access tokens. Any thread. */
#ifndef GM_SASL_JWT_H
#define GM_SASL_JWT_H

#include "base/buf.h"

struct token_keys;

/* Parses a JSON Web Key Set (RFC 7517) or PEM public keys. Returns NULL or an error message. */
const char *token_keys_read(struct slice text, struct token_keys **ret);
/* Parses a provider's key set. It may be empty, and unusable keys are skipped. */
const char *token_keys_read_published(struct slice text, struct token_keys **ret);
unsigned token_keys_count(const struct token_keys *k);
struct token_keys *token_keys_ref(struct token_keys *k); /* both accept NULL */
void token_keys_unref(struct token_keys *k);

struct token_rules {
    const char *issuer, *audience; /* borrowed; "": any */
    const char *user_claim;
};

/* Whether a password looks like a token. */
bool token_looks_like_jwt(struct slice text);
/* If the token is valid at wall_ms, appends its user and returns NULL. Otherwise returns the reason. */
const char *token_check(const struct token_keys *k, const struct token_rules *rules, struct slice token,
                        int64_t wall_ms, struct buf *ret_user, int64_t *ret_expires_ms);
/* Whether the token has a JWT header and may be signed by a key that `k` lacks. `k` may be NULL. */
bool token_key_is_unknown(const struct token_keys *k, struct slice token);
/* Decodes the claims of a token that token_check accepted. The caller owns the result. */
struct json_t *token_claims(struct slice token);

#endif
