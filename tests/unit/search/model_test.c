/* Random writes and queries, compared with a brute-force model. GOMSG_SEARCH_SEED selects another seed. */
#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/rand.h"
#include "tests/unit/search/index_fixture.h"

enum {
    DOCUMENTS = 1200,
    WORDS = 400,
    WORD_BYTES = 12,
    LENGTH = 6,
    TAGS = 6,
    NUMBERS = 500,
    DIM = 3,
    GROUPS = 5
};
enum { ROUNDS = 20, QUERIES = 40, FORMS = 3, INFLECTED = 4 * FORMS };

struct document {
    bool exists, has_number;
    int64_t expire_ms;
    int words[2][LENGTH], length[2]; /* of the fields t0 and t1; the second is not stemmed */
    int tags, number, group, vector_count;
    char vectors[2][DIM]; /* letters, so that a blob is text */
    struct geo_point point;
};

struct set {
    bool has[DOCUMENTS];
};

#define MATCH(set, condition)                                                                                \
    for (const struct document *d = documents; d < documents + DOCUMENTS; d++)                               \
    (set)->has[d - documents] = (condition)

static struct indexed f;
static struct rand rng;
static struct document documents[DOCUMENTS];
static char words[WORDS][WORD_BYTES] = {"walk", "walked", "walking", "run",  "runs",  "running",
                                        "city", "cities", "citied",  "jump", "jumps", "jumped"};
static char target[DIM];
static struct buf text;

static int below(int bound)
{
    return (int)rand_below(&rng, (uint64_t)bound);
}

static int random_word(void)
{
    return below(below(4) == 0 ? WORDS : INFLECTED + 2);
}

static void random_vector(char vector[DIM])
{
    for (int i = 0; i < DIM; i++)
        vector[i] = (char)('a' + below(26));
}

static struct geo_point random_point(void)
{
    int east = 170 + below(20); /* on both sides of the date line */

    return (struct geo_point){east >= 180 ? east - 360 : east, below(20) - 10};
}

/* ---- writes ---- */

static void put_words(const struct document *d, int field)
{
    static const char *const separators[] = {" ", ", ", " the ", "-"};

    for (int i = 0; i < d->length[field]; i++) {
        const char *word = words[d->words[field][i]];

        buf_printf(&text, "%c%s", word[0] ^ (below(2) << 5), word + 1);
        buf_put_str(&text, separators[below(4)]);
    }
}

static void put_hash(const struct document *d)
{
    buf_printf(&text, "group %d place %g,%g", d->group, d->point.longitude, d->point.latitude);
    for (int field = 0; field < 2; field++) {
        buf_printf(&text, " t%d `", field);
        put_words(d, field);
        buf_put_str(&text, "`");
    }
    buf_put_str(&text, " tags `none");
    for (int tag = 0; tag < TAGS; tag++)
        if (d->tags >> tag & 1)
            buf_printf(&text, ", A long tag %d", tag);
    buf_put_str(&text, "`");
    if (d->has_number)
        buf_printf(&text, " n %d", d->number);
    if (d->vector_count != 0)
        buf_printf(&text, " v %.*s", DIM, d->vectors[0]);
}

static void put_json(const struct document *d)
{
    buf_printf(&text, "{\"group\":%d,\"place\":\"%g,%g\"", d->group, d->point.longitude, d->point.latitude);
    for (int field = 0; field < 2; field++) {
        buf_printf(&text, ",\"t%d\":\"", field);
        put_words(d, field);
        buf_put_str(&text, "\"");
    }
    if (d->has_number)
        buf_printf(&text, ",\"n\":%d", d->number);
    buf_put_str(&text, ",\"tags\":[\"none\"");
    for (int tag = 0; tag < TAGS; tag++)
        if (d->tags >> tag & 1)
            buf_printf(&text, ",\"A long tag %d\"", tag);
    buf_put_str(&text, "],\"v\":[");
    for (int i = 0; i < d->vector_count; i++)
        buf_printf(&text, "%s[%d,%d,%d]", i == 0 ? "" : ",", d->vectors[i][0], d->vectors[i][1],
                   d->vectors[i][2]);
    buf_put_str(&text, "]}");
}

