/* Patterns of subscriptions: RE2's syntax, held against the C library where both have it. */
#include <criterion/criterion.h>
#include <regex.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/check.h"
#include "stream/topic_regex.h"

static bool matches(const char *text, const char *name)
{
    const char *why = NULL;
    struct topic_pattern *p = topic_pattern_new(slice_str(text), &why);
    uint64_t steps = 0;
    bool matched;

    cr_assert_not_null(p, "%s: %s", text, why);
    matched = topic_pattern_match(p, slice_str(name), &steps) == PATTERN_MATCHES;
    topic_pattern_free(p);
    return matched;
}

Test(pattern, the_whole_name_must_match)
{
    static const char *const rows[][3] = {
        /* pattern, a name that matches, one that does not */
        {"orders", "orders", "orders2"},      {"^orders\\..*$", "orders.eu", "ordersXeu"},
        {"(^a.*)|(^b)", "b", "bb"},           {"t-\\d{2,3}", "t-123", "t-1234"},
        {"(?i)AB[c-d]", "abD", "abe"},        {"(?i:a)b", "Ab", "AB"},
        {"[^[:digit:]_-]+", "a.b", "a-b"},    {"(?P<x>\\w+?)\\b-\\pL", "a_1-z", "a_1-2"},
        {"\\Qa.b\\E+", "a.bb", "axb"},        {"\\x61\\x{62}\\143", "abc", "ab"},
        {"[]a]|é|a{,2}", "a", "aa"},          {"(a*)*(|b){0}c", "aac", "abc"},
        {"[\\w-.]+", "a-b.c", "a+b"},         {"[[:digit:]-_\\pL-.\\p{Lu}-+]+", "1-_a.", "1,"},
        {"\\Q\\w-\\E\\d-", "\\w-1-", "a-1-"}, {"a|ab", "ab", "abb"},
        {"(?i)a(?-i)b", "Ab", "AB"},          {"\\Q(?=\\E", "(?=", "a"},
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        cr_assert(matches(rows[i][0], rows[i][1]), "%s", rows[i][0]);
        cr_assert_not(matches(rows[i][0], rows[i][2]), "%s", rows[i][0]);
    }
}

Test(pattern, invalid_and_expensive_syntax_is_refused)
{
    static const char *const texts[] = {"(",
                                        "a)",
                                        "[a",
                                        "[",
                                        "*a",
                                        "a**",
                                        "a{2,1}",
                                        "(?>a)",
                                        "(a)(?1)",
                                        "(a)(?-1)",
                                        "(*UCP)a",
                                        "(?i)[a-\\x{10ffff}]",
                                        "[\\pN\\pN\\pN\\pN\\pN\\pN\\pN\\pN\\pN\\pN\\pN]",
                                        "a(*ACCEPT)",
                                        "(a)*+",
                                        "\\",
                                        "(a)\\1",
                                        "(?=a)",
                                        "(?<!a)b",
                                        "[z-a]",
                                        "[[:no:]]",
                                        "\\p{",
                                        "\\p",
                                        "(?",
                                        "\\x{1",
                                        "((a{100}){100}){100}"};

    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        const char *why = NULL;

        cr_assert_null(topic_pattern_new(slice_str(texts[i]), &why), "%s", texts[i]);
        cr_assert_not_null(why);
    }
}

