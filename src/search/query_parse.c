/* Operators, words and tags. A parse function returns NULL for a part that has only stop words.
 *
 * In dialect 1, "|" binds more tightly than AND, except that a run of words is one operand, and a field
 * applies to a whole union. */
#include <stdlib.h>

#include "search/query_parser.h"
#include "search/text.h"

struct query_node *query_node_new(struct search_query *q, enum query_kind kind)
{
    struct query_node *n = search_alloc(q->arena, sizeof(*n));

    *n = (struct query_node){.kind = kind, .number = q->node_count++, .slop = -1, .weight = 1};
    return n;
}

void query_node_add(struct search_query *q, struct query_node *parent, struct query_node *child)
{
    if (child != NULL)
        *SEARCH_PUSH(q->arena, parent->children, parent->count) = child;
}

struct query_node *query_parser_node(struct query_parser *p, enum query_kind kind)
{
    struct query_node *n = query_node_new(p->q, kind);

    (void)search_within(p->s.error, SEARCH_LIMIT_QUERY_TERMS, p->q->node_count);
    n->fields = p->fields;
    if (kind == QUERY_AND) {
        n->slop = p->q->slop;
        n->in_order = p->q->in_order;
    }
    return n;
}

struct slice query_parse_param(struct query_parser *p)
{
    const struct search_param *found = NULL;
    struct slice name;

    if (p->q->dialect == 1)
        scanner_fail(&p->s, "Syntax error");
    scanner_expect(&p->s, "$");
    name = scanner_word(&p->s);
    if (p->q->param_count != 0)
        found = bsearch(&name, p->q->params, p->q->param_count, sizeof(*found), slice_order);
    if (found == NULL) {
        search_fail(p->s.error, "No such parameter `%.*s`", SEARCH_QUOTE(name));
        return SLICE_LIT("");
    }
    p->substituted += found->value.len;
    (void)search_within(p->s.error, SEARCH_LIMIT_REQUEST_BYTES, p->substituted);
    return found->value;
}

void query_parse_fields(struct query_parser *p)
{
    size_t at;

    (void)scanner_peek(&p->s);
    at = p->s.at;
    scanner_expect(&p->s, "@");
    p->fields = (struct query_fields){0};
    do {
        const struct search_field *f =
            search_schema_field(p->q->schema, scanner_unescape(&p->s, scanner_word(&p->s)));

        if (f != NULL) {
            *SEARCH_PUSH(p->q->arena, p->fields.items, p->fields.count) = f;
        } else if (p->q->dialect > 1) {
            p->s.at = at;
            scanner_fail(&p->s, "Unknown field");
        }
        (void)search_within(p->s.error, SEARCH_LIMIT_QUERY_TERMS, ++p->q->node_count);
        at = p->s.at + 1;
    } while (scanner_accept(&p->s, "|"));
}

bool query_fields_are(struct query_parser *p, enum search_field_type type)
{
    for (uint32_t i = 0; i < p->fields.count; i++)
        if (p->fields.items[i]->type != type)
            search_fail(p->s.error, "Expected a %s field at offset %zu near %.*s", search_field_types[type],
                        p->s.at, SEARCH_QUOTE(p->fields.items[i]->name));
    return !search_failed(p->s.error);
}

static bool some_field_has(const struct query_parser *p, uint32_t flag)
{
    for (uint32_t i = 0; i < p->fields.count; i++)
        if (p->fields.items[i]->flags & flag)
            return true;
    return false;
}

/* Collects operands, and makes a node only for several. */
struct operands {
    enum query_kind kind;
    struct query_node *node;
    uint32_t count;
};

static void add_operand(struct query_parser *p, struct operands *o, struct query_node *n)
{
    if (n == NULL)
        return;
    if (o->count == 1) {
        struct query_node *first = o->node;

        o->node = query_parser_node(p, o->kind);
        query_node_add(p->q, o->node, first);
    }
    if (o->count++ == 0)
        o->node = n;
    else
        query_node_add(p->q, o->node, n);
}

/* ---- words and tags ---- */

static struct query_node *term_new(struct query_parser *p, enum query_kind kind, struct slice text)
{
    struct query_node *n = query_parser_node(p, kind);

