#include "base/glob.h"

#include <ctype.h>

static uint8_t fold(uint8_t c, bool nocase)
{
    return nocase ? (uint8_t)tolower(c) : c;
}

/* Matches one character or range of a class, and moves *at behind it. */
static bool match_class_item(struct slice pattern, size_t *at, uint8_t c, bool nocase)
{
    size_t p = *at;
    uint8_t first = pattern.data[p], last;

    if (first == '\\' && p + 1 < pattern.len)
        first = pattern.data[++p];
    last = first;
    if (p + 2 < pattern.len && pattern.data[p + 1] == '-' && pattern.data[p + 2] != ']') {
        last = pattern.data[p + 2];
        p += 2;
    }
    *at = p + 1;
    return c >= fold(first < last ? first : last, nocase) && c <= fold(first < last ? last : first, nocase);
}

/* One backtrack point suffices, because a later star makes the earlier ones irrelevant. */
static inline __attribute__((always_inline)) enum glob_result step(struct glob *g, struct slice pattern,
                                                                   struct slice text, bool nocase)
{
    size_t p = g->pattern_at, next = p + 1;
    bool hit;

    if (p < pattern.len && pattern.data[p] == '*') {
        g->star_pattern_at = g->pattern_at = next;
        g->star_text_at = g->text_at;
        return next == pattern.len ? GLOB_MATCH : GLOB_UNFINISHED;
    }
    if (g->text_at == text.len)
        return p == pattern.len ? GLOB_MATCH : GLOB_MISMATCH;
    if (p == pattern.len) {
        hit = false;
    } else if (pattern.data[p] == '?') {
        hit = true;
    } else if (pattern.data[p] == '[') {
        bool negate = next < pattern.len && pattern.data[next] == '^';

        next = g->class_at != 0 ? g->class_at : next + negate;
        if (next < pattern.len && pattern.data[next] != ']') {
            g->class_hit |= match_class_item(pattern, &next, fold(text.data[g->text_at], nocase), nocase);
            g->class_at = next;
            return GLOB_UNFINISHED;
        }
        hit = g->class_hit != negate;
        next += next < pattern.len;
        g->class_at = 0;
        g->class_hit = false;
    } else {
        next += pattern.data[p] == '\\' && next < pattern.len;
        hit = fold(pattern.data[next - 1], nocase) == fold(text.data[g->text_at], nocase);
    }
    if (!hit && g->star_pattern_at == 0)
        return GLOB_MISMATCH;
    g->pattern_at = hit ? next : g->star_pattern_at;
    g->text_at = hit ? g->text_at + 1 : ++g->star_text_at;
    return GLOB_UNFINISHED;
}

enum glob_result glob_continue(struct glob *state, struct slice pattern, struct slice text, int64_t *steps)
{
    enum glob_result result = GLOB_UNFINISHED;
    struct glob g = *state;
    int64_t left = *steps;

    for (; left > 0 && result == GLOB_UNFINISHED; left--)
        result = step(&g, pattern, text, false);
    *state = g;
    *steps = left;
    return result;
}

bool slice_glob(struct slice pattern, struct slice text, bool nocase)
{
    enum glob_result result;
    struct glob g = {0};

    do
        result = step(&g, pattern, text, nocase);
    while (result == GLOB_UNFINISHED);
    return result == GLOB_MATCH;
}