static void randomize(struct document *d)
{
    d->expire_ms = below(8) == 0 ? f.keys.now_ms + 1 + below(5) : 0;
    for (int i = 0; i < 2; i++) {
        d->length[i] = below(LENGTH + 1);
        for (int k = 0; k < LENGTH; k++)
            d->words[i][k] = random_word();
        if (d->vectors[i][0] == 0 || below(2) == 0)
            random_vector(d->vectors[i]);
    }
    d->vector_count = below(8) == 0 ? 0 : 1 + below(f.schema->on_json ? 2 : 1);
    d->has_number = below(8) != 0;
    d->number = below(NUMBERS) - NUMBERS / 2;
    d->tags = below(1 << TAGS);
    d->group = below(GROUPS);
    d->point = random_point();
}

static void write_document(int id, bool exists)
{
    struct document *d = &documents[id];
    char key[16];

    snprintf(key, sizeof(key), "%d", id);
    randomize(d);
    d->exists = exists && below(50) != 0;
    if (!d->exists)
        d->point.latitude = 100; /* an invalid field keeps the key out of the index */
    buf_clear(&text);
    if (exists)
        (f.schema->on_json ? put_json : put_hash)(d);
    indexed_put(&f, key, buf_slice(&text));
    if (d->expire_ms != 0 && kv_key_expire_at(&f.keys, slice_str(key), d->expire_ms))
        indexed_update(&f, key);
}

/* ---- Each of these appends a random clause, and computes its matches. ---- */

static int edit_distance(const char *a, const char *b)
{
    int cost[WORD_BYTES][WORD_BYTES] = {0}, rows = (int)strlen(a), columns = (int)strlen(b);

    for (int i = 0; i <= rows; i++) {
        for (int k = 0; k <= columns; k++) {
            int gap = i * k == 0 ? i + k : 1 + MIN_OF(cost[i - 1][k], cost[i][k - 1]);

            cost[i][k] = i * k == 0 ? gap : MIN_OF(gap, cost[i - 1][k - 1] + (a[i - 1] != b[k - 1]));
        }
    }
    return cost[rows][columns];
}

enum word_clause { STEMMED, EXACT, PREFIX, SUFFIX, INFIX, ONE_EDIT, TWO_EDITS, WORD_CLAUSES };

static bool selects(enum word_clause kind, const char *part, const char *word)
{
    if (kind == PREFIX)
        return strncmp(word, part, strlen(part)) == 0;
    if (kind == SUFFIX)
        return strcmp(word + strlen(word) - strlen(part), part) == 0;
    if (kind == INFIX)
        return strstr(word, part) != NULL;
    return kind >= ONE_EDIT ? edit_distance(part, word) <= 1 + (kind == TWO_EDITS) : strcmp(word, part) == 0;
}

static void add_word(struct set *s)
{
    static const char *const fields[] = {"", "@t0:", "@t1:", "@t0|t1:"};
    static const char *const marks[][2] = {{"", ""},   {"\"", "\""}, {"", "*"},   {"*", ""},
                                           {"*", "*"}, {"%", "%"},   {"%%", "%%"}};
    enum word_clause kind = (enum word_clause)below(WORD_CLAUSES);
    int word = random_word(), mask = below(4), len = (int)strlen(words[word]);
    int kept = kind >= PREFIX && kind <= INFIX ? 2 + below(2) : len;
    char part[WORD_BYTES] = "";
    int in_fields[WORDS];

    memcpy(part, words[word] + (kind == PREFIX ? 0 : len - kept), (size_t)kept);
    buf_printf(&text, "%s%s%s%s", fields[mask], marks[kind][0], part, marks[kind][1]);
    for (int i = 0; i < WORDS; i++)
        in_fields[i] =
            selects(kind, part, words[i]) ? 3 : kind == STEMMED && i < INFLECTED && i / FORMS == word / FORMS;
    for (int id = 0; id < DOCUMENTS; id++)
        for (int field = 0; field < 2; field++)
            for (int i = 0; i < documents[id].length[field]; i++)
                s->has[id] |=
                    (in_fields[documents[id].words[field][i]] & (mask == 0 ? 3 : mask)) >> field & 1;
}

