/* Regular expressions over topic names, in the syntax of RE2, which KIP-848 prescribes. A pattern
 * becomes an automaton whose states all advance together, so a match takes at most
 * (length of the name) x PATTERN_STATES_MAX steps whatever a client sends. Topic names are ASCII:
 * other characters are accepted in a pattern and never match. Pure; one thread a pattern. */
#ifndef GM_STREAM_PATTERN_H
#define GM_STREAM_PATTERN_H

#include "base/slice.h"

#define PATTERN_STATES_MAX 4096

struct topic_pattern;

/* NULL: it is no regular expression, or too large; *ret_why says which, in static words. */
struct topic_pattern *topic_pattern_new(struct slice text, const char **ret_why);
void topic_pattern_free(struct topic_pattern *p); /* NULL is fine */
uint64_t topic_pattern_states(const struct topic_pattern *p);
/* Whether the whole name matches. Adds the work that it took to *steps. */
bool topic_pattern_matches(struct topic_pattern *p, struct slice name, uint64_t *steps);

#endif
