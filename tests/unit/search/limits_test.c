/* The engine at and above the limits of limits.def. tests/integration/resp/search_limits_test.py has the server's. */
#include <criterion/criterion.h>

#include "tests/unit/search/index_fixture.h"

static struct indexed f;
static struct buf text;

static void setup(void)
{
    cr_assert(indexed_init(
        &f, slice_str("SCHEMA t TEXT tag TAG n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2")));
    indexed_put(&f, "key", slice_str("t x n 1 v a"));
}

static void teardown(void)
{
    indexed_fini(&f);
    buf_fini(&text);
}

TestSuite(search_limits, .init = setup, .fini = teardown);

/* A "#" in `item` stands for its number. */
static struct slice repeat(const char *head, const char *item, size_t count, const char *tail)
{
    const char *mark = strchr(item, '#');

    buf_clear(&text);
    buf_put_str(&text, head);
    if (strlen(item) == 1) {
        memset(buf_reserve(&text, count), item[0], count);
        buf_advance(&text, count);
        count = 0;
    }
    for (size_t i = 0; i < count; i++) {
        if (mark != NULL)
            buf_printf(&text, "%.*s%zu", (int)(mark - item), item, i);
        buf_put_str(&text, mark != NULL ? mark + 1 : item);
    }
    buf_put_str(&text, tail);
    return buf_slice(&text);
}

static void expect_limit(const struct search_error *e, enum search_limit limit, bool is_exceeded)
{
    struct search_error expected = {0};

    (void)search_within(&expected, limit, is_exceeded ? UINT64_MAX : 0);
    cr_expect_str_eq(e->text, expected.text, "%.40s: '%s', not '%s'", text.data, e->text, expected.text);
}

Test(search_limits, requests)
{
#define LIMIT(name) SEARCH_LIMIT_##name, SEARCH_##name##_MAX
    static const struct {
        enum search_limit limit;
        size_t most; /* items; the rest of the request counts too */
        const char *head, *item, *tail;
    } cases[] = {
        {LIMIT(REQUEST_BYTES) - 17, "* PARAMS 2 p ", "x", ""},
        {LIMIT(QUERY_TERMS) - 2, "`", "x ", "`"},
        {LIMIT(NESTING) - 1, "", "-", "x"},
        {LIMIT(NESTING) - 1, "* FILTER ", "!", "1"},
        {LIMIT(PATTERN_BYTES), "w'", "?", "'"},
        {LIMIT(PATTERN_BYTES), "%%%", "x", "%%%"},
        {LIMIT(PHRASE_TERMS), "`\"", "x ", "\"`"},
        {LIMIT(VECTOR_CLAUSES), "`", "@v:[VECTOR_RANGE 1 $v] ", "` PARAMS 2 v a"},
        {LIMIT(EXPRESSION_TERMS) / 2 - 1, "* FILTER 1", "+1", ""},
        {LIMIT(COLUMNS), "* GROUPBY 0", " REDUCE COUNT 0 AS c#", ""},
        {LIMIT(STEPS), "*", " FILTER 1", ""},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const size_t counts[] = {cases[i].most, cases[i].most + 1, cases[i].most + 200000};

        for (size_t k = 0; k < ARRAY_LEN(counts); k++) {
            struct answer a =
                indexed_query(&f, true, 1, repeat(cases[i].head, cases[i].item, counts[k], cases[i].tail));

            expect_limit(&a.error, cases[i].limit, k != 0);
            answer_fini(&a);
        }
    }
}

Test(search_limits, definitions)
{
    for (size_t over = 0; over < 2; over++) {
        struct indexed other;

        if (indexed_init(&other, repeat("SCHEMA", " f# TAG", SEARCH_FIELDS_MAX + over, "")))
            indexed_fini(&other);
        expect_limit(&other.error, SEARCH_LIMIT_FIELDS, over);
        if (indexed_init(&other, repeat("SCHEMA ", "f", SEARCH_DEFINITION_BYTES_MAX - 14 + over, " TAG")))
            indexed_fini(&other);
        expect_limit(&other.error, SEARCH_LIMIT_DEFINITION_BYTES, over);
    }
}

Test(search_limits, documents_and_results)
{
    struct answer a;

    indexed_put(&f, "key", repeat("t ", ".", SEARCH_DOCUMENT_BYTES_MAX, ""));
    expect_limit(&f.error, SEARCH_LIMIT_DOCUMENT_BYTES, true);
    cr_assert_eq(search_index_stats(f.index).documents, 0);
    indexed_put(&f, "key", repeat("t ", ".", SEARCH_DOCUMENT_BYTES_MAX - 32, ""));
    cr_assert_eq(search_index_stats(f.index).documents, 1);
    a = indexed_query(
        &f, true, 1,
        repeat("*", " LOAD 3 t AS c#", SEARCH_RESULT_BYTES_MAX / SEARCH_DOCUMENT_BYTES_MAX + 1, ""));
    expect_limit(&a.error, SEARCH_LIMIT_RESULT_BYTES, true);
    answer_fini(&a);
}

static void time_out(struct search_meter *m)
{
    static unsigned checks;

    if (++checks > 100)
        search_fail(&m->error, "timeout");
}

Test(search_limits, a_timeout_ends_a_wildcard_within_one_long_term)
{
    struct answer a;

    indexed_put(&f, "key", repeat("tag ", "a", 100000, "b"));
    a = indexed_query(&f, false, 1, repeat("@tag:{w'a*", "a", 20, "?b*'}"));
    cr_assert_eq(a.result.total, 1);
    answer_fini(&a);
    f.check = time_out;
    a = indexed_query(&f, false, 1, repeat("@tag:{*", "a", 1000, "c*}"));
    cr_assert_str_eq(a.error.text, "timeout");
    answer_fini(&a);
}
