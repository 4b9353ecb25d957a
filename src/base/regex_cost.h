/* The part of the time to compile a pattern that its length does not limit. To ignore case in UTF mode, PCRE2
 * looks up every character of a range, which takes over 10 ms for one range of all Unicode. Pure; any thread. */
#ifndef GM_BASE_REGEX_COST_H
#define GM_BASE_REGEX_COST_H

#include "base/buf.h"

/* An upper bound of the characters that one compilation in UTF mode looks up. `text` may be invalid. */
uint64_t pattern_folding_steps(struct slice text);
/* Whether pattern_new takes no more than a few milliseconds. If not, appends the reason to `why` (may be NULL). */
bool pattern_check_cost(struct slice text, struct buf *why);

#endif
