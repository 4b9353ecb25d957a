/* Prints JSON text with the escapes and number formats of Redis. */
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "kv/json_value.h"

static void put(struct doc_printer *p, struct slice text)
{
    if (p->err == 0)
        p->err = doc_meter_add(p->meter, text.len);
    if (p->err == 0)
        buf_put_slice(p->out, text);
}

static void print_escape(struct doc_printer *p, uint8_t c)
{
    static const char meanings[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt", hex[] = "0123456789abcdef";
    const char *meaning = memchr(meanings, c, sizeof(meanings) - 1);
    char text[] = {'\\', 'u', '0', '0', hex[c >> 4], hex[c & 15]};

    if (meaning != NULL)
        text[1] = letters[meaning - meanings];
    put(p, slice_of(text, meaning != NULL ? 2 : sizeof(text)));
}

static void print_string(struct doc_printer *p, struct slice s)
{
    size_t from = 0;

    put(p, SLICE_LIT("\""));
    for (size_t i = 0; i < s.len && p->err == 0; i++) {
        if (s.data[i] >= ' ' && s.data[i] != '"' && s.data[i] != '\\')
            continue;
        put(p, slice_of(s.data + from, i - from));
        print_escape(p, s.data[i]);
        from = i + 1;
    }
    put(p, slice_of(s.data + from, s.len - from));
    put(p, SLICE_LIT("\""));
}

/* The fewest digits that read back as v, which is not negative. *ret_exponent is that of the first digit. */
static struct slice shortest_digits(double v, char text[32], int *ret_exponent)
{
    int decimals = v < DBL_MIN ? 0 : DBL_DIG - 1;
    char *end;

    do
        (void)snprintf(text, 32, "%#.*e", decimals, v);
    while (++decimals < DBL_DECIMAL_DIG && strtod(text, NULL) != v);
    end = strchr(text, 'e');
    *ret_exponent = (int)strtol(end + 1, NULL, 10);
    while (end[-1] == '0')
        end--;
    text[1] = text[0]; /* over the decimal point */
    return slice_of(text + 1, (size_t)(end - text - 1));
}

/* Always has a decimal point or an exponent, so that it is read back as a double. */
static void print_double(struct doc_printer *p, double v)
{
    static const char zeros[] = "0000000000000000";
    char room[32], text[64];
    int exponent;
    struct slice shortest = shortest_digits(fabs(v), room, &exponent);
    const char *digits = (const char *)shortest.data;
    int n = (int)shortest.len, point = exponent + 1, len;

    if (exponent < -5 || exponent > 15)
        len = snprintf(text, sizeof(text), "%c%s%.*se%d", digits[0], n > 1 ? "." : "", n - 1, digits + 1,
                       exponent);
    else if (point <= 0)
        len = snprintf(text, sizeof(text), "0.%.*s%.*s", -point, zeros, n, digits);
    else if (point >= n)
        len = snprintf(text, sizeof(text), "%.*s%.*s.0", n, digits, point - n, zeros);
    else
        len = snprintf(text, sizeof(text), "%.*s.%.*s", point, digits, n - point, digits + point);
    if (signbit(v))
        put(p, SLICE_LIT("-"));
    put(p, slice_of(text, (size_t)len));
}

static void break_line(struct doc_printer *p)
{
    put(p, p->newline);
    for (unsigned i = 0; p->indent.len != 0 && i < p->depth; i++)
        put(p, p->indent);
}

void doc_print_open(struct doc_printer *p, char bracket)
{
    put(p, slice_of(&bracket, 1));
    p->depth++;
}

void doc_print_next(struct doc_printer *p, size_t i)
{
    if (i != 0)
        put(p, SLICE_LIT(","));
    break_line(p);
}

void doc_print_name(struct doc_printer *p, struct slice name)
{
    print_string(p, name);
    put(p, SLICE_LIT(":"));
    put(p, p->space);
}

void doc_print_close(struct doc_printer *p, char bracket, size_t count)
{
    p->depth--;
    if (count != 0)
        break_line(p);
    put(p, slice_of(&bracket, 1));
}

static void print_container(struct doc_printer *p, const struct doc_value *v)
{
    doc_print_open(p, v->type == DOC_ARRAY ? '[' : '{');
    for (uint32_t i = 0; i < v->len && p->err == 0; i++) {
        doc_print_next(p, i);
        if (v->type == DOC_OBJECT)
            doc_print_name(p, doc_name(v, i));
        doc_print(p, doc_child(v, i));
    }
    doc_print_close(p, v->type == DOC_ARRAY ? ']' : '}', v->len);
}

void doc_print(struct doc_printer *p, const struct doc_value *v)
{
    uint8_t digits[DECIMAL_MAX];

    p->values++;
    switch (v->type) {
    case DOC_NULL:
        put(p, SLICE_LIT("null"));
        break;
    case DOC_BOOL:
        put(p, slice_str(v->integer != 0 ? "true" : "false"));
        break;
    case DOC_INT:
        put(p, slice_of(digits, decimal_put_signed(digits, v->integer)));
        break;
    case DOC_UINT:
        put(p, slice_of(digits, decimal_put(digits, v->large)));
        break;
    case DOC_DOUBLE:
        print_double(p, v->real);
        break;
    case DOC_STRING:
        print_string(p, doc_text(v));
        break;
    default:
        print_container(p, v);
    }
}
