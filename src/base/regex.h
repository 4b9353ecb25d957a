/* RabbitMQ-style (PCRE) regular expressions, with a limit on the work per match. A pattern is immutable; any
 * thread. */
#ifndef GM_BASE_REGEX_H
#define GM_BASE_REGEX_H

#include "base/buf.h"

struct pattern;

enum pattern_result { PATTERN_MISSES, PATTERN_MATCHES, PATTERN_GAVE_UP };

/* Returns NULL if `text` is invalid, and appends {"reason",position} to `why` (may be NULL). */
struct pattern *pattern_new(struct slice text, struct buf *why);
void pattern_free(struct pattern *p); /* NULL is fine */
/* Unanchored search. Gives up after about a millisecond's worth of steps. */
enum pattern_result pattern_match(const struct pattern *p, struct slice name);
/* The same; adds its steps to *steps, for a caller that bounds the sum of many matches. */
enum pattern_result pattern_match_counted(const struct pattern *p, struct slice name, uint64_t *steps);

#endif
