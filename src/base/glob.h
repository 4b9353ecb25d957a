/* Redis' glob matching (slice_glob) in steps. A match can take as many steps as the product of both lengths, so a
 * caller that must not block interrupts it and continues later. */
#ifndef GM_BASE_GLOB_H
#define GM_BASE_GLOB_H

#include "base/slice.h"

/* All zero, or the lengths of a literal prefix that is known to match. */
struct glob {
    size_t pattern_at, text_at;
    /* private */
    size_t star_pattern_at, star_text_at; /* behind the last star; 0: there was none */
    size_t class_at;                      /* within a [class]; 0: outside */
    bool class_hit;
};

enum glob_result { GLOB_MISMATCH, GLOB_MATCH, GLOB_UNFINISHED };

/* Subtracts its steps from *steps, and returns GLOB_UNFINISHED when none are left. */
enum glob_result glob_continue(struct glob *state, struct slice pattern, struct slice text, int64_t *steps);

#endif