    buf_clear(&p->word);
    if (p->fields.count != 0 && (p->fields.items[0]->flags & SEARCH_CASESENSITIVE))
        buf_put_slice(&p->word, text);
    else
        search_put_lower(&p->word, text);
    n->text = search_copy(p->q->arena, buf_slice(&p->word));
    if (kind == QUERY_GLOB || kind == QUERY_FUZZY)
        (void)search_within(p->s.error, SEARCH_LIMIT_PATTERN_BYTES, text.len);
    if (kind == QUERY_TERM && text.len == 0 && p->q->dialect > 1 && !some_field_has(p, SEARCH_INDEXEMPTY))
        search_fail(p->s.error,
                    "Use `INDEXEMPTY` in field creation in order to index and query for empty strings");
    return n;
}

static struct query_node *affix_new(struct query_parser *p, bool any_start, struct slice text, bool any_end)
{
    struct buf glob = {0};
    struct query_node *n;

    if (!any_start)
        return term_new(p, any_end ? QUERY_PREFIX : QUERY_TERM, text);
    buf_put_u8(&glob, '*');
    for (size_t i = 0; i < text.len; i++) {
        if (!search_is_word_byte(text.data[i]))
            buf_put_u8(&glob, '\\');
        buf_put_u8(&glob, text.data[i]);
    }
    buf_put_str(&glob, any_end ? "*" : "");
    n = term_new(p, QUERY_GLOB, buf_slice(&glob));
    buf_fini(&glob);
    return n;
}

static bool at_wildcard(const struct query_parser *p)
{
    return p->q->dialect > 1 && scanner_byte(&p->s, 0) == 'w' && scanner_byte(&p->s, 1) == '\'';
}

/* w'pattern' has no character classes. */
static struct query_node *parse_wildcard(struct query_parser *p)
{
    struct buf glob = {0};
    struct query_node *n;
    struct slice text;

    p->s.at++;
    if (scanner_byte(&p->s, 1) == '$') {
        p->s.at++;
        text = query_parse_param(p);
        scanner_expect(&p->s, "'");
    } else {
        text = scanner_quoted(&p->s);
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '[' || text.data[i] == '\\')
            buf_put_u8(&glob, '\\');
        i += text.data[i] == '\\' && i + 1 < text.len;
        buf_put_u8(&glob, text.data[i]);
    }
    n = term_new(p, QUERY_GLOB, buf_slice(&glob));
    buf_fini(&glob);
    return n;
}

static bool accept_adjacent(struct query_parser *p, int c)
{
    bool is_next = scanner_byte(&p->s, 0) == c;

    p->s.at += is_next;
    return is_next;
}

static struct slice parse_bare_tag(struct search_scanner *s)
{
    size_t from = s->at, to = from;

    for (int c; (c = scanner_byte(s, 0)) != SCANNER_END && memchr("|{}*", c, 4) == NULL;) {
        s->at += c == '\\' && scanner_is_word(s, 0) ? 2 : 1;
        to = search_is_space(c) ? to : s->at;
    }
    if (to == from)
        scanner_fail(s, "Syntax error");
    return scanner_unescape(s, slice_of(s->text.data + from, to - from));
}

static struct query_node *parse_tag(struct query_parser *p)
{
    bool any_start = scanner_accept(&p->s, "*");
    int c = scanner_peek(&p->s);
    struct slice text;

    if (!any_start && at_wildcard(p))
        return parse_wildcard(p);
    if (c == '$' && p->q->dialect > 1)
        text = query_parse_param(p);
    else if (c == '"' || c == '\'')
        text = scanner_unescape(&p->s, scanner_quoted(&p->s));
    else
        text = parse_bare_tag(&p->s);
    return affix_new(p, any_start, text, accept_adjacent(p, '*'));
}

static struct query_node *parse_tags(struct query_parser *p)
{
    struct operands tags = {.kind = QUERY_OR};

    (void)query_fields_are(p, SEARCH_TAG);
    do
        add_operand(p, &tags, parse_tag(p));
    while (scanner_accept(&p->s, "|"));
    scanner_expect(&p->s, "}");
    return tags.node;
}

