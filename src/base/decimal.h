/* Formats integers as decimal text without printf, for replies and counters. */
#ifndef GM_BASE_DECIMAL_H
#define GM_BASE_DECIMAL_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"

enum { DECIMAL_MAX = 20 }; /* bytes of the longest 64-bit integer, with its sign */

/* Writes v to p, which must have DECIMAL_MAX bytes. Returns the length. */
static inline size_t decimal_put(uint8_t *p, uint64_t v)
{
    static const char two_digits[201] =
        "00010203040506070809101112131415161718192021222324252627282930313233343536373839"
        "40414243444546474849505152535455565758596061626364656667686970717273747576777879"
        "8081828384858687888990919293949596979899";
    uint8_t text[DECIMAL_MAX];
    size_t at = sizeof(text);

    if (GM_LIKELY(v < 100)) {
        if (v < 10) {
            p[0] = (uint8_t)('0' + v);
            return 1;
        }
        memcpy(p, two_digits + v * 2, 2);
        return 2;
    }
    while (v >= 100) {
        at -= 2;
        memcpy(text + at, two_digits + v % 100 * 2, 2);
        v /= 100;
    }
    if (v >= 10) {
        at -= 2;
        memcpy(text + at, two_digits + v * 2, 2);
    } else {
        text[--at] = (uint8_t)('0' + v);
    }
    memcpy(p, text + at, sizeof(text) - at);
    return sizeof(text) - at;
}

static inline size_t decimal_put_signed(uint8_t *p, int64_t v)
{
    if (v >= 0)
        return decimal_put(p, (uint64_t)v);
    p[0] = '-';
    return 1 + decimal_put(p + 1, 0 - (uint64_t)v);
}

#endif
