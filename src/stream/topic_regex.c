/* Compiles and matches topic regexes. The parser emits NFA states in one pass. Jumps are relative, so an
 * expression's states can be moved and copied, which is enough for alternation and repetition. */
#include "stream/topic_regex.h"

#include <ctype.h>

#include "base/check.h"
#include "base/mem.h"

enum { TEXT_MAX = 8192, DEPTH_MAX = 100, REPEAT_MAX = 1000, UNBOUNDED = -1, ASCII = 128 };

struct charset {
    uint64_t bits[2];
};

enum op { OP_CHAR, OP_FORK, OP_JUMP, OP_BEGIN, OP_END, OP_BOUNDARY, OP_NO_BOUNDARY };

struct state {
    enum op op;
    int to; /* relative target; FORK also continues at the next state */
    struct charset chars;
};

struct topic_pattern {
    struct state *states; /* owned; index `count` is the accepting state */
    int count, cap;
    int *scratch; /* owned: four arrays of count + 1, for matching */
};

struct parser {
    struct topic_pattern *p;
    const uint8_t *at, *end;
    const char *why; /* the first error */
    bool fold;       /* (?i) */
    bool quoted;     /* between \Q and \E */
    int depth;
    int written; /* states emitted, including those that {0} dropped */
};

static void fail(struct parser *x, const char *why)
{
    if (x->why == NULL)
        x->why = why;
    x->at = x->end;
}

static bool peek(const struct parser *x, const char *text)
{
    return (size_t)(x->end - x->at) >= strlen(text) && memcmp(x->at, text, strlen(text)) == 0;
}

static bool take(struct parser *x, const char *text)
{
    if (!peek(x, text))
        return false;
    x->at += strlen(text);
    return true;
}

static bool reserve(struct parser *x, int n)
{
    struct topic_pattern *p = x->p;

    x->written += n;
    if (x->written > PATTERN_STATES_MAX)
        fail(x, "expression too large");
    if (x->why == NULL && p->count + n > p->cap) {
        p->cap = 2 * (p->count + n);
        p->states = mem_realloc(p->states, (size_t)p->cap * sizeof(*p->states));
    }
    return x->why == NULL;
}

static void insert(struct parser *x, int at, struct state s)
{
    struct topic_pattern *p = x->p;

    if (!reserve(x, 1))
        return;
    memmove(p->states + at + 1, p->states + at, (size_t)(p->count++ - at) * sizeof(s));
    p->states[at] = s;
}

static void append(struct parser *x, struct state s)
{
    insert(x, x->p->count, s);
}

/* ---- character classes ---- */

static bool has(const struct charset *l, unsigned c)
{
    return c < ASCII && (l->bits[c / 64] >> c % 64 & 1);
}

static void add_range(const struct parser *x, struct charset *l, int from, int to)
{
    for (int c = from; c <= to && c < ASCII; c++) {
        l->bits[c / 64] |= UINT64_C(1) << c % 64;
        if (x->fold && isalpha(c))
            l->bits[c / 64] |= UINT64_C(1) << (c ^ 0x20) % 64;
    }
}

static void add_named(struct parser *x, struct charset *l, struct slice name, bool negated)
{
    static const char *const classes[][2] = {
        {"alnum", "09AZaz"},  {"alpha", "AZaz"},     {"ascii", "\1\177"}, {"blank", "\t\t  "},
        {"cntrl", "\1\37"},   {"digit", "09"},       {"graph", "!~"},     {"lower", "az"},
        {"print", " ~"},      {"punct", "!/:@[`{~"}, {"space", "\t\r  "}, {"upper", "AZ"},
        {"word", "09AZaz__"}, {"xdigit", "09AFaf"},  {"Any", "\1\177"},   {"L", "AZaz"},
        {"Latin", "AZaz"},    {"Ll", "az"},          {"Lu", "AZ"},        {"N", "09"},
        {"Nd", "09"},         {"P", "-.__"},         {"Pc", "__"},        {"Pd", "--"},
    };
    struct charset named = {0};

    for (size_t i = 0; i < ARRAY_LEN(classes); i++) {
        if (!slice_eq(name, slice_str(classes[i][0])))
            continue;
        for (const char *range = classes[i][1]; *range != '\0'; range += 2)
            add_range(x, &named, range[0], range[1]);
        for (int k = 0; k < 2; k++)
            l->bits[k] |= negated ? ~named.bits[k] : named.bits[k];
        return;
    }
    fail(x, "invalid character class range");
}

