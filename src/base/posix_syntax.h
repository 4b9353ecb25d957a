/* Releases before 0.15 read most patterns of rules and permissions as POSIX, and the topology does not record
 * which release stored one. This finds the constructs that PCRE reads differently. Pure; any thread. */
#ifndef GM_BASE_POSIX_SYNTAX_H
#define GM_BASE_POSIX_SYNTAX_H

#include "base/buf.h"

/* Each member is static advice on how to rewrite the pattern, or NULL if it has no such construct. */
struct posix_differences {
    const char *gnu_operator; /* literal text to PCRE; no rule may have one */
    const char *ambiguity;    /* has another meaning in PCRE; no deny rule may have one */
    const char *backslash;    /* has another meaning only for names that contain a backslash */
};

/* Finds nothing in a pattern that earlier releases read as PCRE. */
struct posix_differences posix_differences_of(struct slice pattern);

#endif
