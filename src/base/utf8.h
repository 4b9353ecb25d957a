/* UTF-8 validation (RFC 3629): no overlong forms, no surrogates, nothing above U+10FFFF. */
#ifndef GM_BASE_UTF8_H
#define GM_BASE_UTF8_H

#include "base/slice.h"

/* The length of the first character of `s`, which is not empty; 0 if it is invalid. */
size_t utf8_char_len(struct slice s);
bool utf8_is_valid(struct slice s);

#endif
