/* Finds the closest known word for "did you mean" suggestions. */
#ifndef GM_BASE_SUGGEST_H
#define GM_BASE_SUGGEST_H

/* The edit distance between the first 63 bytes of a and of b. */
unsigned edit_distance(const char *a, const char *b);
/* If `candidate` is closer to `word` than *distance, updates *distance and returns it. Otherwise returns
 * `best`. */
const char *suggest_closer(const char *word, const char *candidate, const char *best, unsigned *distance);

#endif
