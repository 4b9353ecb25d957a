#include "metrics/prometheus_format.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/utf8.h"

enum { DIGITS_MAX = 20 };

static bool ends_in(const char *name, const char *end)
{
    size_t len = strlen(name);

    return len >= strlen(end) && strcmp(name + len - strlen(end), end) == 0;
}

void metrics_put_head(struct buf *out, const char *name, const char *help)
{
    const char *type = ends_in(name, "_total") ? "counter" : ends_in(name, "_sum") ? "untyped" : "gauge";

    buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

/* printf would take most of the time of a long table. */
static void put_digits(struct buf *out, uint64_t n)
{
    char digits[DIGITS_MAX], *first = digits + DIGITS_MAX;

    do {
        *--first = (char)('0' + n % 10);
        n /= 10;
    } while (n != 0);
    buf_put(out, first, (size_t)(digits + DIGITS_MAX - first));
}

void metrics_put_value(struct buf *out, double value)
{
    if (isnan(value))
        buf_put_str(out, "NaN");
    else if (isinf(value))
        buf_put_str(out, value > 0 ? "+Inf" : "-Inf");
    else if (value != floor(value) || fabs(value) >= 9e18)
        buf_printf(out, "%.15g", value);
    else if (value < 0)
        buf_printf(out, "%.0f", value);
    else
        put_digits(out, (uint64_t)value);
    buf_put_u8(out, '\n');
}

/* Returns the length of the first character if it needs no escaping (RFC 3629, section 4), else 0. U+FFFD is
 * escaped, because it marks hex-encoded bytes. */
static size_t plain_len(struct slice s)
{
    uint8_t code = s.data[0];
    size_t len;

    if (code < 0x80)
        return code >= ' ' && code != 0x7f && code != '"' && code != '\\';
    len = utf8_char_len(s);
    if (len == 2 && code == 0xc2 && s.data[1] < 0xa0) /* a C1 control character */
        return 0;
    return slice_eq(slice_of(s.data, len), SLICE_LIT("\xef\xbf\xbd")) ? 0 : len;
}

void metrics_put_escaped(struct buf *out, struct slice value)
{
    static const uint8_t hex[] = "0123456789abcdef";

    while (value.len > 0) {
        size_t len = plain_len(value);
        uint8_t c = value.data[0];

        if (len != 0)
            buf_put(out, value.data, len);
        else if (c == '"' || c == '\\' || c == '\n')
            buf_printf(out, "\\%c", c == '\n' ? 'n' : c);
        else
            buf_put(out, (uint8_t[]){0xef, 0xbf, 0xbd, hex[c >> 4], hex[c & 15]}, 5);
        len = MAX_OF(len, (size_t)1);
        value = slice_of(value.data + len, value.len - len);
    }
}

static void begin_label(struct buf *labels, const char *name)
{
    if (labels->len != 0)
        buf_put_u8(labels, ',');
    buf_put_str(labels, name);
    buf_put_str(labels, "=\"");
}

void metrics_put_label(struct buf *labels, const char *name, struct slice value)
{
    begin_label(labels, name);
    metrics_put_escaped(labels, value);
    buf_put_u8(labels, '"');
}

void metrics_put_label_number(struct buf *labels, const char *name, uint64_t value)
{
    begin_label(labels, name);
    put_digits(labels, value);
    buf_put_u8(labels, '"');
}

void metrics_put_series(struct buf *out, const char *name, struct slice labels, double value)
{
    buf_put_str(out, name);
    if (labels.len != 0) {
        buf_put_u8(out, '{');
        buf_put_slice(out, labels);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ' ');
    metrics_put_value(out, value);
}

void metrics_put_info(struct buf *out, const char *name, const char *help, struct buf *labels)
{
    metrics_put_head(out, name, help);
    metrics_put_series(out, name, buf_slice(labels), 1);
    buf_fini(labels);
}

void metrics_put_scalars(struct buf *out, const struct metrics_scalar *figures, size_t count)
{
    for (const struct metrics_scalar *f = figures; f < figures + count; f++) {
        metrics_put_head(out, f->name, f->help);
        metrics_put_series(out, f->name, SLICE_NONE, f->value);
    }
}

/* ---- tables: a row is its labels as a lslice, then its values as they are in memory ---- */

bool metrics_table_has_room(struct metrics_table *t)
{
    bool room = t->row_count < t->rows_max && t->text_bytes < METRICS_TABLE_BYTES_MAX;

    t->omitted += !room;
    return room;
}

void metrics_table_add(struct metrics_table *t, const int64_t *values)
{
    buf_put_lslice(&t->rows, buf_slice(&t->labels));
    buf_put(&t->rows, values, t->column_count * sizeof(*values));
    for (size_t i = 0; i < t->column_count; i++)
        t->text_bytes += strlen(t->columns[i].name) + t->labels.len + sizeof("{} \n") + DIGITS_MAX;
    t->row_count++;
    buf_clear(&t->labels);
}

static void put_column(const struct metrics_table *t, size_t index, struct buf *out)
{
    const struct metrics_column *column = &t->columns[index];
    size_t begin = out->len;

    for (struct reader r = reader_of(buf_slice(&t->rows)); reader_left(&r) > 0;) {
        struct slice labels = reader_lslice(&r);
        const uint8_t *values = reader_take(&r, t->column_count * sizeof(int64_t));
        int64_t value;

        CHECK(values != NULL);
        memcpy(&value, values + index * sizeof(value), sizeof(value));
        if (value == METRICS_NO_VALUE)
            continue;
        if (out->len == begin)
            metrics_put_head(out, column->name, column->help);
        metrics_put_series(out, column->name, labels, (double)value);
    }
}

void metrics_table_put(struct metrics_table *t, struct buf *out)
{
    for (size_t i = 0; i < t->column_count; i++)
        put_column(t, i, out);
    buf_fini(&t->rows);
    buf_fini(&t->labels);
}
