/* The automaton agrees with PCRE, and its cost is linear in the length of the text. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/regex_automaton.h"

static unsigned seed = 1;
#define PICK(choices) (choices)[(size_t)rand_r(&seed) % ARRAY_LEN(choices)]

static void put_pattern(struct buf *b, int depth)
{
    static const char *const atoms[] = {"a",
                                        "b",
                                        "É",
                                        ".",
                                        "\\w",
                                        "\\S",
                                        "\\.",
                                        "\\n",
                                        "[^a]",
                                        "[]a-c]",
                                        "[[:upper:]\\]]",
                                        "\\p{Ll}",
                                        "\\pL",
                                        "\\x61",
                                        "\\x{20ac}"};
    static const char *const others[] = {"^", "$", "\\b",  "\\B",  "\\A",  "\\z",  "|",
                                         "|", " ", "(?i)", "(?m)", "(?s)", "(?-i)"};
    static const char *const groups[] = {"(", "(?:", "(?i:", "(?ms:"};
    static const char *const counts[] = {"", "", "", "*", "+", "?", "*?", "{2}", "{0,2}", "{1,3}", "{2,}"};

    for (int n = 1 + rand_r(&seed) % 5; n > 0; n--) {
        int kind = rand_r(&seed) % 4;

        if (kind == 0) {
            buf_put_str(b, PICK(others));
        } else if (kind == 1 && depth > 0) {
            buf_put_str(b, PICK(groups));
            put_pattern(b, depth - 1);
            buf_printf(b, ")%s", PICK(counts));
        } else {
            buf_put_str(b, PICK(atoms));
            buf_put_str(b, PICK(counts));
        }
    }
}

static void compare_with_pcre(struct slice pattern)
{
    /* No text ends with a newline, after which (?m)^ matches in Redis but not in PCRE. */
    static const char *const pieces[] = {"a", "a", "b", "A", "é", "É", "€", " ", ".", "]", "\na"};
    struct buf text = {0};
    uint64_t steps = 0;
    struct automaton *a = automaton_new(pattern, &steps);
    struct pattern *p;

    buf_put_str(&text, PATTERN_UNICODE "(*NO_AUTO_POSSESS)(*NO_START_OPT)");
    buf_put_slice(&text, pattern);
    p = pattern_new(buf_slice(&text), NULL);
    cr_assert(a != NULL && p != NULL, "%.*s", (int)pattern.len, pattern.data);
    for (int i = 0; i < 40; i++) {
        enum pattern_result expected;

        buf_clear(&text);
        for (int n = i % 10; n > 0; n--)
            buf_put_str(&text, PICK(pieces));
        expected = pattern_match(p, buf_slice(&text));
        if (expected != PATTERN_GAVE_UP &&
            automaton_search(a, buf_slice(&text), &steps, UINT64_MAX) != expected)
            cr_assert_fail("/%.*s/ on '%.*s'", (int)pattern.len, pattern.data, (int)text.len, text.data);
    }
    automaton_free(a);
    pattern_free(p);
    buf_fini(&text);
}

Test(regex_automaton, agrees_with_pcre)
{
    compare_with_pcre(SLICE_LIT(""));
    compare_with_pcre(SLICE_LIT("(?x) (?P<n>a) + # comment\n (?<m>b) a{0} [ ]?"));
    for (int i = 0; i < 5000; i++) {
        struct buf pattern = {0};

        put_pattern(&pattern, 2);
        compare_with_pcre(buf_slice(&pattern));
        buf_fini(&pattern);
    }
}

Test(regex_automaton, declines_backtracking_and_huge_patterns)
{
    static const char *const patterns[] = {"(a)\\1", "a(?=b)",  "(?<!a)b>",      "a*+",
                                           "(?>a)",  "(*FAIL)", "(a{60000}){60}"};

    for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
        cr_assert_null(automaton_new(slice_str(patterns[i]), &(uint64_t){0}), "%s", patterns[i]);
}

Test(regex_automaton, steps_are_linear_and_limited)
{
    /* The last pattern has more sets of states than the cache holds. */
    static const char *const patterns[] = {".*a.*c.*", "^(a|b|ab)+c", "(\\w*)*c", ".{0,200}c", "a.{30}c"};

    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        uint64_t steps = 0;
        struct automaton *a = automaton_new(slice_str(patterns[i]), &steps);
        struct buf text = {0};

        for (size_t len = 6000; len <= 600000; len *= 10) {
            while (text.len < len)
                buf_put_u8(&text, rand_r(&seed) % 2 ? 'a' : 'b');
            cr_assert_eq(automaton_search(a, buf_slice(&text), &steps, steps + 400000 + 10 * len),
                         PATTERN_MISSES, "%s", patterns[i]);
        }
        text.data[text.len - 31] = 'a';
        buf_put_u8(&text, 'c');
        cr_assert_eq(automaton_search(a, buf_slice(&text), &steps, UINT64_MAX), PATTERN_MATCHES);
        cr_assert_eq(automaton_search(a, buf_slice(&text), &steps, steps + 1000), PATTERN_GAVE_UP);
        automaton_free(a);
        buf_fini(&text);
    }
}
