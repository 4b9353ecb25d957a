#include "ctl/migrate/redis/index_definition.h"

#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

enum { OPTIONS_MAX = 16 };
enum option_kind { FLAG, TEXT, NUMBER, TUNING, LIST };

struct option {
    const char *shown;   /* by FT.INFO */
    const char *keyword; /* of FT.CREATE; NULL: the caller writes the value */
    enum option_kind kind;
    const char *omitted; /* a default that only some versions show */
};

static const struct option index_options[OPTIONS_MAX] = {
    {"key_type", "ON", TEXT, NULL},
    {"prefixes", "PREFIX", LIST, NULL},
    {"filter", "FILTER", TEXT, NULL},
    {"default_language", "LANGUAGE", TEXT, "english"},
    {"language_field", "LANGUAGE_FIELD", TEXT, NULL},
    {"default_score", "SCORE", NUMBER, "1"},
    {"score_field", "SCORE_FIELD", TEXT, NULL},
    {"payload_field", "PAYLOAD_FIELD", TEXT, NULL},
    {"indexes_all", "INDEXALL", TEXT, "false"},
};

static const struct option scalar_options[OPTIONS_MAX] = {
    {"WEIGHT", "WEIGHT", NUMBER, "1"},
    {"SEPARATOR", "SEPARATOR", TEXT, NULL},
    {"CASESENSITIVE", "CASESENSITIVE", FLAG, NULL},
    {"NOSTEM", "NOSTEM", FLAG, NULL},
    {"WITHSUFFIXTRIE", "WITHSUFFIXTRIE", FLAG, NULL},
    {"INDEXEMPTY", "INDEXEMPTY", FLAG, NULL},
    {"INDEXMISSING", "INDEXMISSING", FLAG, NULL},
    {"SORTABLE", "SORTABLE", FLAG, NULL},
    {"UNF", "UNF", FLAG, NULL},
    {"NOINDEX", "NOINDEX", FLAG, NULL},
};

static const struct option vector_options[OPTIONS_MAX] = {
    {"algorithm", NULL, TEXT, NULL},
    {"data_type", "TYPE", TEXT, NULL},
    {"dim", "DIM", NUMBER, NULL},
    {"distance_metric", "DISTANCE_METRIC", TEXT, NULL},
    {"M", "M", NUMBER, NULL},
    {"ef_construction", "EF_CONSTRUCTION", NUMBER, NULL},
    {"ef_runtime", "EF_RUNTIME", TUNING, "10"},
    {"epsilon", "EPSILON", TUNING, "0.01"},
    {"INDEXMISSING", "INDEXMISSING", FLAG, NULL},
};

static struct slice text_of(const redisReply *r)
{
    return r->str == NULL ? SLICE_LIT("") : slice_of(r->str, r->len);
}

const redisReply *index_info_member(const redisReply *pairs, const char *name)
{
    static const redisReply absent = {.type = REDIS_REPLY_NIL};

    for (size_t i = 0; pairs != NULL && i + 1 < pairs->elements; i += 2)
        if (slice_ieq(text_of(pairs->element[i]), name))
            return pairs->element[i + 1];
    return &absent;
}

static void put_number(struct buf *out, double n)
{
    char text[32];

    snprintf(text, sizeof(text), "%.15g", n);
    buf_put_lslice(out, slice_str(text));
}

static void put_sorted(struct buf *out, const redisReply *list)
{
    struct slice *words = mem_calloc(list->elements + 1, sizeof(*words));

    for (size_t i = 0; i < list->elements; i++)
        words[i] = text_of(list->element[i]);
    qsort(words, list->elements, sizeof(*words), slice_order);
    for (size_t i = 0; i < list->elements; i++)
        buf_put_lslice(out, words[i]);
    mem_free(words);
}

static void put_option(struct buf *out, const struct option *o, const redisReply *value)
{
    buf_put_lslice(out, slice_str(o->keyword));
    if (o->kind == TEXT)
        buf_put_lslice(out, text_of(value));
    if (o->kind == NUMBER || o->kind == TUNING)
        put_number(out, value->str != NULL ? strtod(value->str, NULL) : (double)value->integer);
    if (o->kind == LIST)
        put_number(out, (double)value->elements);
    for (size_t i = 0; o->kind == LIST && i < value->elements; i++)
        buf_put_lslice(out, text_of(value->element[i]));
}

