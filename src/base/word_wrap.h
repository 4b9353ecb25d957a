/* Word-wraps text to the terminal's width. Output to a file or pipe is unchanged. */
#ifndef GM_BASE_WORD_WRAP_H
#define GM_BASE_WORD_WRAP_H

#include <stdio.h>

#include "base/slice.h"

/* Returns 0 if `out` is not a terminal. */
size_t terminal_width(FILE *out);
/* Wraps long lines at spaces. Continuation lines are indented by `hang` more than the first. */
void terminal_put(FILE *out, struct slice text, unsigned hang);
/* The same for file contents, whose meaning must not change: wraps only comment lines ("# "). */
void terminal_put_comments(FILE *out, struct slice text);

#endif