/* Returns the text before the next `last`, and consumes both. */
static struct slice take_until(struct parser *x, char last, const char *why)
{
    const uint8_t *from = x->at, *found = memchr(from, last, (size_t)(x->end - from));

    if (found == NULL) {
        fail(x, why);
        return SLICE_LIT("");
    }
    x->at = found + 1;
    return slice_of(from, (size_t)(found - from));
}

/* \d, \s, \w, \pL, \p{Lu} and their opposites. */
static bool take_escaped_class(struct parser *x, struct charset *l)
{
    struct slice name;
    int c;

    if (x->end - x->at < 2 || x->at[0] != '\\' || memchr("dDsSwWpP", x->at[1], 8) == NULL)
        return false;
    c = x->at[1];
    x->at += 2;
    if (tolower(c) != 'p')
        name = slice_str(tolower(c) == 'd' ? "digit" : tolower(c) == 's' ? "space" : "word");
    else if (take(x, "{") || x->at == x->end)
        name = take_until(x, '}', "invalid character class range");
    else
        name = slice_of(x->at++, 1);
    add_named(x, l, name, isupper(c));
    return true;
}

/* Returns -1 if there is no digit. Large numbers saturate. */
static int take_number(struct parser *x, int base, int digits)
{
    int n = -1;

    for (; digits > 0 && x->at < x->end && isxdigit(*x->at); digits--, x->at++) {
        int digit = isdigit(*x->at) ? *x->at - '0' : tolower(*x->at) - 'a' + 10;

        if (digit >= base)
            break;
        n = MIN_OF(MAX_OF(n, 0) * base + digit, 1 << 24);
    }
    return n;
}

/* Reads one plain or escaped character. The input must not be at its end. */
static int take_char(struct parser *x)
{
    static const char names[] = "afnrtv", values[] = "\a\f\n\r\t\v";
    const char *named;
    int c = *x->at++;

    while (c >= ASCII && x->at < x->end && (*x->at & 0xc0) == 0x80) /* the rest of its UTF-8 */
        x->at++;
    if (c != '\\' || x->quoted)
        return c;
    if (x->at == x->end) {
        c = -1;
    } else if (take(x, "x{")) {
        c = take_number(x, 16, 8);
        c = take(x, "}") ? c : -1;
    } else if (take(x, "x")) {
        c = take_number(x, 16, 2);
    } else if (*x->at == '0' || (isdigit(*x->at) && x->end - x->at > 1 && isdigit(x->at[1]))) {
        c = take_number(x, 8, 3);
    } else {
        c = *x->at++;
        named = memchr(names, c, sizeof(names) - 1);
        c = named != NULL ? values[named - names] : isalnum(c) ? -1 : c;
    }
    if (c < 0)
        fail(x, "invalid escape sequence");
    return MAX_OF(c, 0);
}

static void parse_class(struct parser *x, struct charset *l)
{
    bool negated = take(x, "^");

    do {
        int from, to;

        if (x->at == x->end) {
            fail(x, "missing closing ]");
        } else if (take(x, "[:")) {
            bool opposite = take(x, "^");

            add_named(x, l, take_until(x, ':', "missing closing ]"), opposite);
            if (!take(x, "]"))
                fail(x, "missing closing ]");
        } else if (!take_escaped_class(x, l)) {
            from = to = take_char(x);
            if (!peek(x, "-]") && take(x, "-") && x->at < x->end)
                to = take_char(x);
            if (to < from)
                fail(x, "invalid character class range");
            add_range(x, l, from, to);
        }
    } while (x->why == NULL && !take(x, "]"));
    for (int k = 0; negated && k < 2; k++)
        l->bits[k] = ~l->bits[k];
}

/* ---- expressions ---- */

