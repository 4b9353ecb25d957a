/* Parses and evaluates a JMS selector in one pass, so a binding needs no state other than its arguments.
 * There is no short-circuiting, so one pass without headers finds every syntax error. */
#include "protocols/amqp/exchanges/jms_selector.h"

#include <ctype.h>
#include <math.h>

#include "base/check.h"
#include "protocols/amqp/table.h"

#define NO_ESCAPE (-1)
#define BYTES_PER_STEP 64 /* of strings that are compared */
#define STEPS_PER_BYTE 4  /* of the selector's own text */

/* Values of different kinds compare in this order, as in RabbitMQ. */
enum kind { UNKNOWN, NUMBER, BOOLEAN, STRING };
enum order { LESS = 1, EQUAL = 2, GREATER = 4, UNORDERED = 8 };

struct value {
    enum kind kind;
    bool is_real; /* a number that is in `real`, not in `integer` */
    union {
        bool truth;
        int64_t integer;
        double real;
        struct slice string;
    };
};

struct parser {
    struct slice text, headers;
    size_t at;
    struct buf strings; /* unescaped literals; never reallocated */
    unsigned depth;
    size_t steps;
    const char *error; /* static; the first error, which stops parsing */
};

static const struct value unknown = {.kind = UNKNOWN};

static struct value expression(struct parser *p);

/* ---- values ---- */

static struct value boolean(bool truth)
{
    return (struct value){.kind = BOOLEAN, .truth = truth};
}

static struct value integer(int64_t n)
{
    return (struct value){.kind = NUMBER, .integer = n};
}

static struct value real(double n)
{
    return (struct value){.kind = NUMBER, .is_real = true, .real = n};
}

static struct value string(struct slice s)
{
    return (struct value){.kind = STRING, .string = s};
}

static bool is(struct value v, bool truth)
{
    return v.kind == BOOLEAN && v.truth == truth;
}

static double real_of(struct value v)
{
    return v.is_real ? v.real : (double)v.integer;
}

static bool spend(struct parser *p, size_t steps)
{
    p->steps += steps;
    return p->steps <= AMQP_SELECTOR_STEPS_MAX;
}

#define ORDER_OF(a, b) ((a) < (b) ? LESS : (a) > (b) ? GREATER : (a) == (b) ? EQUAL : UNORDERED)

static enum order compare(struct parser *p, struct value a, struct value b)
{
    int sign;

    if (a.kind != b.kind)
        return a.kind < b.kind ? LESS : GREATER;
    if (a.kind == BOOLEAN)
        return ORDER_OF(a.truth, b.truth);
    if (a.kind == NUMBER && (a.is_real || b.is_real))
        return ORDER_OF(real_of(a), real_of(b));
    if (a.kind == NUMBER)
        return ORDER_OF(a.integer, b.integer);
    if (a.kind == UNKNOWN || !spend(p, MIN_OF(a.string.len, b.string.len) / BYTES_PER_STEP))
        return UNORDERED;
    sign = slice_cmp(a.string, b.string);
    return ORDER_OF(sign, 0);
}

/* Quotients, and integers that overflow, are reals. */
static struct value calculate(int sign, struct value a, struct value b)
{
    int64_t n;
    double x, y;

    if (a.kind != NUMBER || b.kind != NUMBER)
        return unknown;
    if (!a.is_real && !b.is_real &&
        ((sign == '+' && !__builtin_add_overflow(a.integer, b.integer, &n)) ||
         (sign == '-' && !__builtin_sub_overflow(a.integer, b.integer, &n)) ||
         (sign == '*' && !__builtin_mul_overflow(a.integer, b.integer, &n))))
        return integer(n);
    x = real_of(a);
    y = real_of(b);
    if (sign == '/')
        return real(y == 0 ? x * INFINITY : x / y);
    return real(sign == '+' ? x + y : sign == '-' ? x - y : x * y);
}

static size_t next_character(struct slice utf8, size_t at)
{
    size_t end = MIN_OF(at + 4, utf8.len);

    for (at++; at < end && (utf8.data[at] & 0xc0) == 0x80;)
        at++;
    return at;
}

