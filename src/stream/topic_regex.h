/* Regular expressions for topic subscriptions, in RE2 syntax as KIP-848 requires. The work per name is limited
 * for any pattern. Pure; one thread per pattern. */
#ifndef GM_STREAM_TOPIC_REGEX_H
#define GM_STREAM_TOPIC_REGEX_H

#include "base/regex.h"

enum { TOPIC_PATTERN_STEPS_MAX = 4000000 }; /* per name */

struct topic_pattern;

/* Returns NULL, with a static message in *ret_why, if the pattern is invalid or too large. */
struct topic_pattern *topic_pattern_new(struct slice text, const char **ret_why);
void topic_pattern_free(struct topic_pattern *p); /* NULL is fine */
/* Matches the whole name. Adds the work that it took to *steps. */
enum pattern_result topic_pattern_match(struct topic_pattern *p, struct slice name, uint64_t *steps);

#endif