static bool is_omitted(const struct option *o, const redisReply *value)
{
    if (o->keyword == NULL || o->omitted == NULL)
        return o->keyword == NULL;
    return value->type == REDIS_REPLY_INTEGER ? value->integer == strtoll(o->omitted, NULL, 10)
                                              : slice_ieq(text_of(value), o->omitted);
}

/* Converts the elements from `at` on. An unknown option is an error, because it may change query results. */
static bool put_options(struct buf *out, const struct option *options, const redisReply *list, size_t at,
                        bool with_tuning, struct buf *why)
{
    const redisReply *values[OPTIONS_MAX] = {0};
    unsigned pairs = 0;

    for (; at < list->elements; at++) {
        struct slice word = text_of(list->element[at]);
        const struct option *o = options;

        while (o->shown != NULL && !slice_ieq(word, o->shown))
            o++;
        if (o->shown == NULL || (o->kind != FLAG && ++at == list->elements)) {
            buf_printf(why, "unsupported option %.*s", (int)word.len, (const char *)word.data);
            return false;
        }
        if (!is_omitted(o, list->element[at]) && (with_tuning || o->kind != TUNING)) {
            values[o - options] = list->element[at];
            pairs += o->kind != FLAG;
        }
    }
    if (options == vector_options)
        put_number(out, 2 * pairs);
    for (size_t i = 0; i < OPTIONS_MAX; i++)
        if (values[i] != NULL)
            put_option(out, &options[i], values[i]);
    return true;
}

static bool put_field(struct buf *out, const redisReply *field, bool with_tuning, struct buf *why)
{
    enum { FIRST_OPTION = 6 }; /* after the following three pairs */
    const redisReply *path = index_info_member(field, "identifier");
    const redisReply *name = index_info_member(field, "attribute");
    const redisReply *type = index_info_member(field, "type");
    const char *algorithm = index_info_member(field, "algorithm")->str;
    bool is_vector = slice_ieq(text_of(type), "VECTOR");

    if (path->str == NULL || name->str == NULL || type->str == NULL) {
        buf_put_str(why, "FT.INFO shows a field in an unknown format");
        return false;
    }
    buf_put_lslice(out, text_of(path));
    buf_put_lslice(out, SLICE_LIT("AS"));
    buf_put_lslice(out, text_of(name));
    buf_put_lslice(out, text_of(type));
    if (algorithm != NULL)
        buf_put_lslice(out, slice_str(algorithm));
    if (is_vector && algorithm == NULL)
        buf_put_str(why, "FT.INFO does not show the parameters");
    else if (put_options(out, is_vector ? vector_options : scalar_options, field, FIRST_OPTION, with_tuning,
                         why))
        return true;
    buf_printf(why, " of the %s field %s", algorithm != NULL ? algorithm : type->str, name->str);
    return false;
}

bool index_definition_from_info(const redisReply *info, bool with_tuning, struct buf *out, struct buf *why)
{
    const redisReply *definition = index_info_member(info, "index_definition");
    const redisReply *stopwords = index_info_member(info, "stopwords_list");
    const redisReply *fields = index_info_member(info, "attributes");

    if (definition->elements == 0 || fields->elements == 0) {
        buf_put_str(why, "FT.INFO has an unknown format");
        return false;
    }
    if (!put_options(out, index_options, definition, 0, with_tuning, why))
        return false;
    put_sorted(out, index_info_member(info, "index_options"));
    if (stopwords->type == REDIS_REPLY_ARRAY) {
        buf_put_lslice(out, SLICE_LIT("STOPWORDS"));
        put_number(out, (double)stopwords->elements);
        put_sorted(out, stopwords);
    }
    buf_put_lslice(out, SLICE_LIT("SCHEMA"));
    for (size_t i = 0; i < fields->elements; i++)
        if (!put_field(out, fields->element[i], with_tuning, why))
            return false;
    return true;
}
