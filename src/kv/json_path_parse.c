/* A recursive descent parser for paths. Each function links its node before it can fail, so that one call
 * frees a partial result. */
#include <ctype.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/regex_automaton.h"
#include "base/utf8.h"
#include "kv/json_path.h"

struct parser {
    struct reader in;
    unsigned nesting;
    const char *reason;
};

static bool fail(struct parser *p, const char *reason)
{
    p->reason = reason;
    return false;
}

static struct path_node *add_node(struct path_node **link, enum path_kind kind)
{
    *link = mem_zalloc(sizeof(**link));
    (*link)->kind = kind;
    (*link)->value.type = DOC_ARRAY;
    return *link;
}

/* ---- tokens ---- */

/* Skips spaces. Returns -1 at the end. */
static int peek(struct parser *p)
{
    while (reader_left(&p->in) != 0 && *p->in.p == ' ')
        p->in.p++;
    return reader_left(&p->in) == 0 ? -1 : *p->in.p;
}

static bool accept_token(struct parser *p, const char *token)
{
    if (peek(p) < 0 || !slice_begins_with(slice_of(p->in.p, reader_left(&p->in)), slice_str(token)))
        return false;
    p->in.p += strlen(token);
    return true;
}

static bool is_name_char(int c)
{
    return c > 0 && (isalnum(c) || strchr("-_`~+#%$^/:", c) != NULL);
}

static bool is_literal_char(int c)
{
    return isalnum(c) || c == '-' || c == '.';
}

static bool is_digit(int c)
{
    return isdigit(c);
}

static struct slice take_while(struct parser *p, bool (*test)(int c))
{
    size_t len = 0;

    while (len < reader_left(&p->in) && test(p->in.p[len]))
        len++;
    return reader_slice(&p->in, len);
}

static bool at_quote(struct parser *p)
{
    return peek(p) == '"' || peek(p) == '\'';
}

static bool at_integer(struct parser *p)
{
    return peek(p) == '-' || isdigit(peek(p));
}

/* A backslash escapes only itself and the quote. */
static bool parse_string(struct parser *p, struct doc_value *ret)
{
    uint8_t quote, c;

    if (!at_quote(p))
        return fail(p, "expected a string");
    quote = reader_u8(&p->in);
    *ret = (struct doc_value){.type = DOC_STRING};
    while ((c = reader_u8(&p->in)) != quote) {
        if (c == '\\' && (c = reader_u8(&p->in)) != quote && c != '\\')
            return fail(p, "invalid escape");
        if (p->in.bad)
            return fail(p, "expected a closing quote");
        doc_string_append(ret, slice_of(&c, 1));
    }
    return true;
}

/* Saturates at a value that no array reaches. */
static bool parse_integer(struct parser *p, int64_t *ret)
{
    bool negative = accept_token(p, "-");
    struct slice digits = take_while(p, is_digit);
    int64_t n = 0;

    if (digits.len == 0 || (digits.len > 1 && digits.data[0] == '0'))
        return fail(p, "expected an integer");
    for (size_t i = 0; i < digits.len; i++)
        n = MIN_OF(n * 10 + (digits.data[i] - '0'), (int64_t)INT32_MAX);
    *ret = negative ? -n : n;
    return true;
}

/* ---- filters ---- */

static bool parse_segments(struct parser *p, struct path_node **link);
static bool parse_condition(struct parser *p, struct path_node **link);

static bool parse_operand(struct parser *p, struct path_node **link)
{
    struct doc_syntax_error ignored;
    struct doc_value *literal;

    if (accept_token(p, "@"))
        return parse_segments(p, &add_node(link, PATH_CURRENT)->child);
    if (accept_token(p, "$"))
        return parse_segments(p, &add_node(link, PATH_ROOT)->child);
    literal = &add_node(link, PATH_LITERAL)->value;
    if (at_quote(p))
        return parse_string(p, literal);
    return doc_parse(take_while(p, is_literal_char), NULL, literal, &ignored) == 0 ||
           fail(p, "expected a path or a value");
}

static bool parse_comparison(struct parser *p, struct path_node **link)
{
    static const char *const operators[] = {
        [PATH_EQ] = "==", [PATH_NE] = "!=", [PATH_LE] = "<=",   [PATH_GE] = ">=",
        [PATH_LT] = "<",  [PATH_GT] = ">",  [PATH_REGEX] = "=~"};
    struct path_node *node;

    if (accept_token(p, "("))
        return parse_condition(p, link) && (accept_token(p, ")") || fail(p, "expected `)`"));
    node = add_node(link, PATH_EXISTS);
    if (!parse_operand(p, &node->child))
        return false;
    for (enum path_kind kind = PATH_EQ; kind <= PATH_REGEX; kind++) {
        if (accept_token(p, operators[kind])) {
            node->kind = kind;
            return parse_operand(p, &node->child->next);
        }
    }
    return peek(p) < 0 || strchr("&|)]", peek(p)) != NULL || fail(p, "unsupported operator or function");
}

static bool parse_junction(struct parser *p, enum path_kind kind, struct path_node **link)
{
    link = &add_node(link, kind)->child;
    do {
        if (!(kind == PATH_OR ? parse_junction(p, PATH_AND, link) : parse_comparison(p, link)))
            return false;
        link = &(*link)->next;
    } while (accept_token(p, kind == PATH_OR ? "||" : "&&"));
    return true;
}

static bool parse_condition(struct parser *p, struct path_node **link)
{
    bool ok = ++p->nesting <= DOC_PATH_NESTING_MAX ? parse_junction(p, PATH_OR, link)
                                                   : fail(p, "filters are nested more than 32 levels deep");

    p->nesting--;
    return ok;
}

