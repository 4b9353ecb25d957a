/* Numeric ranges, circles, vector clauses and attributes. */
#include <float.h>
#include <math.h>

#include "search/arguments.h"
#include "search/query_parser.h"

static struct slice parse_value(struct query_parser *p)
{
    return scanner_peek(&p->s) == '$' ? query_parse_param(p) : scanner_number(&p->s);
}

/* A number after "(" is excluded: the next one in the direction `inward` replaces it. */
static double parse_bound(struct query_parser *p, double inward)
{
    bool is_open, is_negated = false;
    struct slice text;
    double n = 0;
    size_t at;

    (void)scanner_accept(&p->s, ",");
    is_open = scanner_accept(&p->s, "(");
    if (scanner_byte(&p->s, 1) == '$' && !scanner_accept(&p->s, "+"))
        is_negated = scanner_accept(&p->s, "-");
    at = p->s.at;
    text = parse_value(p);
    if (!is_open && slice_begins_with(text, SLICE_LIT("("))) {
        is_open = true;
        text = slice_of(text.data + 1, text.len - 1);
    }
    if (!slice_to_double(text, &n) || (is_open && inward == 0)) {
        p->s.at = at;
        scanner_fail(&p->s, "Syntax error");
    }
    n = is_negated ? -n : n;
    return !is_open ? n : n == inward ? NAN : nextafter(n, inward);
}

static double parse_number(struct query_parser *p)
{
    return parse_bound(p, 0);
}

static struct query_node *numeric_new(struct query_parser *p, double min, double max)
{
    struct query_node *n = query_parser_node(p, min <= max ? QUERY_NUMERIC : QUERY_OR);

    (void)query_fields_are(p, SEARCH_NUMERIC);
    n->min = min;
    n->max = max;
    return n;
}

struct query_node *query_parse_comparison(struct query_parser *p)
{
    int op = scanner_peek(&p->s);
    bool or_equal = scanner_byte(&p->s, 1) == '=';
    struct query_node *negation;
    double n;

    if (p->q->dialect == 1 || !(op == '<' || op == '>' || (or_equal && (op == '=' || op == '!')))) {
        scanner_fail(&p->s, "Syntax error");
        return NULL;
    }
    p->s.at += 1 + or_equal;
    n = parse_number(p);
    if (op == '<')
        return numeric_new(p, -INFINITY, or_equal ? n : n == -INFINITY ? NAN : nextafter(n, -INFINITY));
    if (op == '>')
        return numeric_new(p, or_equal ? n : n == INFINITY ? NAN : nextafter(n, INFINITY), INFINITY);
    if (op == '=')
        return numeric_new(p, n, n);
    negation = query_parser_node(p, QUERY_NOT);
    query_node_add(p->q, negation, numeric_new(p, n, n));
    return negation;
}

static struct query_node *parse_circle(struct query_parser *p, struct geo_point center)
{
    struct query_node *n = query_parser_node(p, QUERY_GEO);
    struct slice unit;

    (void)query_fields_are(p, SEARCH_GEO);
    n->area = search_alloc(p->q->arena, sizeof(*n->area));
    n->area->center = center;
    n->area->radius = parse_number(p);
    unit = parse_value(p);
    n->area->unit = slice_ieq(unit, "m")    ? 1
                    : slice_ieq(unit, "km") ? 1000
                    : slice_ieq(unit, "mi") ? 1609.34
                    : slice_ieq(unit, "ft") ? 0.3048
                                            : 0;
    if (n->area->unit == 0)
        search_fail(p->s.error, "Invalid GeoFilter unit");
    if (isnan(center.longitude + center.latitude) || !geo_point_ok(center))
        search_fail(p->s.error, "Invalid GeoFilter lat/lon");
    if (!(n->area->radius >= 0 && n->area->radius < 1e15))
        search_fail(p->s.error, "Invalid GeoFilter radius");
    return n;
}

/* Parses the parameter with the vector. */
static struct query_node *parse_vector(struct query_parser *p, enum query_kind kind)
{
    struct query_node *n = query_parser_node(p, kind);
    struct query_vector *v = n->vector = search_alloc(p->q->arena, sizeof(*v));
    const struct search_field *f;

    v->blob = query_parse_param(p);
    if (p->fields.count != 1)
        scanner_fail(&p->s, "Syntax error");
    if (!query_fields_are(p, SEARCH_VECTOR))
        return n;
    f = p->fields.items[0];
    v->ef = f->ef_runtime;
    v->epsilon = f->epsilon;
    if (v->blob.len != vector_blob_size(&f->vector))
        search_fail(p->s.error,
                    "Error parsing vector similarity query: query vector blob size (%zu) does not match "
                    "index's expected size (%zu).",
                    v->blob.len, vector_blob_size(&f->vector));
    else if (!vector_blob_is_valid(&f->vector, v->blob))
        search_fail(p->s.error, "Error parsing vector similarity query: the query vector is not finite");
    *SEARCH_PUSH(p->q->arena, p->q->vectors, p->q->vector_count) = n;
    (void)search_within(p->s.error, SEARCH_LIMIT_VECTOR_CLAUSES, p->q->vector_count);
    return n;
}