static bool has_pair(const struct document *d, int first, int second, int slop)
{
    for (int i = 0; i < d->length[1]; i++)
        for (int k = i + 1; k < d->length[1] && k - i - 1 <= slop; k++)
            if (d->words[1][i] == first && d->words[1][k] == second)
                return true;
    return false;
}

static void add_slop(struct set *s)
{
    int a = random_word(), b = random_word(), slop = below(4);
    bool in_order = a == b || below(2) == 0;

    buf_printf(&text, "@t1:(%s %s)=>{$slop: %d; $inorder: %s}", words[a], words[b], slop,
               in_order ? "true" : "false");
    MATCH(s, has_pair(d, a, b, slop) || (!in_order && has_pair(d, b, a, slop)));
}

static void add_phrase(struct set *s)
{
    const int *phrase = documents[below(DOCUMENTS)].words[0];
    int count = 2 + below(3);

    buf_put_str(&text, "@t0:\"");
    for (int i = 0; i < count; i++)
        buf_printf(&text, "%s ", words[phrase[i]]);
    buf_put_str(&text, "\"");
    for (int id = 0; id < DOCUMENTS; id++)
        for (int i = 0; i + count <= documents[id].length[0]; i++)
            s->has[id] |= memcmp(documents[id].words[0] + i, phrase, (size_t)count * sizeof(int)) == 0;
}

static void add_tags(struct set *s)
{
    int a = below(TAGS + 1), b = below(TAGS + 1);

    buf_printf(&text, "@tags:{a long TAG %d | *g\\ %d}", a, b);
    MATCH(s, (d->tags & (1 << a | 1 << b)) != 0);
}

static void add_range(struct set *s)
{
    int min = below(NUMBERS + 100) - NUMBERS / 2 - 50, max = min + below(1 << below(10));
    int open_min = below(2), open_max = below(2);

    buf_printf(&text, "@n:[%s%d %s%d]", open_min ? "(" : "", min, open_max ? "(" : "", max);
    MATCH(s, d->has_number && d->number >= min + open_min && d->number <= max - open_max);
}

static void add_missing(struct set *s)
{
    buf_put_str(&text, "ismissing(@n)");
    MATCH(s, !d->has_number);
}

static void add_circle(struct set *s)
{
    struct geo_point center = random_point();
    int km = 1 + below(1500);

    buf_printf(&text, "@place:[%g %g %d km]", center.longitude, center.latitude, km);
    MATCH(s, d->exists && geo_distance(center, geo_point_of(geo_score(d->point))) <= km * 1000.0);
}

static double distance_of(const struct document *d)
{
    double least = INFINITY;

    for (int i = 0; i < d->vector_count; i++) {
        int sum = 0;

        for (int k = 0; k < DIM; k++)
            sum += (d->vectors[i][k] - target[k]) * (d->vectors[i][k] - target[k]);
        least = fmin(least, sum);
    }
    return least;
}

static void add_vector_range(struct set *s)
{
    int radius = below(300);

    buf_printf(&text, "@v:[VECTOR_RANGE %d $v]", radius);
    MATCH(s, distance_of(d) <= radius);
}

static struct set add_clause(int depth)
{
    static void (*const leaves[])(struct set *) = {add_word,   add_word,        add_word,  add_slop,
                                                   add_phrase, add_tags,        add_range, add_missing,
                                                   add_circle, add_vector_range};
    char op = depth == 0 ? 0 : "  ||-~"[below(7)];
    struct set s = {0}, other;

    buf_put_u8(&text, '(');
    if (op == 0) {
        leaves[below(ARRAY_LEN(leaves))](&s);
    } else {
        if (op == ' ' || op == '|')
            s = add_clause(depth - 1);
        buf_put_u8(&text, (uint8_t)op);
        other = add_clause(depth - 1);
        for (int i = 0; i < DOCUMENTS; i++)
            s.has[i] = op == ' '   ? s.has[i] && other.has[i]
                       : op == '|' ? s.has[i] || other.has[i]
                                   : op == '~' || !other.has[i];
    }
    buf_put_u8(&text, ')');
    return s;
}

/* ---- Each of these completes the request, and checks its result. ---- */

