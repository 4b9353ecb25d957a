/* Writes the Prometheus text format, 0.0.4: unlabelled values, and tables of labelled series.
 *
 * A metric's name determines its type. The suffix _total makes a counter. The suffix _sum makes it untyped,
 * because other exporters use such names but the format reserves them for histograms. All others are gauges.
 * Any thread. */
#ifndef GM_METRICS_PROMETHEUS_FORMAT_H
#define GM_METRICS_PROMETHEUS_FORMAT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

void metrics_put_head(struct buf *out, const char *name, const char *help);
void metrics_put_value(struct buf *out, double value); /* also ends the line */
/* Appends name="value" to a list of labels. The value may be any bytes, and two values that differ stay
 * different: a control character, or a byte that is not UTF-8, becomes U+FFFD and two hex digits. */
void metrics_put_label(struct buf *labels, const char *name, struct slice value);
void metrics_put_label_number(struct buf *labels, const char *name, uint64_t value);
void metrics_put_escaped(struct buf *out, struct slice value); /* without the quotes */
void metrics_put_series(struct buf *out, const char *name, struct slice labels, double value);
/* Writes an info metric: value 1 with these labels. Empties `labels`. */
void metrics_put_info(struct buf *out, const char *name, const char *help, struct buf *labels);

struct metrics_scalar {
    const char *name, *help;
    double value;
};
void metrics_put_scalars(struct buf *out, const struct metrics_scalar *figures, size_t count);

/* ---- tables: one row per object, one column per metric; written column by column ---- */

#define METRICS_NO_VALUE INT64_MIN          /* the row has no series in this column */
#define METRICS_TABLE_BYTES_MAX (64u << 20) /* limit on a table's text */

struct metrics_column {
    const char *name, *help;
};

struct metrics_table {
    const struct metrics_column *columns; /* borrowed */
    size_t column_count;
    uint64_t rows_max;
    struct buf labels; /* of the next row: metrics_put_label */
    uint64_t omitted;  /* rows dropped by the limits */
    uint64_t row_count, text_bytes;
    struct buf rows;
};

/* Call before each row. If it returns false, the row is counted as omitted. */
bool metrics_table_has_room(struct metrics_table *t);
/* Adds a row with one value per column. Uses and clears t->labels. */
void metrics_table_add(struct metrics_table *t, const int64_t *values);
/* Writes the columns that have series, and frees the rows. */
void metrics_table_put(struct metrics_table *t, struct buf *out);

#endif