static bool at_range_end(struct query_parser *p)
{
    return scanner_peek(&p->s) == ']' || scanner_peek(&p->s) == SCANNER_END;
}

struct query_node *query_parse_range(struct query_parser *p)
{
    bool is_open = scanner_peek(&p->s) == '(';
    double first, second;

    if (scanner_accept(&p->s, "vector_range")) {
        struct query_node *n;

        first = parse_number(p);
        if (first < 0)
            search_fail(p->s.error,
                        "Error parsing vector similarity query: negative radius (%g) given in a range query",
                        first);
        n = parse_vector(p, QUERY_VECTOR_RANGE);
        n->vector->radius = first;
        return n;
    }
    first = parse_bound(p, INFINITY);
    second = at_range_end(p) && !is_open ? first : parse_bound(p, -INFINITY);
    return at_range_end(p) ? numeric_new(p, first, second)
                           : parse_circle(p, (struct geo_point){first, second});
}

struct query_node *query_parse_filter(struct search_query *q, const struct search_field *f,
                                      struct slice range, struct search_error *e)
{
    struct query_parser p = {.s = {range, 0, q->arena, e}, .q = q};
    struct query_node *n;

    *SEARCH_PUSH(q->arena, p.fields.items, p.fields.count) = f;
    n = query_parse_range(&p);
    if (scanner_peek(&p.s) != SCANNER_END)
        scanner_fail(&p.s, "Syntax error");
    return n;
}

/* ---- attributes ---- */

static bool set_vector_attribute(struct query_node *n, struct search_args *a)
{
    static const char *const policies[] = {"BATCHES", "ADHOC_BF", NULL};
    bool is_knn = n->kind == QUERY_KNN, is_graph = n->fields.items[0]->vector.hnsw;

    if (search_arg_is(a, "YIELD_DISTANCE_AS") || search_arg_is(a, "AS"))
        n->vector->yields = search_arg_text(a);
    else if (is_knn && is_graph && search_arg_is(a, "EF_RUNTIME"))
        n->vector->ef = (uint32_t)search_arg_integer(a, 1, UINT32_MAX);
    else if (!is_knn && is_graph && search_arg_is(a, "EPSILON"))
        n->vector->epsilon = search_arg_number(a, 0, FLT_MAX);
    else if (is_knn && search_arg_is(a, "HYBRID_POLICY"))
        n->vector->is_exhaustive = search_arg_choice(a, policies);
    else if (is_knn && search_arg_is(a, "BATCH_SIZE"))
        n->vector->batch_size = (uint32_t)search_arg_integer(a, 1, UINT32_MAX);
    else
        return false;
    return true;
}

static void parse_attribute_value(struct query_parser *p, struct query_node *n, struct slice name)
{
    static const char *const truth[] = {"false", "true", "0", "1", NULL};
    const struct slice pair[] = {name, parse_value(p)};
    struct search_args a = {pair, 2, name, p->s.error};
    bool is_vector = n->kind == QUERY_KNN || n->kind == QUERY_VECTOR_RANGE;

    if (pair[1].len == 0)
        scanner_fail(&p->s, "Syntax error");
    if (search_arg_is_unsupported(&a, "PHONETIC SHARD_K_RATIO") || (is_vector && set_vector_attribute(n, &a)))
        return;
    if (search_arg_is(&a, "weight"))
        n->weight *= search_arg_number(&a, 0, 1e9);
    else if (search_arg_is(&a, "slop"))
        n->slop = (int32_t)search_arg_integer(&a, -1, INT32_MAX);
    else if (search_arg_is(&a, "inorder"))
        n->in_order = search_arg_choice(&a, truth) % 2;
    else
        search_fail(a.error,
                    is_vector ? "Error parsing vector similarity parameters: Invalid option %.*s"
                              : "Invalid attribute %.*s",
                    SEARCH_QUOTE(name));
}

void query_parse_attributes(struct query_parser *p, struct query_node *n)
{
    size_t at = p->s.at;

    if (!scanner_accept(&p->s, "=>") || !scanner_accept(&p->s, "{")) {
        p->s.at = at;
        return;
    }
    while (scanner_accept(&p->s, "$")) {
        struct slice name = scanner_word(&p->s);

        scanner_expect(&p->s, ":");
        parse_attribute_value(p, n, name);
        if (!scanner_accept(&p->s, ";"))
            break;
    }
    scanner_expect(&p->s, "}");
}

struct query_node *query_parse_knn(struct query_parser *p)
{
    struct query_node *n;
    double k;

    scanner_expect(&p->s, "knn");
    k = parse_number(p);
    if (k < 0 || k != floor(k))
        scanner_fail(&p->s, "Syntax error");
    query_parse_fields(p);
    n = parse_vector(p, QUERY_KNN);
    if (search_failed(p->s.error))
        return n;
    n->vector->k = (uint32_t)fmin(k, UINT32_MAX);
    buf_clear(&p->word);
    buf_put_str(&p->word, "__");
    buf_put_slice(&p->word, p->fields.items[0]->name);
    buf_put_str(&p->word, "_score");
    n->vector->yields = search_copy(p->q->arena, buf_slice(&p->word));
    while (!at_range_end(p))
        parse_attribute_value(p, n, scanner_word(&p->s));
    return n;
}
