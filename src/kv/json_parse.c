/* Parses JSON text (RFC 8259). Of members with the same name, the last value counts. */
#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/utf8.h"
#include "kv/json_value.h"

struct parser {
    struct reader in;
    struct doc_meter *meter;
    struct buf token; /* the current string or number */
    const char *reason;
};

static int fail(struct parser *p, const char *reason)
{
    p->reason = reason;
    return ERR_SYNTAX;
}

static int peek(const struct parser *p)
{
    return reader_left(&p->in) == 0 ? -1 : *p->in.p;
}

static bool accept_byte(struct parser *p, int c)
{
    if (peek(p) != c)
        return false;
    p->in.p++;
    return true;
}

static void skip_space(struct parser *p)
{
    for (int c; (c = peek(p)) == ' ' || c == '\n' || c == '\r' || c == '\t';)
        p->in.p++;
}

static bool accept_token(struct parser *p, int c)
{
    skip_space(p);
    return accept_byte(p, c);
}

/* ---- strings ---- */

/* -1: not four hexadecimal digits. */
static int32_t read_code_unit(struct parser *p)
{
    int32_t unit = 0;

    for (int i = 0; i < 4; i++) {
        int c = reader_u8(&p->in);

        if (!isxdigit(c))
            return -1;
        unit = unit * 16 + (isdigit(c) ? c - '0' : (c | 0x20) - 'a' + 10);
    }
    return unit;
}

static void put_utf8(struct buf *out, int32_t code)
{
    static const uint8_t lead[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);

    buf_put_u8(out, (uint8_t)(lead[more] | code >> 6 * more));
    while (more-- > 0)
        buf_put_u8(out, (uint8_t)(0x80 | (code >> 6 * more & 0x3f)));
}

static int parse_escape(struct parser *p)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    int c = reader_u8(&p->in);
    const char *letter = memchr(letters, c, sizeof(letters) - 1);
    int32_t code = letter != NULL ? meanings[letter - letters] : c == 'u' ? read_code_unit(p) : -1;

    if (code < 0)
        return fail(p, "invalid escape");
    if (code >= 0xd800 && code <= 0xdfff) {
        int32_t low = accept_byte(p, '\\') && accept_byte(p, 'u') ? read_code_unit(p) : -1;

        if (code >= 0xdc00 || low < 0xdc00 || low > 0xdfff)
            return fail(p, "lone surrogate in hex escape");
        code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    }
    put_utf8(&p->token, code);
    return 0;
}

/* After the opening quote. *ret points into the input, or into p->token if there are escapes. */
static int parse_string(struct parser *p, struct slice *ret)
{
    buf_clear(&p->token);
    for (;;) {
        const uint8_t *from = p->in.p;
        int c;

        while ((c = peek(p)) >= ' ' && c != '"' && c != '\\')
            p->in.p++;
        *ret = slice_of(from, (size_t)(p->in.p - from));
        if (c < ' ')
            return fail(p, c < 0 ? "EOF while parsing a string" : "control character in a string");
        if (!utf8_is_valid(*ret))
            return fail(p, "invalid UTF-8 in a string");
        p->in.p++;
        if (c == '\\' || p->token.len != 0) {
            buf_put_slice(&p->token, *ret);
            *ret = buf_slice(&p->token);
        }
        if (c == '"')
            return doc_meter_add_text(p->meter, *ret);
        if (parse_escape(p) != 0)
            return ERR_SYNTAX;
    }
}

/* ---- numbers and literals ---- */

static bool accept_digits(struct parser *p)
{
    const uint8_t *from = p->in.p;

    while (isdigit(peek(p)))
        p->in.p++;
    return p->in.p != from;
}

/* False for -0 and beyond 64 bits, which are stored as doubles. */
static bool convert_integer(const char *text, struct doc_value *ret)
{
    errno = 0;
    if (text[0] == '-')
        *ret = (struct doc_value){.type = DOC_INT, .integer = strtoll(text, NULL, 10)};
    else
        *ret = doc_unsigned(strtoull(text, NULL, 10));
    return errno == 0 && (text[0] != '-' || ret->integer != 0);
}