/* The literal bytes starting at `at`. */
static struct slice plain_run(struct slice pattern, size_t at, int escape)
{
    size_t end = at;

    while (end < pattern.len && pattern.data[end] != '%' && pattern.data[end] != '_' &&
           pattern.data[end] != escape)
        end++;
    return slice_of(pattern.data + at, end - at);
}

/* Advances *t to the next occurrence of `run`. Returns false if there is none. */
static bool seek(struct parser *p, struct slice text, struct slice run, size_t *t)
{
    const uint8_t *found;
    size_t from = *t;

    if (run.len == 0)
        return true;
    found = text.len - from < run.len ? NULL : memmem(text.data + from, text.len - from, run.data, run.len);
    *t = found == NULL ? text.len : (size_t)(found - text.data);
    return spend(p, *t - from) && found != NULL;
}

/* A mismatch backtracks only to the last %, so the work is at most pattern x text. */
static bool is_like(struct parser *p, struct slice text, struct slice pattern, int escape)
{
    size_t t = 0, at = 0, retry_t = 0, retry_at = 0;
    struct slice run = SLICE_NONE; /* the literal after the last % */

    while (spend(p, 1)) {
        bool escaped = at + 1 < pattern.len && pattern.data[at] == escape;
        int c = at < pattern.len ? pattern.data[at + escaped] : -1;

        at += escaped ? 2 : 1;
        if (c == '%' && !escaped) {
            if (at == pattern.len)
                return true;
            run = plain_run(pattern, at, escape);
            if (!seek(p, text, run, &t))
                break;
            retry_at = at;
            retry_t = t;
        } else if (t == text.len) {
            return c < 0;
        } else if (c == '_' && !escaped) {
            t = next_character(text, t);
        } else if (c == text.data[t]) {
            t++;
        } else if (retry_at != 0) {
            retry_t = next_character(text, retry_t);
            if (!seek(p, text, run, &retry_t))
                break;
            at = retry_at;
            t = retry_t;
        } else {
            break;
        }
    }
    return false;
}

/* ---- Erlang's tokens ---- */

static struct value fail(struct parser *p, const char *error)
{
    if (p->error == NULL)
        p->error = error;
    return unknown;
}

/* Returns 0 at the end and after an error. */
static int peek(const struct parser *p)
{
    return p->error == NULL && p->at < p->text.len ? p->text.data[p->at] : 0;
}

static int peek_token(struct parser *p)
{
    while (isspace(peek(p)))
        p->at++;
    return peek(p);
}

static bool take(struct parser *p, const char *token)
{
    if (peek_token(p) != token[0] ||
        !slice_begins_with(slice_of(p->text.data + p->at, p->text.len - p->at), slice_str(token)))
        return false;
    p->at += strlen(token);
    return true;
}

#define EXPECT(p, token) ((void)(take(p, token) ? unknown : fail(p, "expected '" token "'")))

static struct slice read_word(struct parser *p, const char *signs)
{
    size_t from = p->at;

    while (isalnum(peek(p)) || (peek(p) != 0 && strchr(signs, peek(p)) != NULL))
        p->at++;
    return p->at == from ? SLICE_NONE : slice_of(p->text.data + from, p->at - from);
}

static struct slice read_atom(struct parser *p)
{
    bool quoted = take(p, "'");
    struct slice name = read_word(p, quoted ? "_<=>+-*/" : "_");

    if (quoted && !take(p, "'"))
        fail(p, "expected a closing quote");
    return name;
}

static struct value read_number(struct parser *p)
{
    struct slice word = read_word(p, "+-.");
    int64_t n;
    double x;

    if (slice_to_i64(word, &n))
        return integer(n);
    return slice_to_double(word, &x) ? real(x) : fail(p, "malformed number");
}

/* Every backslash in `raw` is followed by a byte. */
static struct slice unescape(struct parser *p, struct slice raw)
{
    static const char letters[] = "\\\"'nrt", meanings[] = "\\\"'\n\r\t";
    size_t from = p->strings.len;

