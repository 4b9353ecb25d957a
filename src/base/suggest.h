/* Guessing what was meant by a word that is none: for "did you mean". */
#ifndef GM_BASE_SUGGEST_H
#define GM_BASE_SUGGEST_H

/* How many letters must be added, left out or exchanged to make b of a (their first 63 bytes). */
unsigned near_distance(const char *a, const char *b);
/* `candidate` when it is nearer to `word` than *distance, which falls with it; else `best`. */
const char *near_better(const char *word, const char *candidate, const char *best, unsigned *distance);

#endif