#define EXPECT(condition)                                                                                    \
    do {                                                                                                     \
        if (!(condition))                                                                                    \
            cr_assert_fail("%s: %.*s", #condition, (int)text.len, (const char *)text.data);                  \
    } while (0)

static struct answer run(bool is_aggregate)
{
    struct answer a;

    buf_printf(&text, " PARAMS 2 v %.*s", DIM, target);
    a = indexed_query(&f, is_aggregate, 1 + (unsigned)below(3), buf_slice(&text));
    buf_printf(&text, " %s", a.error.text);
    EXPECT(!search_failed(&a.error));
    return a;
}

static const struct document *take_row(struct set *s, const struct search_row *row)
{
    double id = 0;

    EXPECT(slice_to_double(row->rank.key, &id) && s->has[(int)id]);
    s->has[(int)id] = false;
    return &documents[(int)id];
}

static void check_all(struct set *s)
{
    struct answer a;

    buf_printf(&text, "` RETURN 1 group LIMIT 0 %d", DOCUMENTS);
    a = run(false);
    for (size_t i = 0; i < a.result.count; i++) {
        double group;

        EXPECT(search_value_to_number(answer_value(&a, i, "group"), &group) &&
               group == take_row(s, &a.result.rows[i])->group);
        EXPECT(i == 0 || a.result.rows[i - 1].rank.score >= a.result.rows[i].rank.score);
    }
    EXPECT(a.result.total == a.result.count && memchr(s->has, true, DOCUMENTS) == NULL);
    answer_fini(&a);
}

static int compare_doubles(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void check_page(struct set *s, double (*rank)(const struct document *), size_t max)
{
    size_t offset = (size_t)below(1 << below(9)), limit = (size_t)below(30), count = 0;
    double ranks[DOCUMENTS];
    struct answer a;

    for (int id = 0; id < DOCUMENTS; id++)
        if (s->has[id])
            ranks[count++] = rank(&documents[id]);
    qsort(ranks, count, sizeof(*ranks), compare_doubles);
    count = MIN_OF(count, max);
    buf_printf(&text, " LIMIT %zu %zu", limit == 0 ? 0 : offset, limit);
    a = run(false);
    EXPECT(a.result.total == count && a.result.count == (offset > count ? 0 : MIN_OF(limit, count - offset)));
    for (size_t i = 0; i < a.result.count; i++)
        EXPECT(rank(take_row(s, &a.result.rows[i])) == ranks[offset + i]);
    answer_fini(&a);
}

static double ascending(const struct document *d)
{
    return d->has_number ? d->number : NUMBERS;
}

static double descending(const struct document *d)
{
    return d->has_number ? -d->number : NUMBERS;
}

static void check_sorted(struct set *s)
{
    bool descends = below(2) == 0;

    buf_printf(&text, "` SORTBY n %s", descends ? "DESC" : "ASC");
    check_page(s, descends ? descending : ascending, DOCUMENTS);
}

static void check_nearest(struct set *s)
{
    int k = below(1 << below(9));

    MATCH(s, s->has[d - documents] && d->vector_count != 0);
    buf_printf(&text, "=>[KNN %d @v $v AS distance]` SORTBY distance", k);
    check_page(s, distance_of, (size_t)k);
}

/* Pages must not overlap although many scores are equal. */
static void check_paging(struct set *s)
{
    enum { PAGE = 250 };

    for (size_t query_len = text.len, offset = 0, total = 1; offset < total; offset += PAGE) {
        struct answer a;

        text.len = query_len;
        buf_printf(&text, "` NOCONTENT LIMIT %zu %d", offset, PAGE);
        a = run(false);
        for (size_t i = 0; i < a.result.count; i++)
            (void)take_row(s, &a.result.rows[i]);
        total = a.result.total;
        answer_fini(&a);
    }
    EXPECT(memchr(s->has, true, DOCUMENTS) == NULL);
}

static void check_groups(struct set *s)
{
    int counts[GROUPS] = {0}, sums[GROUPS] = {0};
    struct answer a;
    size_t row = 0;

    for (const struct document *d = documents; d < documents + DOCUMENTS; d++) {
        bool passes = s->has[d - documents] && d->has_number && d->number > -100;

        counts[d->group] += passes;
        sums[d->group] += passes ? 2 * d->number + 1 : 0;
    }
    buf_put_str(&text,
                "` LOAD 1 @n FILTER exists(@n) FILTER `@n > -100` APPLY `2 * @n + 1` AS odd GROUPBY 1 @group "
                "REDUCE COUNT 0 AS count REDUCE SUM 1 @odd AS sum SORTBY 2 @group ASC");
    a = run(true);
    for (int group = 0; group < GROUPS; group++) {
        if (counts[group] == 0)
            continue;
        EXPECT(answer_value(&a, row, "count").number == counts[group]);
        EXPECT(answer_value(&a, row++, "sum").number == sums[group]);
    }
    EXPECT(row == a.result.count);
    answer_fini(&a);
}

static void check_query(void)
{
    static void (*const checks[])(struct set *) = {check_all, check_sorted, check_nearest, check_paging,
                                                   check_groups};
    bool is_wildcard = below(12) == 0;
    struct set s = {0};

    random_vector(target);
    buf_clear(&text);
    buf_put_str(&text, is_wildcard ? "`*" : "`");
    if (!is_wildcard)
        s = add_clause(below(4));
    MATCH(&s, (is_wildcard || s.has[d - documents]) && d->exists &&
                  (d->expire_ms == 0 || d->expire_ms > f.keys.now_ms));
    checks[below(ARRAY_LEN(checks))](&s);
}

static void check_purge_frees_everything(void)
{
    struct search_index_stats left;

    for (uint32_t partition = 0, cursor = 0; partition < INDEXED_PARTITIONS; partition += cursor == 0)
        f.bytes -= (int64_t)search_index_purge(f.index, partition, &cursor);
    while (search_index_maintain(f.index))
        continue;
    left = search_index_stats(f.index);
    cr_assert_eq(f.bytes, 0);
    cr_assert_eq(left.documents | left.terms | left.postings | left.words | left.vector_bytes | left.bytes,
                 0);
}

static void compare_with_model(const char *schema)
{
    const char *seed = getenv("GOMSG_SEARCH_SEED");

    cr_assert(indexed_init(&f, slice_str(schema)), "%s", f.error.text);
    rand_seed(&rng, 2 * (seed == NULL ? 0 : strtoull(seed, NULL, 10)) + f.schema->on_json);
    for (int i = INFLECTED; i < WORDS; i++)
        snprintf(words[i], WORD_BYTES, "%s%d", i % 2 ? "w" : "longword", i);
    for (int round = 0; round < ROUNDS; round++, f.keys.now_ms++) {
        bool shrinks = round % 10 == 7;

        for (int id = 0; id < DOCUMENTS; id++)
            if (shrinks ? below(30) != 0 : below(3) == 0)
                write_document(id, !shrinks && below(10) != 0);
        for (int steps = below(1000); steps > 0 && search_index_maintain(f.index);)
            steps--;
        for (int i = 0; i < QUERIES; i++)
            check_query();
    }
    check_purge_frees_everything();
    indexed_fini(&f);
    buf_fini(&text);
}

/* This EF_RUNTIME makes the results exact. vector_index_test.c measures recall. */
Test(search_model, hashes)
{
    compare_with_model(
        "SCHEMA t0 TEXT t1 TEXT NOSTEM WEIGHT 2 tags TAG n NUMERIC INDEXMISSING group NUMERIC SORTABLE place "
        "GEO "
        "v VECTOR HNSW 10 TYPE INT8 DIM 3 DISTANCE_METRIC L2 EF_CONSTRUCTION 16 EF_RUNTIME 1000");
}

Test(search_model, json)
{
    compare_with_model("ON JSON SCHEMA $.t0 AS t0 TEXT $.t1 AS t1 TEXT NOSTEM $.tags[*] AS tags TAG $.n AS n "
                       "NUMERIC INDEXMISSING "
                       "$.group AS group NUMERIC SORTABLE $.place AS place GEO $.v[*] AS v VECTOR FLAT 6 "
                       "TYPE INT8 DIM 3 DISTANCE_METRIC L2");
}
