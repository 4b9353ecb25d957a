/* The definition of an index: the arguments of FT.CREATE after its name. Immutable; any thread.
 *
 * The topology stores those arguments, so whatever this parser has accepted must stay valid. */
#ifndef GM_SEARCH_SCHEMA_H
#define GM_SEARCH_SCHEMA_H

#include "search/expression.h"
#include "search/key_reader.h"
#include "search/vector/vector_index.h"

enum search_field_type { SEARCH_TEXT, SEARCH_TAG, SEARCH_NUMERIC, SEARCH_GEO, SEARCH_VECTOR };

/* In the order of FT.INFO. */
enum {
    SEARCH_CASESENSITIVE = 1 << 0,
    SEARCH_SORTABLE = 1 << 1,
    SEARCH_UNF = 1 << 2,
    SEARCH_NOSTEM = 1 << 3,
    SEARCH_NOINDEX = 1 << 4,
    SEARCH_WITHSUFFIXTRIE = 1 << 5,
    SEARCH_INDEXEMPTY = 1 << 6,
    SEARCH_INDEXMISSING = 1 << 7,
};

enum {
    SEARCH_NOFREQS = 1 << 0,
    SEARCH_NOFIELDS = 1 << 1,
    SEARCH_NOOFFSETS = 1 << 2,
    SEARCH_NOHL = 1 << 3,
    SEARCH_MAXTEXTFIELDS = 1 << 4
};

/* The keywords of the enums and flags, each list ended by NULL. */
extern const char *const search_field_types[], *const search_field_flags[], *const search_index_options[];
extern const char *const search_vector_types[], *const search_vector_metrics[];

struct search_field {
    struct slice name;
    struct search_path path;
    enum search_field_type type;
    uint32_t number, flags;
    double weight;
    uint8_t separator; /* 0: none */
    struct vector_params vector;
    uint32_t ef_runtime;
    double epsilon;
};

struct search_schema {
    struct search_arena arena;
    bool on_json, skips_initial_scan, has_own_stopwords;
    uint32_t options, language;
    double score;
    const struct slice *prefixes; /* at least one, which may be empty */
    struct slice *stopwords;      /* sorted */
    struct search_field *fields;
    uint32_t prefix_count, stopword_count, field_count;
    struct search_path language_field, score_field, payload_field;
    struct slice filter_text;
    const struct search_expression *filter; /* NULL: none */
    struct search_path *filter_inputs;      /* its row; no text stands for the key */
    uint32_t filter_input_count;
};

/* `arguments` are lslices. NULL: see the error. */
struct search_schema *search_schema_new(struct slice arguments, struct search_error *e);
void search_schema_free(struct search_schema *s);
const struct search_field *search_schema_field(const struct search_schema *s,
                                               struct slice name); /* or NULL */
bool search_is_stopword(const struct search_schema *s, struct slice word);

struct search_args;
unsigned search_arg_language(struct search_args *a);

/* Whether the index keeps the field's first value, so that sorting need not read the keys. */
static inline bool search_field_is_stored(const struct search_field *f)
{
    return f->type == SEARCH_TEXT ? (f->flags & SEARCH_SORTABLE) != 0 : f->type != SEARCH_VECTOR;
}

#endif