static void parse_alternatives(struct parser *x);

/* Parses the text after "(?". Returns false if no group starts and the flags apply to the rest of the
 * enclosing one. Only i matters: names have no newlines, and greediness does not affect whether they
 * match. */
static bool parse_flags(struct parser *x)
{
    bool on = true;

    if (!peek(x, "<=") && !peek(x, "<!") && (take(x, "P<") || take(x, "<"))) {
        (void)take_until(x, '>', "invalid named capture");
        return true;
    }
    while (x->why == NULL && !take(x, ")")) {
        if (take(x, ":"))
            return true;
        if (take(x, "i"))
            x->fold = on;
        else if (on && take(x, "-"))
            on = false;
        else if (!take(x, "m") && !take(x, "s") && !take(x, "U"))
            fail(x, "invalid or unsupported Perl syntax");
    }
    return false;
}

static void parse_group(struct parser *x)
{
    bool fold = x->fold;

    if (take(x, "?") && !parse_flags(x))
        return;
    if (++x->depth > DEPTH_MAX)
        fail(x, "expression nests too deeply");
    else
        parse_alternatives(x);
    if (!take(x, ")"))
        fail(x, "missing closing )");
    x->depth--;
    x->fold = fold;
}

static void parse_atom(struct parser *x)
{
    struct state s = {.op = OP_CHAR};

    if (!x->quoted && take(x, "(")) {
        parse_group(x);
        return;
    }
    if (x->quoted || (memchr("[.^$\\", *x->at, 5) == NULL)) {
        int c = take_char(x);

        add_range(x, &s.chars, c, c);
    } else if (take(x, "[")) {
        parse_class(x, &s.chars);
    } else if (take(x, ".")) {
        s.chars = (struct charset){{UINT64_MAX, UINT64_MAX}};
    } else if (take(x, "^") || take(x, "\\A")) {
        s.op = OP_BEGIN;
    } else if (take(x, "$") || take(x, "\\z")) {
        s.op = OP_END;
    } else if (take(x, "\\b")) {
        s.op = OP_BOUNDARY;
    } else if (take(x, "\\B")) {
        s.op = OP_NO_BOUNDARY;
    } else if (!take_escaped_class(x, &s.chars)) {
        int c = take_char(x);

        add_range(x, &s.chars, c, c);
    }
    append(x, s);
}

/* A brace that does not start a count is a literal, as in RE2. */
static bool take_repetition(struct parser *x, int *least, int *most)
{
    const uint8_t *from = x->at;

    *least = peek(x, "+");
    *most = peek(x, "?") ? 1 : UNBOUNDED;
    if (x->quoted)
        return false;
    if (!take(x, "*") && !take(x, "+") && !take(x, "?")) {
        if (!take(x, "{"))
            return false;
        *least = take_number(x, 10, 9);
        *most = take(x, ",") ? take_number(x, 10, 9) : *least;
        if (*least < 0 || !take(x, "}")) {
            x->at = from;
            return false;
        }
        if (*least > REPEAT_MAX || *most > REPEAT_MAX || (*most != UNBOUNDED && *most < *least))
            fail(x, "invalid repeat count");
    }
    (void)take(x, "?");
    return true;
}

/* Repeats the states from `first` on. */
static void repeat(struct parser *x, int first, int least, int most)
{
    struct topic_pattern *p = x->p;
    int n = p->count - first, copies = most == UNBOUNDED ? MAX_OF(least, 1) : most;

    if (copies == 0)
        p->count = first;
    if (n == 0 || copies == 0 || !reserve(x, (copies - 1) * n))
        return;
    for (int i = 1; i < copies; i++, p->count += n)
        memcpy(p->states + p->count, p->states + first, (size_t)n * sizeof(*p->states));
    if (most == UNBOUNDED)
        append(x, (struct state){.op = OP_FORK, .to = -n});
    for (int i = copies - 1; i >= least && x->why == NULL; i--) {
        int at = first + i * n;

        insert(x, at, (struct state){.op = OP_FORK, .to = p->count - at + 1});
    }
}

