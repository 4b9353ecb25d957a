/* Scans a pattern as POSIX does. Release 0.14 used PCRE if the pattern had an escaped letter, or if regcomp
 * rejected it. The scan knows the common reasons for that, and otherwise assumes POSIX, which is the safe side. */
#include "base/posix_syntax.h"

#include <ctype.h>
#include <string.h>

struct scan {
    struct slice text;
    size_t at;
    bool not_posix;
    struct posix_differences found;
};

/* Returns 0 after the end. */
static uint8_t peek(const struct scan *s, size_t ahead)
{
    return s->at + ahead < s->text.len ? s->text.data[s->at + ahead] : 0;
}

static bool is_one_of(uint8_t c, const char *chars)
{
    return c != 0 && strchr(chars, c) != NULL;
}

static bool has_escaped_letter(struct slice text)
{
    for (size_t at = 0; at + 1 < text.len; at++)
        if (text.data[at] == '\\' && isalpha(text.data[++at]))
            return true;
    return false;
}

/* After a backslash outside brackets. */
static void scan_escape(struct scan *s)
{
    uint8_t c = peek(s, 0);

    if (is_one_of(c, "<>`'"))
        s->found.gnu_operator =
            "write \\b, ^ or $ instead of \\<, \\>, \\` and \\', or the character without a backslash";
    else if (c == '0' || (isdigit(c) && isdigit(peek(s, 1))))
        s->found.ambiguity =
            "use a hexadecimal escape instead of an octal one, and \\g{N} for a backreference";
    s->at++;
}

/* One character, range or [:class:] in brackets. To POSIX, a backslash is an ordinary character there. */
static void scan_member(struct scan *s)
{
    const char *advice = "in brackets, omit the backslash and put - last, as in [._-], or use a hexadecimal "
                         "escape; write \\\\ for a backslash";
    uint8_t first = peek(s, 0), last = first;
    /* Both syntaxes then read the next character alike, and POSIX only adds the backslash to the set. */
    bool is_plain_escape = first == '\\' && ispunct(peek(s, 1)) && !is_one_of(peek(s, 1), "\\[]") &&
                           (peek(s, 1) != '-' || peek(s, 2) == ']');

    if (first == '[' && is_one_of(peek(s, 1), ":.=")) {
        uint8_t mark = peek(s, 1);

        for (s->at += 2; s->at < s->text.len && (peek(s, 0) != mark || peek(s, 1) != ']');)
            s->at++;
        s->at += 2;
        return;
    }
    if (first == '\\' && peek(s, 1) == '\\') { /* a backslash in both syntaxes */
        s->at++;
        first = 0;
    }
    if (peek(s, 1) == '-' && peek(s, 2) != ']') {
        last = peek(s, 2);
        s->not_posix |= last < first && last != '[' && first != '}'; /* [.x.] and {username} vary */
        s->at += 2;
    } else if (first == 0) {
        last = 0;
    }
    if (is_plain_escape)
        s->found.backslash = advice;
    else if (first == '\\' || last == '\\')
        s->found.ambiguity = advice;
    s->at++;
}

/* After the opening bracket. */
static void scan_brackets(struct scan *s)
{
    s->at += peek(s, 0) == '^';
    do
        scan_member(s);
    while (s->at < s->text.len && peek(s, 0) != ']');
    s->at++;
}

/* After the first character of a quantifier. POSIX applies a second quantifier to the result of the first. To
 * PCRE it means lazy or possessive, which matches the same names only for *? and ??. */
static void scan_quantifier(struct scan *s, uint8_t first)
{
    if (first == '{') {
        bool no_minimum = peek(s, 0) == ',';

        while (is_one_of(peek(s, 0), "0123456789,"))
            s->at++;
        if (peek(s, 0) != '}')
            return;
        s->at++;
        if (no_minimum)
            s->found.gnu_operator = "write {0,n} instead of {,n}";
    }
    if (peek(s, 0) == '+' || (peek(s, 0) == '?' && is_one_of(first, "+{")))
        s->found.ambiguity = "write one quantifier instead of two, as in a+, or use a group, as in (a+)?";
}

struct posix_differences posix_differences_of(struct slice pattern)
{
    struct scan s = {.text = pattern, .not_posix = has_escaped_letter(pattern)};

    while (s.at < s.text.len && !s.not_posix) {
        uint8_t c = s.text.data[s.at++];

        if (c == '\\')
            scan_escape(&s);
        else if (c == '[')
            scan_brackets(&s);
        else if (c == '(')
            s.not_posix = is_one_of(peek(&s, 0), "?*");
        else if (is_one_of(c, "*+?{"))
            scan_quantifier(&s, c);
    }
    return s.not_posix ? (struct posix_differences){0} : s.found;
}