/* ---- segments ---- */

static void push_integer(struct path_node *node, int64_t n)
{
    *doc_array_push(&node->value) = (struct doc_value){.type = DOC_INT, .integer = n};
}

/* After the first colon. */
static bool parse_slice(struct parser *p, struct path_node *node)
{
    int64_t end = INT32_MAX, step = 1;

    if ((at_integer(p) && !parse_integer(p, &end)) ||
        (accept_token(p, ":") && at_integer(p) && !parse_integer(p, &step)))
        return false;
    node->kind = PATH_SLICE;
    push_integer(node, end);
    push_integer(node, step);
    return step > 0 || fail(p, "expected a positive step");
}

static bool parse_indexes(struct parser *p, struct path_node *node)
{
    int64_t n = 0;

    if (peek(p) != ':' && !parse_integer(p, &n))
        return false;
    push_integer(node, n);
    if (accept_token(p, ":"))
        return parse_slice(p, node);
    while (accept_token(p, ",")) {
        if (!parse_integer(p, &n))
            return false;
        push_integer(node, n);
    }
    return true;
}

static bool parse_names(struct parser *p, struct path_node *node)
{
    do {
        if (!parse_string(p, doc_array_push(&node->value)))
            return false;
    } while (accept_token(p, ","));
    return true;
}

static bool parse_bracket(struct parser *p, struct path_node **link)
{
    bool ok = true;

    if (accept_token(p, "*"))
        add_node(link, PATH_WILDCARD);
    else if (accept_token(p, "?"))
        ok = parse_condition(p, &add_node(link, PATH_FILTER)->child);
    else if (at_quote(p))
        ok = parse_names(p, add_node(link, PATH_NAMES));
    else
        ok = parse_indexes(p, add_node(link, PATH_INDEXES));
    return ok && (accept_token(p, "]") || fail(p, "expected `]`"));
}

/* Operators of other JSONPath dialects that consist of name characters: `a~` (keys), `a^` (parent) and, in a
 * filter, arithmetic such as `a%2` or `a-$.b`. As names, they would silently select nothing. */
static bool has_operator(const struct parser *p, struct slice name)
{
    for (size_t i = 1; p->nesting != 0 && i < name.len; i++)
        if ((isdigit(name.data[i]) && strchr("+/%^", name.data[i - 1]) != NULL) ||
            (name.data[i] == '$' && strchr("+-/%^", name.data[i - 1]) != NULL))
            return true;
    return strchr("~^", name.data[name.len - 1]) != NULL;
}

static bool parse_name(struct parser *p, struct path_node **link)
{
    struct slice name = take_while(p, is_name_char);

    *doc_array_push(&add_node(link, PATH_NAMES)->value) = doc_string(name);
    return !has_operator(p, name) || fail(p, "unsupported operator; write a member name as ['name']");
}

static bool parse_selector(struct parser *p, struct path_node **link)
{
    if (accept_token(p, "["))
        return parse_bracket(p, link);
    if (accept_token(p, "*"))
        add_node(link, PATH_WILDCARD);
    else if (is_name_char(peek(p)))
        return parse_name(p, link);
    else
        return fail(p, "expected a name, `*` or `[`");
    return true;
}

/* The first segment needs no dot. In a filter, `@ in [1]` and `@-1` have an operator instead. */
static bool at_bare_segment(struct parser *p)
{
    const uint8_t *start = p->in.p;
    int c = peek(p);

    if (p->nesting != 0 && (p->in.p != start || c == '-'))
        return false;
    return c == '*' || is_name_char(c);
}

static bool parse_segments(struct parser *p, struct path_node **link)
{
    for (bool bare = at_bare_segment(p);; bare = false) {
        if (accept_token(p, ".."))
            link = &add_node(link, PATH_DESCENDANTS)->next;
        else if (!bare && !accept_token(p, ".") && peek(p) != '[')
            return true;
        if (!parse_selector(p, link))
            return false;
        link = &(*link)->next;
    }
}

bool doc_path_is_legacy(struct slice text)
{
    return text.len == 0 || text.data[0] != '$' ||
           (text.len > 1 && text.data[1] != '.' && text.data[1] != '[');
}

static bool parse_path(struct parser *p, struct slice text, struct path_node **ret)
{
    if (text.len > DOC_PATH_BYTES_MAX)
        return fail(p, "the path is longer than 64 KiB");
    if (!utf8_is_valid(text))
        return fail(p, "invalid UTF-8");
    if (peek(p) < 0)
        return fail(p, "the path is empty");
    if (!doc_path_is_legacy(text) || slice_eq(text, SLICE_LIT(".")))
        p->in.p++;
    return parse_segments(p, ret) && (peek(p) < 0 || fail(p, "expected `.` or `[`"));
}

int doc_path_parse(struct slice text, struct path_node **ret, struct doc_syntax_error *why)
{
    struct parser p = {.in = reader_of(text)};

    *ret = NULL;
    if (parse_path(&p, text, ret))
        return 0;
    *why = (struct doc_syntax_error){p.reason, text.len - reader_left(&p.in)};
    doc_path_free(*ret);
    *ret = NULL;
    return ERR_SYNTAX;
}

void doc_path_free(struct path_node *path)
{
    while (path != NULL) {
        struct path_node *next = path->next;

        doc_path_free(path->child);
        doc_fini(&path->value);
        pattern_free(path->regex);
        automaton_free(path->automaton);
        buf_fini(&path->regex_source);
        mem_free(path);
        path = next;
    }
}
