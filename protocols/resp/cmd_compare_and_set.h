/* Conditions on a key's string value: IFEQ, IFNE, IFDEQ and IFDNE of SET and DELEX. Runs on the session's
 * worker. */
#ifndef GM_RESP_CMD_COMPARE_AND_SET_H
#define GM_RESP_CMD_COMPARE_AND_SET_H

#include "protocols/resp/exec.h"

struct compare {
    enum { COMPARE_NONE, COMPARE_EQUAL, COMPARE_UNEQUAL } how;
    bool digest; /* `with` is a digest, as returned by DIGEST */
    struct slice with;
};

/* Parses the condition at argv[i] (case-insensitive) and its operand. Returns false if it is no condition or
 * has no operand. */
bool compare_option(const struct exec *x, uint32_t i, struct compare *ret);
/* A missing key equals nothing. Writes an error and returns false if the key has another type or `with` is an
 * invalid digest. */
bool compare_string(struct exec *x, struct kv_ctx *kv, struct slice key, const struct compare *c,
                    bool *ret_holds);

#endif