static void parse_sequence(struct parser *x)
{
    int least, most;

    while (x->at < x->end && (x->quoted || (*x->at != '|' && *x->at != ')'))) {
        int first = x->p->count;

        if (take(x, x->quoted ? "\\E" : "\\Q")) {
            x->quoted = !x->quoted;
            continue;
        }
        if (take_repetition(x, &least, &most)) {
            fail(x, "missing argument to repetition operator");
            return;
        }
        parse_atom(x);
        x->quoted = x->quoted && !take(x, "\\E");
        if (take_repetition(x, &least, &most))
            repeat(x, first, least, most);
    }
}

static void parse_alternatives(struct parser *x)
{
    struct topic_pattern *p = x->p;
    int first = p->count, jump = -1; /* the jumps to the end are chained until it is known */

    parse_sequence(x);
    while (take(x, "|")) {
        insert(x, first, (struct state){.op = OP_FORK, .to = p->count - first + 2});
        append(x, (struct state){.op = OP_JUMP, .to = jump});
        jump = p->count - 1;
        first = p->count;
        parse_sequence(x);
    }
    while (jump >= 0 && x->why == NULL) {
        int before = p->states[jump].to;

        p->states[jump].to = p->count - jump;
        jump = before;
    }
}

struct topic_pattern *topic_pattern_new(struct slice text, const char **ret_why)
{
    struct topic_pattern *p = mem_zalloc(sizeof(*p));
    struct parser x = {.p = p, .at = text.data, .end = text.data + text.len};

    if (text.len > TEXT_MAX)
        fail(&x, "expression too large");
    parse_alternatives(&x);
    if (x.at != x.end)
        fail(&x, "unexpected )");
    if (x.why != NULL) {
        *ret_why = x.why;
        topic_pattern_free(p);
        return NULL;
    }
    p->scratch = mem_calloc(4 * ((size_t)p->count + 1), sizeof(*p->scratch));
    return p;
}

void topic_pattern_free(struct topic_pattern *p)
{
    if (p == NULL)
        return;
    mem_free(p->states);
    mem_free(p->scratch);
    mem_free(p);
}

/* ---- matching ---- */

uint64_t topic_pattern_states(const struct topic_pattern *p)
{
    return (uint64_t)p->count;
}

static bool is_word(struct slice name, size_t at)
{
    return at < name.len && (isalnum(name.data[at]) || name.data[at] == '_');
}

/* Whether a zero-width state continues to the next one at this position in the name. */
static bool passes(enum op op, struct slice name, size_t at)
{
    if (op == OP_BOUNDARY || op == OP_NO_BOUNDARY)
        return (op == OP_BOUNDARY) == ((at != 0 && is_word(name, at - 1)) != is_word(name, at));
    return op == OP_FORK || (op == OP_BEGIN && at == 0) || (op == OP_END && at == name.len);
}

bool topic_pattern_matches(struct topic_pattern *p, struct slice name, uint64_t *steps)
{
    size_t size = (size_t)p->count + 1;
    /* seen: per state, the position where it was last reached, plus one. Processing a state grows `todo` by
     * at most one entry, so twice the state count suffices. */
    int *seen = p->scratch, *todo = seen + size, *waiting = todo + 2 * size, n = 1;

    memset(seen, 0, size * sizeof(*seen));
    *steps += size / 16 + 1;
    todo[0] = 0;
    for (size_t at = 0; n != 0; at++) {
        int waiters = 0;

        while (n != 0) {
            int i = todo[--n];
            const struct state *s;

            ++*steps;
            if (seen[i] == (int)at + 1)
                continue;
            seen[i] = (int)at + 1;
            if (i == p->count && at == name.len)
                return true;
            if (i == p->count)
                continue;
            s = &p->states[i];
            if (s->op == OP_CHAR && at < name.len && has(&s->chars, name.data[at]))
                waiting[waiters++] = i + 1;
            if (s->op == OP_FORK || s->op == OP_JUMP)
                todo[n++] = i + s->to;
            if (passes(s->op, name, at))
                todo[n++] = i + 1;
        }
        memcpy(todo, waiting, (size_t)waiters * sizeof(*todo));
        n = waiters;
    }
    return false;
}