    buf_reserve(&p->strings, p->text.len - from);
    for (size_t i = 0; i < raw.len; i++) {
        const char *letter;

        if (raw.data[i] != '\\')
            buf_put_u8(&p->strings, raw.data[i]);
        else if ((letter = memchr(letters, raw.data[++i], sizeof(letters) - 1)) != NULL)
            buf_put_u8(&p->strings, (uint8_t)meanings[letter - letters]);
        else
            fail(p, "unknown escape in a string");
    }
    return slice_of(p->strings.data + from, p->strings.len - from);
}

static struct slice read_string(struct parser *p)
{
    struct slice s = SLICE_NONE;
    bool escapes = false;

    EXPECT(p, "<<");
    if (take(p, "\"")) {
        size_t from = p->at;

        for (; p->at < p->text.len && peek(p) != '"'; p->at++) {
            if (peek(p) == '\\' && p->at + 1 < p->text.len) {
                escapes = true;
                p->at++;
            }
        }
        s = slice_of(p->text.data + from, p->at - from);
        EXPECT(p, "\"");
    }
    EXPECT(p, ">>");
    return escapes && p->error == NULL ? unescape(p, s) : s;
}

/* ---- operators: each is given its first operand, and reads the others ---- */

static struct value operand(struct parser *p)
{
    EXPECT(p, ",");
    return expression(p);
}

static struct value header(struct parser *p)
{
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice wanted, name;

    EXPECT(p, ",");
    wanted = read_string(p);
    amqp_table_iter_init(&it, p->headers);
    while (spend(p, 1) && amqp_table_next(&it, &name, &v)) {
        if (!slice_eq(name, wanted))
            continue;
        if (amqp_value_is_integer(&v) || v.type == 'T')
            return integer(v.i);
        if (v.type == 'f' || v.type == 'd')
            return real(v.f);
        if (v.type == 'S' || v.type == 'x')
            return string(v.bytes);
        return v.type == 't' ? boolean(v.i != 0) : unknown;
    }
    return unknown;
}

static struct value op_not(struct parser *p, struct value a, int wanted)
{
    (void)p;
    return a.kind == BOOLEAN ? boolean(a.truth == wanted) : unknown;
}

static struct value op_null(struct parser *p, struct value a, int wanted)
{
    (void)p;
    return boolean((a.kind == UNKNOWN) == wanted);
}

static struct value op_join(struct parser *p, struct value a, int decisive)
{
    struct value b = operand(p);

    if (is(a, decisive) || is(b, decisive))
        return boolean(decisive);
    return a.kind == BOOLEAN && b.kind == BOOLEAN ? a : unknown;
}

static struct value op_compare(struct parser *p, struct value a, int orders)
{
    struct value b = operand(p);

    if (a.kind == UNKNOWN || b.kind == UNKNOWN)
        return unknown;
    return boolean(((int)compare(p, a, b) & orders) != 0);
}

static struct value op_calculate(struct parser *p, struct value a, int sign)
{
    if ((sign == '+' || sign == '-') && peek_token(p) == '}')
        return calculate(sign, integer(0), a);
    return calculate(sign, a, operand(p));
}

static struct value op_between(struct parser *p, struct value a, int wanted)
{
    struct value above = op_compare(p, a, GREATER | EQUAL);
    struct value below = op_compare(p, a, LESS | EQUAL);

    if (above.kind == UNKNOWN || below.kind == UNKNOWN)
        return unknown;
    return boolean((above.truth && below.truth) == wanted);
}

static struct value op_in(struct parser *p, struct value a, int wanted)
{
    bool found = false;

    EXPECT(p, ",");
    EXPECT(p, "[");
    for (bool more = peek_token(p) != ']'; more; more = take(p, ","))
        found |= compare(p, a, expression(p)) == EQUAL;
    EXPECT(p, "]");
    return a.kind == UNKNOWN ? unknown : boolean(found == wanted);
}

