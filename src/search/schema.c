#include "search/schema.h"

#include <float.h>
#include <stdlib.h>

#include "base/mem.h"
#include "search/arguments.h"
#include "search/text.h"

#define DEFAULT_STOPWORDS                                                                                    \
    "a an and are as at be but by for if in into is it no not of on or such that the their then there "      \
    "these they this to was will with"

const char *const search_field_types[] = {"TEXT", "TAG", "NUMERIC", "GEO", "VECTOR", NULL};
const char *const search_field_flags[] = {"CASESENSITIVE",  "SORTABLE",   "UNF",          "NOSTEM", "NOINDEX",
                                          "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", NULL};
const char *const search_index_options[] = {"NOFREQS", "NOFIELDS",      "NOOFFSETS",
                                            "NOHL",    "MAXTEXTFIELDS", NULL};
const char *const search_vector_types[] = {"FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16",
                                           "INT8",    "UINT8",   NULL};
const char *const search_vector_metrics[] = {"L2", "IP", "COSINE", NULL};

static bool parse_flag(struct search_args *a, const char *const *names, uint32_t allowed, uint32_t *flags)
{
    for (unsigned i = 0; names[i] != NULL; i++) {
        if ((allowed >> i & 1) && search_arg_is(a, names[i])) {
            *flags |= 1u << i;
            return true;
        }
    }
    return false;
}

static void parse_path(const struct search_schema *s, struct search_args *a, struct search_path *path)
{
    search_path_fini(path);
    if (!search_path_init(path, search_arg_text(a), s->on_json))
        search_fail(a->error, "Invalid JSONPath '%.*s'", SEARCH_QUOTE(path->text));
}

static void parse_vector(struct search_field *f, struct search_args *outer)
{
    static const char *const algorithms[] = {"FLAT", "HNSW", NULL};
    struct vector_params *v = &f->vector;
    bool has_type = false, has_metric = false;

    (void)search_arg_is_unsupported(outer, "SVS-VAMANA");
    *v =
        (struct vector_params){.hnsw = search_arg_choice(outer, algorithms), .m = 16, .ef_construction = 200};
    f->ef_runtime = 10;
    f->epsilon = 0.01;
    for (struct search_args a = search_arg_list(outer); search_args_left(&a);) {
        if (search_arg_is(&a, "TYPE")) {
            v->type = search_arg_choice(&a, search_vector_types);
            has_type = true;
        } else if (search_arg_is(&a, "DISTANCE_METRIC")) {
            v->metric = search_arg_choice(&a, search_vector_metrics);
            has_metric = true;
        } else if (search_arg_is(&a, "DIM")) {
            v->dim = (uint32_t)search_arg_integer(&a, 1, VECTOR_DIM_MAX);
        } else if (v->hnsw && search_arg_is(&a, "M")) {
            v->m = (uint32_t)search_arg_integer(&a, VECTOR_M_MIN, VECTOR_M_MAX);
        } else if (v->hnsw && search_arg_is(&a, "EF_CONSTRUCTION")) {
            v->ef_construction = (uint32_t)search_arg_integer(&a, 1, VECTOR_EF_CONSTRUCTION_MAX);
        } else if (v->hnsw && search_arg_is(&a, "EF_RUNTIME")) {
            f->ef_runtime = (uint32_t)search_arg_integer(&a, 1, UINT32_MAX);
        } else if (v->hnsw && search_arg_is(&a, "EPSILON")) {
            f->epsilon = search_arg_number(&a, 0, FLT_MAX);
        } else if (search_arg_is(&a, "INITIAL_CAP") || search_arg_is(&a, "BLOCK_SIZE")) {
            (void)search_arg_integer(&a, 0, INT64_MAX); /* allocation hints, which change no result */
        } else {
            search_arg_unknown(&a);
        }
    }
    if (!has_type || !has_metric || v->dim == 0)
        search_fail(outer->error,
                    "Missing mandatory parameter: cannot create %s index without specifying %s argument",
                    algorithms[v->hnsw],
                    !has_type     ? "TYPE"
                    : !has_metric ? "DISTANCE_METRIC"
                                  : "DIM");
}

static bool is_field_type(struct slice word)
{
    for (unsigned i = 0; search_field_types[i] != NULL; i++)
        if (slice_ieq(word, search_field_types[i]))
            return true;
    return false;
}