Test(pattern, nested_quantifiers_get_the_right_answer)
{
    const char *name = "ordersofthewholeeuropeanregionintheyearbefore.archive";

    cr_assert(matches("([a-z]+\\.?)+-dlq|orders.*", name));
    cr_assert_not(matches("([a-z]+\\.?)+-dlq|orders", name));
    cr_assert_not(matches("([a-z]+\\.?)+-dlq|.*archiv", name));
    cr_assert(matches("(a?){30}a{30}", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"));
}

Test(pattern, ordinary_patterns_match_the_longest_names)
{
    static const char *const texts[] = {"(\\w+\\.?)+-prod", "([a-z]+?-?)+-prod",
                                        "([a-z0-9]+[._-]?)+(in|prod)"};
    char name[250];

    memset(name, 'a', sizeof(name));
    memcpy(name + sizeof(name) - sizeof("-prod"), "-prod", sizeof("-prod"));
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        char either[100];

        snprintf(either, sizeof(either), "(\\w+\\.?)+-dlq|%s", texts[i]);
        cr_assert(matches(texts[i], name) && matches(either, name), "%s", texts[i]);
    }
    cr_assert(matches("\\Qa+.\\E+\\++", "a+..++") && !matches("\\Q.\\E+", ".a"));
}

Test(pattern, a_long_list_of_names_takes_few_steps)
{
    struct buf text = {0};
    struct topic_pattern *p;
    const char *why;
    uint64_t steps = 0;

    for (unsigned i = 0; i < 400; i++)
        buf_printf(&text, "%sorders-%03u", i == 0 ? "" : "|", i);
    p = topic_pattern_new(buf_slice(&text), &why);
    cr_assert_not_null(p, "%s", why);
    cr_assert_eq(topic_pattern_match(p, SLICE_LIT("orders-399"), &steps), PATTERN_MATCHES);
    cr_assert_leq(steps, 2 * text.len);
    topic_pattern_free(p);
    buf_fini(&text);
}

Test(pattern, a_repetition_that_fails_late_is_counted)
{
    static char name[20000];
    const char *why;
    struct topic_pattern *p = topic_pattern_new(SLICE_LIT(".*a{15000}"), &why);
    uint64_t steps = 0;

    memset(name, 'a', sizeof(name));
    cr_assert_eq(topic_pattern_match(p, slice_of(name, sizeof(name)), &steps), PATTERN_GAVE_UP);
    topic_pattern_free(p);
}

Test(pattern, work_per_name_is_limited)
{
    static const struct {
        const char *text;
        enum pattern_result result;
    } rows[] = {{"(a*)*[bc]", PATTERN_MISSES},
                {"(a|aa)+[bc]", PATTERN_MISSES},
                {"(a?){900}a{200}[bc]", PATTERN_GAVE_UP},
                {"((.*){30}){30}[bc]", PATTERN_GAVE_UP}};
    char name[250] = {0};

    memset(name, 'a', sizeof(name) - 1);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const char *why;
        struct topic_pattern *p = topic_pattern_new(slice_str(rows[i].text), &why);
        uint64_t steps = 0;

        cr_assert_not_null(p, "%s", rows[i].text);
        cr_assert_eq(topic_pattern_match(p, slice_str(name), &steps), rows[i].result, "%s", rows[i].text);
        cr_assert_leq(steps, TOPIC_PATTERN_STEPS_MAX);
        topic_pattern_free(p);
    }
}

static unsigned draw(unsigned n)
{
    static uint64_t state = 1;

    state = state * 6364136223846793005u + 1442695040888963407u;
    return (unsigned)(state >> 33) % n;
}

static void draw_expression(struct buf *out, unsigned depth)
{
    static const char *const atoms[] = {"a", "b", ".", "[ab]", "[^a]"};
    static const char *const counts[] = {"", "", "", "*", "+", "?", "{2}", "{0,2}", "{2,}", "{1,3}"};

    for (unsigned n = 1 + draw(3); n > 0; n--) {
        if (depth != 0 && draw(3) == 0) {
            buf_put_str(out, "(");
            draw_expression(out, depth - 1);
            buf_put_str(out, ")");
        } else {
            buf_put_str(out, atoms[draw(ARRAY_LEN(atoms))]);
        }
        buf_put_str(out, counts[draw(ARRAY_LEN(counts))]);
        buf_put_str(out, n > 1 && draw(3) == 0 ? "|" : "");
    }
}

Test(pattern, random_expressions_match_as_the_c_library_has_it)
{
    for (unsigned round = 0; round < 400; round++) {
        struct buf text = {0};
        regex_t theirs;

        buf_put_str(&text, "^(");
        draw_expression(&text, 1);
        buf_put(&text, ")$", 3);
        cr_assert_eq(regcomp(&theirs, (const char *)text.data, REG_EXTENDED | REG_NOSUB), 0);
        for (unsigned i = 0; i < 10; i++) {
            char name[8] = {0};

            for (unsigned k = draw(7); k > 0; k--)
                name[k - 1] = "abc"[draw(3)];
            if (matches((const char *)text.data, name) != (regexec(&theirs, name, 0, NULL, 0) == 0))
                cr_assert_fail("%s against %s", (const char *)text.data, name);
        }
        regfree(&theirs);
        buf_fini(&text);
    }
}

Test(pattern, any_text_is_taken_or_refused)
{
    static const char letters[] = "ab()[]{}|*+?\\^$.:-,12QEpxi<>";
    unsigned taken = 0;

    for (unsigned round = 0; round < 20000; round++) {
        char text[12];
        size_t len = 1 + draw(sizeof(text));
        const char *why = NULL;
        struct topic_pattern *p;
        uint64_t steps = 0;

        for (size_t i = 0; i < len; i++)
            text[i] = letters[draw(sizeof(letters) - 1)];
        p = topic_pattern_new(slice_of(text, len), &why);
        CHECK((p == NULL) == (why != NULL));
        if (p != NULL)
            (void)topic_pattern_match(p, SLICE_LIT("ab-1"), &steps);
        taken += p != NULL;
        topic_pattern_free(p);
    }
    cr_assert(taken > 1000 && taken < 19000);
}