static bool at_negative_number(const struct query_parser *p)
{
    size_t end = 1;

    if (scanner_byte(&p->s, 0) != '-')
        return false;
    while (search_is_digit(scanner_byte(&p->s, end)))
        end++;
    return end > 1 && !scanner_is_word(&p->s, end);
}

static struct slice parse_word_text(struct query_parser *p)
{
    if (at_negative_number(p))
        return scanner_number(&p->s);
    if (scanner_byte(&p->s, 0) == '$')
        return query_parse_param(p);
    return scanner_unescape(&p->s,
                            scanner_byte(&p->s, 0) == '"' ? scanner_quoted(&p->s) : scanner_word(&p->s));
}

static struct query_node *parse_word(struct query_parser *p)
{
    bool any_start = accept_adjacent(p, '*');
    struct slice text = parse_word_text(p);
    struct query_node *n = affix_new(p, any_start, text, accept_adjacent(p, '*'));

    n->is_stemmed = n->kind == QUERY_TERM && !p->q->verbatim;
    return n->kind == QUERY_TERM && search_is_stopword(p->q->schema, n->text) ? NULL : n;
}

static struct query_node *parse_fuzzy(struct query_parser *p)
{
    struct query_node *n;
    uint8_t edits = 0;

    while (edits < 3 && accept_adjacent(p, '%'))
        edits++;
    n = term_new(p, QUERY_FUZZY, parse_word_text(p));
    for (n->edits = edits; edits > 0; edits--)
        scanner_expect(&p->s, "%");
    return n;
}

static struct query_node *parse_phrase(struct query_parser *p)
{
    struct slice rest = scanner_quoted(&p->s);
    struct operands words = {.kind = QUERY_AND};
    struct buf word = {0};

    if (accept_adjacent(p, '*'))
        return term_new(p, QUERY_PREFIX, scanner_unescape(&p->s, rest));
    if (rest.len == 0)
        return term_new(p, QUERY_TERM, rest);
    while (search_within(p->s.error, SEARCH_LIMIT_PHRASE_TERMS, words.count) &&
           search_next_word(&rest, &word))
        if (!search_is_stopword(p->q->schema, buf_slice(&word)))
            add_operand(p, &words, term_new(p, QUERY_TERM, buf_slice(&word)));
    buf_fini(&word);
    if (words.count > 1) {
        words.node->slop = 0;
        words.node->in_order = true;
    }
    return words.node;
}

/* ---- operators ---- */

static bool at_quote(const struct query_parser *p)
{
    const struct search_scanner *s = &p->s;

    if (scanner_byte(s, 0) != '\'')
        return scanner_byte(s, 0) == '"';
    return p->q->dialect > 1 && (s->at == 0 || !search_is_word_byte(s->text.data[s->at - 1])) &&
           memchr(s->text.data + s->at + 1, '\'', s->text.len - s->at - 1) != NULL;
}

/* Skips the punctuation that has no meaning in a query. */
static int peek_token(struct query_parser *p)
{
    for (;; p->s.at++) {
        int c = scanner_peek(&p->s);

        if (c == SCANNER_END || scanner_is_word(&p->s, 0) || at_quote(p) ||
            (c != 0 && strchr("()[]{}|-~@$%*:;", c) != NULL) || (c == '=' && scanner_byte(&p->s, 1) == '>'))
            return c;
    }
}

static bool at_operand(struct query_parser *p)
{
    int c = peek_token(p);

    return c != SCANNER_END && c != ')' && c != '|' && c != '=';
}

static struct query_node *parse_expression(struct query_parser *p);
static struct query_node *parse_union(struct query_parser *p);
static struct query_node *parse_operand(struct query_parser *p);

static struct query_node *parse_field_clause(struct query_parser *p)
{
    struct query_node *n;

    query_parse_fields(p);
    if (!scanner_accept(&p->s, ":"))
        return query_parse_comparison(p);
    if (p->fields.count <= 1 && scanner_accept(&p->s, "{"))
        return parse_tags(p);
    if (p->fields.count <= 1 && scanner_accept(&p->s, "[")) {
        n = query_parse_range(p);
        scanner_expect(&p->s, "]");
        return n;
    }
    (void)query_fields_are(p, SEARCH_TEXT);
    return p->q->dialect == 1 ? parse_union(p) : parse_operand(p);
}

