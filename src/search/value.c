#include "search/value.h"

#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "search/text.h"

enum { PRECISION = 12 };

/* "%.12g" without printf's long division, for the usual distances and scores. The scaled number is off by less than
 * 1e-4, so it rounds correctly unless it is close to a tie. Returns the length, or 0 if printf must decide. */
static size_t format_fraction(double number, char *text)
{
    double scale = 10, scaled;
    int decimals = 1, len;
    uint64_t digits;

    if (!(number > 1e-3 && number < 1e10))
        return 0;
    for (; number * scale < 1e11; scale *= 10)
        decimals++;
    scaled = number * scale;
    digits = (uint64_t)(scaled + 0.5);
    if (fabs(scaled - (double)digits) > 0.499 || digits >= 1000000000000)
        return 0;
    len = MAX_OF((int)PRECISION, decimals + 1) + 1;
    for (int at = len - 1; at >= 0; at--, digits /= 10) {
        if (decimals-- == 0)
            text[at--] = '.';
        text[at] = (char)('0' + digits % 10);
    }
    while (text[len - 1] == '0')
        len--;
    len -= text[len - 1] == '.';
    text[len] = '\0';
    return (size_t)len;
}

struct slice search_value_text(struct search_value v, char space[SEARCH_NUMBER_TEXT])
{
    size_t len;

    if (v.type != SEARCH_NUMBER)
        return search_string_of(v);
    if (isnan(v.number))
        return SLICE_LIT("nan");
    if (fabs(v.number) < 0x1p63 && v.number == (double)(long long)v.number)
        return slice_of(space, (size_t)snprintf(space, SEARCH_NUMBER_TEXT, "%lld", (long long)v.number));
    len = format_fraction(v.number, space);
    return slice_of(
        space, len != 0 ? len : (size_t)snprintf(space, SEARCH_NUMBER_TEXT, "%.*g", PRECISION, v.number));
}

bool search_value_to_number(struct search_value v, double *ret)
{
    if (v.type == SEARCH_STRING && v.len == 0) /* as in Redis */
        v = search_number(0);
    if (v.type != SEARCH_NUMBER)
        return slice_to_double(search_string_of(v), ret);
    *ret = v.number;
    return true;
}

bool search_value_is_true(struct search_value v)
{
    return v.type == SEARCH_NUMBER ? v.number != 0 : v.len != 0;
}

int search_value_order(struct search_value a, struct search_value b, bool descending)
{
    if (a.type == SEARCH_NULL || b.type == SEARCH_NULL)
        return (a.type == SEARCH_NULL) - (b.type == SEARCH_NULL);
    if (descending)
        return search_value_order(b, a, false);
    if (a.type != b.type)
        return (int)a.type - (int)b.type;
    if (a.type == SEARCH_STRING)
        return slice_cmp(search_string_of(a), search_string_of(b));
    if (a.type == SEARCH_NUMBER)
        return (a.number > b.number || isnan(a.number)) - (a.number < b.number || isnan(b.number));
    for (uint32_t i = 0; i < a.len && i < b.len; i++) {
        int order = search_value_order(a.items[i], b.items[i], false);

        if (order != 0)
            return order;
    }
    return (a.len > b.len) - (a.len < b.len);
}

bool search_parse_point(struct slice text, struct geo_point *ret)
{
    struct slice rest = search_trim(text), first;

    if (rest.len == 0)
        return false;
    first = slice_cut(&rest, memchr(rest.data, ',', rest.len) != NULL ? ',' : ' ');
    return slice_to_double(search_trim(first), &ret->longitude) &&
           slice_to_double(search_trim(rest), &ret->latitude) && geo_point_ok(*ret);
}

void search_put_value(struct buf *out, struct search_value v)
{
    buf_put_u8(out, (uint8_t)v.type);
    if (v.type == SEARCH_NUMBER) {
        double canonical = isnan(v.number) ? NAN : v.number + 0.0;
        uint64_t bits;

        memcpy(&bits, &canonical, sizeof(bits));
        buf_put_be64(out, bits);
    } else if (v.type == SEARCH_STRING) {
        buf_put_lslice(out, search_string_of(v));
    } else if (v.type == SEARCH_ARRAY) {
        buf_put_uvarint(out, v.len);
        for (uint32_t i = 0; i < v.len; i++)
            search_put_value(out, v.items[i]);
    }
}

struct search_value search_read_value(struct reader *r, struct search_arena *arena)
{
    struct search_value v = {.type = reader_u8(r)};
    uint64_t n;

    switch (v.type) {
    case SEARCH_NULL:
        return v;
    case SEARCH_NUMBER:
        n = reader_be64(r);
        memcpy(&v.number, &n, sizeof(n));
        return v;
    case SEARCH_STRING:
        return search_string(reader_lslice(r));
    case SEARCH_ARRAY:
        n = reader_uvarint(r);
        if (arena == NULL || n > reader_left(r))
            break;
        v.items = search_alloc(arena, n * sizeof(v));
        for (; v.len < n; v.len++)
            v.items[v.len] = search_read_value(r, NULL);
        return v;
    }
    r->bad = true;
    return (struct search_value){0};
}
