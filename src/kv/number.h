/* Redis-compatible number conversions: long doubles (INCRBYFLOAT and others) to and from text, doubles to
 * integers, and memory sizes. Pure functions. */
#ifndef GM_KV_NUMBER_H
#define GM_KV_NUMBER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum { NUMBER_TEXT_MAX = 5120 };

/* Parses the whole slice and rejects NaN. */
bool number_parse(struct slice s, long double *ret);
/* Returns the length, or 0 if the text does not fit. */
size_t number_text(char *text, size_t size, long double v);
/* (uint64_t)v, with the x86-64 result where C leaves it undefined: for negative or too large values. */
uint64_t number_to_u64(double v);
/* "512mb" as Redis writes memory (memtoull): a number and b, k, kb, m, mb, g, gb, in any case. */
bool number_parse_memory(struct slice s, uint64_t *ret);

#endif
