/* Search: parsing, indexing, execution and merging. The input has these lines, in the syntax of index_fixture.h:
 *
 *     the arguments of a query, which runs as FT.SEARCH and as FT.AGGREGATE
 *     a schema; empty: the default
 *     a document, which joins a few fixed ones
 *     the rest: another node's part of the result */
#include "tests/unit/search/index_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define SCHEMA                                                                                               \
    "SCHEMA t TEXT g TAG INDEXEMPTY n NUMERIC SORTABLE INDEXMISSING p GEO v VECTOR HNSW 6 TYPE FLOAT16 DIM " \
    "2 DISTANCE_METRIC COSINE"

enum { CHECKS_MAX = 16 };

static struct indexed f;
static struct slice document;
static unsigned checks;

static void time_out(struct search_meter *m)
{
    if (++checks > CHECKS_MAX)
        search_fail(&m->error, "timeout");
}

static void change_key(void)
{
    indexed_write(&f, "a", document);
}

static void put_documents(void)
{
    static const char *const fixed[][3] = {
        {"a", "t `red foxes running` g x,y n 1 p 10,20 v abcd",
         "{\"t\":[\"red foxes\",\"running\"],\"n\":[1,2],\"v\":[[1,2],[3,4]]}"},
        {"b", "t `the red hen` g `` n -2.5 v 0000",
         "{\"t\":\"red hen\",\"g\":[true,\"x\"],\"p\":\"10,20\",\"n\":null}"},
        {"c", "t \xc3\x84pfel g y", "[]"},
    };

    for (size_t i = 0; i < ARRAY_LEN(fixed); i++) {
        indexed_put(&f, fixed[i][0], slice_str(fixed[i][1 + f.schema->on_json]));
        indexed_put(&f, "d", i == 1 ? slice_str(fixed[0][1 + f.schema->on_json]) : document);
        (void)search_index_maintain(f.index);
    }
}

static void try_query(bool is_aggregate, struct slice query, struct slice part)
{
    struct answer a = indexed_query(&f, is_aggregate, 1 + query.len % 2, query);
    struct slice parts[] = {buf_slice(&a.parts[0]), part};
    struct search_result result = {0};

    CHECK(strstr(a.error.text, "ERR a node returned malformed") != a.error.text);
    if (!search_failed(&a.error) && part.len != 0)
        search_result_init(&result, a.request, parts, 2, 1, &(struct search_meter){.check = time_out});
    search_result_fini(&result);
    answer_fini(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice rest = slice_of(data, size), query = slice_cut(&rest, '\n'), schema = slice_cut(&rest, '\n');

    document = slice_cut(&rest, '\n');
    if (!indexed_init(&f, schema.len == 0 ? slice_str(SCHEMA) : schema))
        return 0;
    checks = 0;
    f.check = time_out;
    f.before_load = document.len % 2 != 0 ? change_key : NULL;
    put_documents();
    try_query(false, query, rest);
    try_query(true, query, rest);
    indexed_fini(&f);
    return 0;
}