static int read_escape(struct parser *p)
{
    if (peek_token(p) == '<') {
        struct slice s = read_string(p);

        if (s.len == 1)
            return s.data[0];
    } else if (slice_eq(read_atom(p), SLICE_LIT("no_escape"))) {
        return NO_ESCAPE;
    }
    fail(p, "expected no_escape or a string of one byte");
    return NO_ESCAPE;
}

static struct value op_like(struct parser *p, struct value a, int wanted)
{
    struct slice pattern;
    int escape;

    EXPECT(p, ",");
    pattern = read_string(p);
    EXPECT(p, ",");
    escape = read_escape(p);
    return a.kind == STRING ? boolean(is_like(p, a.string, pattern, escape) == wanted) : unknown;
}

static const struct {
    const char *name;
    struct value (*apply)(struct parser *p, struct value first, int variant);
    int variant;
} operators[] = {
    {"and", op_join, false},
    {"or", op_join, true},
    {"not", op_not, false},
    {"=", op_compare, EQUAL},
    {"<>", op_compare, LESS | GREATER | UNORDERED},
    {"<", op_compare, LESS},
    {"<=", op_compare, LESS | EQUAL},
    {">", op_compare, GREATER},
    {">=", op_compare, GREATER | EQUAL},
    {"in", op_in, true},
    {"not_in", op_in, false},
    {"like", op_like, true},
    {"not_like", op_like, false},
    {"between", op_between, true},
    {"not_between", op_between, false},
    {"is_null", op_null, true},
    {"not_null", op_null, false},
    {"+", op_calculate, '+'},
    {"-", op_calculate, '-'},
    {"*", op_calculate, '*'},
    {"/", op_calculate, '/'},
};

/* ---- expressions ---- */

static struct value operation(struct parser *p)
{
    struct slice name = read_atom(p);

    if (slice_eq(name, SLICE_LIT("ident")))
        return header(p);
    for (size_t i = 0; i < ARRAY_LEN(operators); i++) {
        if (slice_eq(name, slice_str(operators[i].name)))
            return operators[i].apply(p, operand(p), operators[i].variant);
    }
    return fail(p, "unknown operator");
}

static struct value expression(struct parser *p)
{
    int c = peek_token(p);
    struct slice name;

    if (take(p, "{")) {
        struct value v = ++p->depth > AMQP_SELECTOR_DEPTH_MAX ? fail(p, "nested too deeply") : operation(p);

        p->depth--;
        EXPECT(p, "}");
        return v;
    }
    if (c == '<')
        return string(read_string(p));
    if (isdigit(c) || c == '-' || c == '+')
        return read_number(p);
    name = read_atom(p);
    if (slice_eq(name, SLICE_LIT("true")))
        return boolean(true);
    return slice_eq(name, SLICE_LIT("false")) ? boolean(false) : fail(p, "expected an expression");
}

static bool evaluate(struct parser *p)
{
    bool truth;

    if (p->text.len > AMQP_SELECTOR_BYTES_MAX) {
        p->at = AMQP_SELECTOR_BYTES_MAX;
        fail(p, "too long");
    }
    truth = is(expression(p), true);
    EXPECT(p, ".");
    if (peek_token(p) != 0 || p->at < p->text.len)
        fail(p, "expected the end");
    buf_fini(&p->strings);
    return truth && p->error == NULL && p->steps <= AMQP_SELECTOR_STEPS_MAX;
}

bool amqp_selector_check(struct slice selector, struct buf *why)
{
    struct parser p = {.text = selector};

    (void)evaluate(&p);
    if (p.error != NULL)
        buf_printf(why, "cannot parse selector: %s at byte %zu", p.error, p.at);
    return p.error == NULL;
}

bool amqp_selector_matches(struct slice selector, struct slice headers, int64_t *steps_left)
{
    struct parser p = {.text = selector, .headers = headers};
    bool truth = evaluate(&p);

    *steps_left -= (int64_t)(p.steps + selector.len * STEPS_PER_BYTE);
    return truth;
}
