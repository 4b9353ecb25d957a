#include "base/regex_cost.h"

#include <ctype.h>
#include <string.h>

#include "base/check.h"

enum { CODE_POINT_MAX = 0x10ffff, FOLDING_STEPS_MAX = 200000 };

static bool has_at(struct slice text, size_t at, const char *prefix)
{
    return slice_begins_with(slice_of(text.data + at, text.len - at), slice_str(prefix));
}

static bool may_ignore_case(struct slice text)
{
    bool in_flags = false;

    for (size_t at = 1; at < text.len; at++) {
        uint8_t c = text.data[at];

        if (in_flags && c == 'i')
            return true;
        in_flags = has_at(text, at - 1, "(?") || (in_flags && (isalpha(c) || c == '^'));
    }
    return false;
}

static uint32_t read_number(struct slice text, size_t at, uint32_t base)
{
    uint32_t n = 0;

    for (; at < text.len && n <= CODE_POINT_MAX; at++) {
        uint8_t c = text.data[at];

        if (isxdigit(c))
            n = n * base + (uint32_t)(isdigit(c) ? c - '0' : tolower(c) - 'a' + 10);
        else if (!isblank(c))
            break;
    }
    return MIN_OF(n, (uint32_t)CODE_POINT_MAX);
}

/* An upper bound of the character at `at`, or 0 if no UTF-8 sequence or long escape starts there. */
static uint32_t wide_character_at(struct slice text, size_t at)
{
    uint32_t c = text.data[at];

    if (c >= 0xf0)
        return at + 1 < text.len ? (c & 7) << 18 | (text.data[at + 1] & 0x3fu) << 12 | 0xfff : 0;
    if (c >= 0xc0)
        return c >= 0xe0 ? (c & 0xf) << 12 | 0xfff : (c & 0x1f) << 6 | 0x3f;
    if (has_at(text, at, "\\x{") || has_at(text, at, "\\o{"))
        return read_number(text, at + 3, text.data[at + 1] == 'x' ? 16 : 8);
    return has_at(text, at, "U+") ? read_number(text, at + 2, 16) : 0; /* \N{U+...} */
}

/* What can stand between a hyphen and the end of its range: blanks, \Q, \E and the start of \N{U+...}. */
static bool may_precede_range_end(uint8_t c)
{
    return c != 0 && strchr(" \t\\QEN{", c) != NULL;
}

/* A wide character after a hyphen counts as the end of a range from 0. That needs no parser, and quoting
 * cannot hide a range. */
uint64_t pattern_folding_steps(struct slice text)
{
    bool after_hyphen = false;
    uint64_t steps = 0;

    if (!may_ignore_case(text))
        return 0;
    for (size_t at = 0; at < text.len; at++) {
        uint32_t end = after_hyphen ? wide_character_at(text, at) : 0;

        steps += end;
        after_hyphen =
            text.data[at] == '-' || (after_hyphen && end == 0 && may_precede_range_end(text.data[at]));
    }
    return steps;
}

bool pattern_check_cost(struct slice text, struct buf *why)
{
    /* Only an option at the start, such as (*UTF), can enable UTF mode. */
    if (!slice_begins_with(text, SLICE_LIT("(*")) || pattern_folding_steps(text) <= FOLDING_STEPS_MAX)
        return true;
    if (why != NULL)
        buf_put_str(why, "its ranges are too wide to ignore case; remove (*UTF) or (?i), or narrow them");
    return false;
}
