/* Numbers as Redis converts them: the long doubles of INCRBYFLOAT and its like as text, doubles as integers.
 * Pure. */
#ifndef GM_KV_NUMBER_H
#define GM_KV_NUMBER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum { NUMBER_TEXT_MAX = 5120 };

/* The whole slice, and not NaN. */
bool number_parse(struct slice s, long double *ret);
/* Its length; 0 when it does not fit. */
size_t number_text(char *text, size_t size, long double v);
/* As (uint64_t)v, also where C leaves that open: what an x86-64 makes of numbers below 0 or too large. */
uint64_t number_to_u64(double v);
/* "512mb" as Redis writes memory (memtoull): a number and b, k, kb, m, mb, g, gb, in any case. */
bool number_parse_memory(struct slice s, uint64_t *ret);

#endif