static int parse_number(struct parser *p, struct doc_value *ret)
{
    const uint8_t *from = p->in.p, *integer_end;
    bool valid;

    (void)accept_byte(p, '-');
    valid = accept_byte(p, '0') ? !isdigit(peek(p)) : accept_digits(p);
    integer_end = p->in.p;
    if (valid && accept_byte(p, '.'))
        valid = accept_digits(p);
    if (valid && (accept_byte(p, 'e') || accept_byte(p, 'E'))) {
        if (!accept_byte(p, '+'))
            (void)accept_byte(p, '-');
        valid = accept_digits(p);
    }
    if (!valid)
        return fail(p, "invalid number");
    buf_clear(&p->token);
    buf_put(&p->token, from, (size_t)(p->in.p - from));
    buf_put_u8(&p->token, 0);
    if (p->in.p == integer_end && convert_integer((const char *)p->token.data, ret))
        return 0;
    *ret = (struct doc_value){.type = DOC_DOUBLE, .real = strtod((const char *)p->token.data, NULL)};
    return isfinite(ret->real) ? 0 : fail(p, "number out of range");
}

static int parse_literal(struct parser *p, struct doc_value *ret)
{
    int c = peek(p);
    const char *word = c == 't' ? "true" : c == 'f' ? "false" : "null";

    if (c != word[0])
        return fail(p, c < 0 ? "EOF while parsing a value" : "expected value");
    *ret = (struct doc_value){.type = c == 'n' ? DOC_NULL : DOC_BOOL, .integer = c == 't'};
    while (*word != '\0')
        if (!accept_byte(p, *word++))
            return fail(p, "expected ident");
    return 0;
}

/* ---- containers: after an error, *ret holds what was parsed ---- */

static int parse_value(struct parser *p, unsigned depth, struct doc_value *ret);

static int parse_member(struct parser *p, unsigned depth, struct doc_value *object)
{
    struct doc_value *member;
    struct slice name;
    int err = accept_token(p, '"') ? parse_string(p, &name) : fail(p, "key must be a string");

    if (err == 0)
        err = accept_token(p, ':') ? doc_meter_add(p->meter, sizeof(*member)) : fail(p, "expected `:`");
    if (err != 0)
        return err;
    member = doc_object_put(object, name);
    doc_fini(member);
    return parse_value(p, depth, member);
}

static int parse_container(struct parser *p, unsigned depth, struct doc_value *ret)
{
    bool is_array = peek(p) == '[';
    int closing = is_array ? ']' : '}', err;

    if (depth > DOC_DEPTH_MAX)
        return fail(p, "recursion limit exceeded");
    p->in.p++;
    ret->type = is_array ? DOC_ARRAY : DOC_OBJECT;
    if (accept_token(p, closing))
        return 0;
    do
        err = is_array ? parse_value(p, depth, doc_array_push(ret)) : parse_member(p, depth, ret);
    while (err == 0 && accept_token(p, ','));
    if (err != 0 || accept_token(p, closing))
        return err;
    return fail(p, is_array ? "expected `,` or `]`" : "expected `,` or `}`");
}

static int parse_value(struct parser *p, unsigned depth, struct doc_value *ret)
{
    int err = doc_meter_add(p->meter, sizeof(*ret));
    struct slice text;

    if (err != 0)
        return err;
    if (accept_token(p, '"')) {
        err = parse_string(p, &text);
        if (err == 0)
            *ret = doc_string(text);
        return err;
    }
    if (peek(p) == '[' || peek(p) == '{')
        return parse_container(p, depth + 1, ret);
    return peek(p) == '-' || isdigit(peek(p)) ? parse_number(p, ret) : parse_literal(p, ret);
}

int doc_parse(struct slice text, struct doc_meter *m, struct doc_value *ret, struct doc_syntax_error *why)
{
    struct parser p = {.in = reader_of(text), .meter = m};
    int err;

    *ret = (struct doc_value){0};
    err = parse_value(&p, 0, ret);
    if (err == 0 && (skip_space(&p), peek(&p) >= 0))
        err = fail(&p, "trailing characters");
    if (err != 0)
        doc_fini(ret);
    *why = (struct doc_syntax_error){p.reason, text.len - reader_left(&p.in)};
    buf_fini(&p.token);
    return err;
}
