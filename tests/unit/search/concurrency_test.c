/* Queries while the index or the keys change. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>

#include "tests/unit/search/index_fixture.h"

enum { DOCUMENTS = 6000, BATCH = 200, OVERLAPS = 2 };

static struct indexed f;
static _Atomic bool is_over;
static _Atomic unsigned batches;

static void setup(void)
{
    cr_assert(indexed_init(&f, slice_str("SCHEMA t TEXT n NUMERIC v VECTOR HNSW 10 TYPE INT8 DIM 3 "
                                         "DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 8")));
}

static void teardown(void)
{
    indexed_fini(&f);
}

TestSuite(search_concurrency, .init = setup, .fini = teardown);

/* Write n replaces write n - DOCUMENTS, and keeps the vector of every second key. */
static void write_batch(void)
{
    search_index_lock(f.index);
    for (unsigned n = batches * BATCH; n < (batches + 1) * BATCH; n++) {
        unsigned v = n % 2 ? n : n % DOCUMENTS;
        char key[16], value[100];

        snprintf(key, sizeof(key), "%u", n % DOCUMENTS);
        snprintf(value, sizeof(value), "t `common word%u` n %u v %c%c%c", n, n, 'a' + v % 26, 'a' + v % 25,
                 'a' + v % 23);
        indexed_write(&f, key, slice_str(value));
        indexed_update(&f, key);
    }
    batches++;
    search_index_unlock(f.index);
}

static void *write_batches(void *unused)
{
    while (!is_over) {
        write_batch();
        (void)search_index_maintain(f.index);
    }
    return unused;
}

Test(search_concurrency, a_query_sees_one_state)
{
    static const char *const queries[] = {
        "`word* @n:[0 +inf] -absent` NOCONTENT SORTBY n LIMIT 0 9999",
        "`(common *ord*)=>{$slop: 0}` NOCONTENT SORTBY n LIMIT 0 9999",
        "`*=>[KNN 9999 @v $v]` NOCONTENT SORTBY n LIMIT 0 9999 PARAMS 2 v aaa",
        "`(word* -common) | @v:[VECTOR_RANGE 9999 $v]` NOCONTENT SORTBY n LIMIT 0 9999 PARAMS 2 v aaa",
    };
    pthread_t writer;

    while (batches < DOCUMENTS / BATCH)
        write_batch();
    cr_assert_eq(pthread_create(&writer, NULL, write_batches, NULL), 0);
    for (unsigned i = 0; i < OVERLAPS * ARRAY_LEN(queries);) {
        unsigned before = batches;
        struct answer a = indexed_query(&f, false, 1, slice_str(queries[i % ARRAY_LEN(queries)]));

        cr_assert_eq(a.result.count, DOCUMENTS, "query %u: %zu rows %s", i, a.result.count, a.error.text);
        for (size_t row = 1; row < DOCUMENTS; row++)
            CHECK(a.result.rows[row].rank.sort_key.number == a.result.rows[row - 1].rank.sort_key.number + 1);
        answer_fini(&a);
        i += batches > before + 1;
    }
    is_over = true;
    cr_assert_eq(pthread_join(writer, NULL), 0);
}

static const char *replacement;

static void replace_first(void)
{
    indexed_put(&f, "a", slice_str(replacement));
}

/* Key "a" gets this value after the matching. `expected` has the total, and each row's key and n. */
static void check_change(const char *query, const char *value, const char *expected)
{
    for (unsigned nodes = 1; nodes <= 2; nodes++) {
        struct buf rows = {0};
        struct answer a;

        indexed_put(&f, "a", slice_str("t red n 1 v aaa"));
        indexed_put(&f, "b", slice_str("t red n 3 v bbb"));
        indexed_put(&f, "c", slice_str("t red n 5 v ccc"));
        replacement = value;
        f.before_load = replace_first;
        a = indexed_query(&f, false, nodes, slice_str(query));
        buf_printf(&rows, "%u", (unsigned)a.result.total);
        for (size_t i = 0; i < a.result.count; i++) {
            char space[SEARCH_NUMBER_TEXT];
            struct slice n = search_value_text(answer_value(&a, i, "n"), space);

            buf_printf(&rows, " %.*s=%.*s", SEARCH_QUOTE(a.result.rows[i].rank.key), SEARCH_QUOTE(n));
        }
        cr_expect(slice_eq(buf_slice(&rows), slice_str(expected)), "%s, %u nodes: %.*s", value, nodes,
                  (int)rows.len, rows.data);
        buf_fini(&rows);
        answer_fini(&a);
    }
}

Test(search_concurrency, a_key_changes_between_matching_and_loading)
{
    const char *query = "red RETURN 2 n t SORTBY n LIMIT 0 2";

    check_change(query, "", "2 b=3 c=5");
    check_change(query, "t blue n 1", "2 b=3 c=5");
    check_change(query, "t red n invalid", "2 b=3 c=5");
    check_change(query, "t red n 2", "3 a=2 b=3");
    check_change(query, "t red n 4", "3 b=3 a=4");
}

Test(search_concurrency, a_changed_key_does_not_displace_a_better_one)
{
    check_change("red RETURN 2 n t SORTBY n LIMIT 0 2", "t red n 9", "3 b=3 c=5");
}

Test(search_concurrency, knn_replaces_a_neighbor_that_is_gone)
{
    const char *query = "`*=>[KNN 2 @v $v AS d]` RETURN 2 n t SORTBY d PARAMS 2 v aaa";

    check_change(query, "", "2 b=3 c=5");
    check_change(query, "n 1", "2 b=3 c=5");
}