static bool parse_field_option(struct search_field *f, struct search_args *a)
{
    enum {
        OF_SCALARS = SEARCH_SORTABLE | SEARCH_UNF | SEARCH_NOINDEX | SEARCH_INDEXMISSING,
        OF_STRINGS = OF_SCALARS | SEARCH_WITHSUFFIXTRIE | SEARCH_INDEXEMPTY,
    };
    static const uint32_t allowed[] = {[SEARCH_TEXT] = OF_STRINGS | SEARCH_NOSTEM,
                                       [SEARCH_TAG] = OF_STRINGS | SEARCH_CASESENSITIVE,
                                       [SEARCH_NUMERIC] = OF_SCALARS,
                                       [SEARCH_GEO] = OF_SCALARS,
                                       [SEARCH_VECTOR] = SEARCH_INDEXMISSING};

    if (parse_flag(a, search_field_flags, allowed[f->type], &f->flags))
        return true;
    if (a->left > 1 && (is_field_type(a->next[1]) || slice_ieq(a->next[1], "AS")))
        return false; /* the next field may be named "weight" */
    if (f->type == SEARCH_TEXT && search_arg_is(a, "WEIGHT")) {
        f->weight = search_arg_number(a, 0, 1e9);
        return true;
    }
    if (f->type == SEARCH_TAG && search_arg_is(a, "SEPARATOR")) {
        struct slice separator = search_arg_text(a);

        f->separator = separator.len == 0 ? 0 : separator.data[0];
        return separator.len <= 1 ||
               search_fail(a->error, "Tag separator must be a single character. Got `%.*s`",
                           SEARCH_QUOTE(separator));
    }
    (void)search_arg_is_unsupported(a, "PHONETIC");
    return false;
}

static void parse_field(struct search_schema *s, struct search_args *a)
{
    struct search_field *f = SEARCH_PUSH(&s->arena, s->fields, s->field_count);

    *f = (struct search_field){.number = s->field_count - 1, .weight = 1, .separator = s->on_json ? 0 : ','};
    (void)search_within(a->error, SEARCH_LIMIT_FIELDS, s->field_count);
    parse_path(s, a, &f->path);
    f->name = search_arg_is(a, "AS") ? search_arg_text(a) : f->path.text;
    if (search_schema_field(s, f->name) != f)
        search_fail(a->error, "Duplicate field in schema - %.*s", SEARCH_QUOTE(f->name));
    if (search_arg_is_unsupported(a, "GEOSHAPE") || a->left == 0 || !is_field_type(*a->next))
        search_fail(a->error, "Invalid field type for field `%.*s`", SEARCH_QUOTE(f->name));
    a->option = f->name;
    f->type = search_arg_choice(a, search_field_types);
    if (f->type == SEARCH_VECTOR)
        parse_vector(f, a);
    while (parse_field_option(f, a))
        continue;
    if ((f->flags & SEARCH_SORTABLE) &&
        (s->on_json || f->type == SEARCH_NUMERIC || (f->flags & SEARCH_CASESENSITIVE)))
        f->flags |= SEARCH_UNF;
    if ((f->flags & SEARCH_NOINDEX) && (f->flags & SEARCH_INDEXMISSING))
        search_fail(a->error, "Field `%.*s` cannot be defined with both `NOINDEX` and `INDEXMISSING`",
                    SEARCH_QUOTE(f->name));
}

static void parse_stopwords(struct search_schema *s, struct search_args list)
{
    struct buf word = {0};

    s->has_own_stopwords = true;
    while (search_args_left(&list)) {
        buf_clear(&word);
        search_put_lower(&word, search_arg_text(&list));
        *SEARCH_PUSH(&s->arena, s->stopwords, s->stopword_count) = search_copy(&s->arena, buf_slice(&word));
    }
    buf_fini(&word);
}

unsigned search_arg_language(struct search_args *a)
{
    (void)search_arg_is_unsupported(a, "chinese yiddish malay tagalog");
    return search_arg_choice(a, search_languages);
}