static struct query_node *parse_missing(struct query_parser *p)
{
    query_parse_fields(p);
    if (p->fields.count != 1)
        scanner_fail(&p->s, "Syntax error");
    else if (!some_field_has(p, SEARCH_INDEXMISSING))
        search_fail(p->s.error, "'ismissing' requires field '%.*s' to be defined with 'INDEXMISSING'",
                    SEARCH_QUOTE(p->fields.items[0]->name));
    scanner_expect(&p->s, ")");
    return query_parser_node(p, QUERY_MISSING);
}

static struct query_node *parse_unary(struct query_parser *p, enum query_kind kind)
{
    struct query_node *n = query_parser_node(p, kind);

    query_node_add(p->q, n, parse_operand(p));
    return n->count == 0 ? NULL : n;
}

static struct query_node *parse_primary(struct query_parser *p)
{
    struct operands words = {.kind = QUERY_AND};
    int c = peek_token(p), next = scanner_byte(&p->s, 1);

    if (accept_adjacent(p, '(')) {
        struct query_node *n = parse_expression(p);

        scanner_expect(&p->s, ")");
        return n;
    }
    if (!at_negative_number(p) && (accept_adjacent(p, '-') || accept_adjacent(p, '~')))
        return parse_unary(p, c == '-' ? QUERY_NOT : QUERY_OPTIONAL);
    if (c == '@')
        return parse_field_clause(p);
    if (c == '%')
        return parse_fuzzy(p);
    if (at_quote(p))
        return parse_phrase(p);
    if (at_wildcard(p))
        return parse_wildcard(p);
    if (p->q->dialect > 1 && scanner_accept(&p->s, "ismissing("))
        return parse_missing(p);
    if (!scanner_is_word(&p->s, 1) && next != '$' && next != '"' && accept_adjacent(p, '*'))
        return query_parser_node(p, QUERY_ALL);
    do
        add_operand(p, &words, parse_word(p));
    while (p->q->dialect == 1 && at_operand(p) && scanner_is_word(&p->s, 0));
    return words.node;
}

static struct query_node *parse_operand(struct query_parser *p)
{
    struct query_fields outer = p->fields;
    struct query_node *n;

    if (!search_within(p->s.error, SEARCH_LIMIT_NESTING, ++p->depth))
        return NULL;
    n = parse_primary(p);
    query_parse_attributes(p, n != NULL ? n : &(struct query_node){0});
    p->fields = outer;
    p->depth--;
    return n;
}

static struct query_node *parse_intersection(struct query_parser *p)
{
    struct operands all = {.kind = QUERY_AND};

    do
        add_operand(p, &all, p->q->dialect == 1 ? parse_union(p) : parse_operand(p));
    while (at_operand(p));
    return all.node;
}

static struct query_node *parse_union(struct query_parser *p)
{
    struct operands any = {.kind = QUERY_OR};

    do
        add_operand(p, &any, p->q->dialect == 1 ? parse_operand(p) : parse_intersection(p));
    while (peek_token(p) == '|' && accept_adjacent(p, '|'));
    return any.node;
}

static struct query_node *parse_expression(struct query_parser *p)
{
    return p->q->dialect == 1 ? parse_intersection(p) : parse_union(p);
}

bool search_query_parse(struct search_query *q, struct slice text, struct search_error *e)
{
    struct query_parser p = {.s = {text, 0, q->arena, e}, .q = q, .fields = q->text_fields};

    q->root = peek_token(&p) == SCANNER_END ? NULL : parse_expression(&p);
    if (q->root == NULL)
        q->root = query_node_new(q, QUERY_OR);
    if (q->dialect > 1 && scanner_accept(&p.s, "=>")) {
        scanner_expect(&p.s, "[");
        q->knn = query_parse_knn(&p);
        scanner_expect(&p.s, "]");
        query_parse_attributes(&p, q->knn);
    }
    if (peek_token(&p) != SCANNER_END)
        scanner_fail(&p.s, "Syntax error");
    buf_fini(&p.word);
    return !search_failed(e);
}
