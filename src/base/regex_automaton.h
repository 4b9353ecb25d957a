/* Regular expression search in UTF-8 text without backtracking, so the time is linear in the length of the
 * text. The syntax is that of PCRE. An automaton caches results, so only one thread may use it. Work and
 * allocated memory are both added to the caller's count of steps. */
#ifndef GM_BASE_REGEX_AUTOMATON_H
#define GM_BASE_REGEX_AUTOMATON_H

#include "base/regex.h"

#define PATTERN_UNICODE "(*UTF)(*UCP)" /* the PCRE options that an automaton implies */

struct automaton;

/* `pattern` is valid for PCRE. Returns NULL if it is too large or has a construct that only PCRE implements,
 * such as a backreference or lookaround. */
struct automaton *automaton_new(struct slice pattern, uint64_t *steps);
void automaton_free(struct automaton *a); /* NULL is fine */
/* Unanchored search. Gives up when *steps exceeds steps_max. */
enum pattern_result automaton_search(struct automaton *a, struct slice text, uint64_t *steps,
                                     uint64_t steps_max);

#endif
