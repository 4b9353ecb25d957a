/* Parses the claims of a signed token, and tells access tokens from other kinds. Pure; any thread. */
#ifndef GM_SASL_TOKEN_CLAIMS_H
#define GM_SASL_TOKEN_CLAIMS_H

#include <jansson.h>

#include "base/slice.h"

/* Never fails: a value that is malformed, contains NUL or appears twice becomes unreadable, so that it affects
 * only those who read it. Numbers are reals. The caller owns the result. */
json_t *token_claims_parse(struct slice text);
/* An unreadable value is a string that C code sees as empty. NULL is fine. */
bool token_claim_is_unreadable(const json_t *value);
/* Returns NULL, or why the token shows that it is not a bearer access token. */
const char *token_check_kind(const json_t *header, const json_t *claims);

#endif
