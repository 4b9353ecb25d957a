/* Regular expressions as people write them for RabbitMQ (PCRE), with a bound on the work of a match.
 * A pattern is immutable; any thread. */
#ifndef GM_BASE_REGEX_H
#define GM_BASE_REGEX_H

#include "base/buf.h"

struct pattern;

enum pattern_result { PATTERN_MISSES, PATTERN_MATCHES, PATTERN_GAVE_UP };

/* NULL: it is none, and the reason was appended to `why` (may be NULL) as {"reason",position}. */
struct pattern *pattern_new(struct slice text, struct buf *why);
void pattern_free(struct pattern *p); /* NULL is fine */
/* Looks anywhere in the name. Gives up after about a millisecond's worth of steps. */
enum pattern_result pattern_match(const struct pattern *p, struct slice name);
/* The same; adds its steps to *steps, for a caller that bounds the sum of many matches. */
enum pattern_result pattern_match_counted(const struct pattern *p, struct slice name, uint64_t *steps);

#endif
