/* Regular expressions for topic subscriptions, in RE2 syntax as KIP-848 requires. Matching simulates an NFA,
 * so it takes at most (length of the name) x PATTERN_STATES_MAX steps for any pattern. Topic names are ASCII;
 * other characters are allowed in a pattern but never match. Pure; one thread per pattern. */
#ifndef GM_STREAM_TOPIC_REGEX_H
#define GM_STREAM_TOPIC_REGEX_H

#include "base/slice.h"

#define PATTERN_STATES_MAX 4096

struct topic_pattern;

/* Returns NULL, with a static message in *ret_why, if the pattern is invalid or too large. */
struct topic_pattern *topic_pattern_new(struct slice text, const char **ret_why);
void topic_pattern_free(struct topic_pattern *p); /* NULL is fine */
uint64_t topic_pattern_states(const struct topic_pattern *p);
/* Whether the whole name matches. Adds the work that it took to *steps. */
bool topic_pattern_matches(struct topic_pattern *p, struct slice name, uint64_t *steps);

#endif