static void parse_index_option(struct search_schema *s, struct search_args *a)
{
    static const char *const key_types[] = {"HASH", "JSON", NULL};

    if (search_arg_is(a, "ON")) {
        s->on_json = search_arg_choice(a, key_types);
    } else if (search_arg_is(a, "PREFIX")) {
        struct search_args list = search_arg_list(a);

        s->prefixes = list.next;
        s->prefix_count = list.left;
    } else if (search_arg_is(a, "FILTER")) {
        s->filter_text = search_arg_text(a);
    } else if (search_arg_is(a, "LANGUAGE")) {
        s->language = search_arg_language(a);
    } else if (search_arg_is(a, "LANGUAGE_FIELD")) {
        parse_path(s, a, &s->language_field);
    } else if (search_arg_is(a, "SCORE")) {
        s->score = search_arg_number(a, 0, 1);
    } else if (search_arg_is(a, "SCORE_FIELD")) {
        parse_path(s, a, &s->score_field);
    } else if (search_arg_is(a, "PAYLOAD_FIELD")) {
        parse_path(s, a, &s->payload_field);
    } else if (search_arg_is(a, "STOPWORDS")) {
        parse_stopwords(s, search_arg_list(a));
    } else if (search_arg_is(a, "SKIPINITIALSCAN")) {
        s->skips_initial_scan = true;
    } else if (!parse_flag(a, search_index_options, UINT32_MAX, &s->options) &&
               !search_arg_is_unsupported(a, "TEMPORARY INDEXALL")) {
        search_arg_unknown(a);
    }
}

static uint32_t add_filter_input(void *schema, struct slice name, struct search_error *e)
{
    struct search_schema *s = schema;
    const struct search_field *f = search_schema_field(s, name);
    struct search_path *input = SEARCH_PUSH(&s->arena, s->filter_inputs, s->filter_input_count);

    if (!slice_eq(name, SLICE_LIT("__key")) &&
        !search_path_init(input, f != NULL ? f->path.text : name, s->on_json))
        search_fail(e, "Invalid JSONPath '%.*s'", SEARCH_QUOTE(name));
    return s->filter_input_count - 1;
}

static void add_defaults(struct search_schema *s)
{
    static const struct slice any_key = {(const uint8_t *)"", 0};

    if (s->prefix_count == 0) {
        s->prefixes = &any_key;
        s->prefix_count = 1;
    }
    for (struct slice rest = SLICE_LIT(DEFAULT_STOPWORDS); !s->has_own_stopwords && rest.len != 0;)
        *SEARCH_PUSH(&s->arena, s->stopwords, s->stopword_count) = slice_cut(&rest, ' ');
    if (s->stopword_count != 0)
        qsort(s->stopwords, s->stopword_count, sizeof(*s->stopwords), slice_order);
}

struct search_schema *search_schema_new(struct slice arguments, struct search_error *e)
{
    struct search_schema *s;
    struct search_args a;

    if (!search_within(e, SEARCH_LIMIT_DEFINITION_BYTES, arguments.len))
        return NULL;
    s = mem_zalloc(sizeof(*s));
    s->score = 1;
    a = search_args_decode(&s->arena, arguments, e);
    while (search_args_left(&a) && !search_arg_is(&a, "SCHEMA"))
        parse_index_option(s, &a);
    while (search_args_left(&a))
        parse_field(s, &a);
    if (s->field_count == 0)
        search_fail(e, "Fields arguments are missing");
    if (s->filter_text.data != NULL)
        s->filter = search_expression_parse(&s->arena, s->filter_text, add_filter_input, s, e);
    add_defaults(s);
    if (!search_failed(e))
        return s;
    search_schema_free(s);
    return NULL;
}

void search_schema_free(struct search_schema *s)
{
    if (s == NULL)
        return;
    for (uint32_t i = 0; i < s->field_count; i++)
        search_path_fini(&s->fields[i].path);
    for (uint32_t i = 0; i < s->filter_input_count; i++)
        search_path_fini(&s->filter_inputs[i]);
    search_path_fini(&s->language_field);
    search_path_fini(&s->score_field);
    search_path_fini(&s->payload_field);
    search_arena_fini(&s->arena);
    mem_free(s);
}

const struct search_field *search_schema_field(const struct search_schema *s, struct slice name)
{
    for (uint32_t i = 0; i < s->field_count; i++)
        if (slice_eq(s->fields[i].name, name))
            return &s->fields[i];
    return NULL;
}

bool search_is_stopword(const struct search_schema *s, struct slice word)
{
    return s->stopword_count != 0 &&
           bsearch(&word, s->stopwords, s->stopword_count, sizeof(word), slice_order) != NULL;
}
