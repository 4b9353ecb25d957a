/* Writing Prometheus' text format, 0.0.4: figures without labels, and tables of objects with their names.
 *
 * The type of a metric follows from its name. One that ends in _total is a counter. One that ends in _sum is
 * untyped: other exporters have such names, and the format reserves that end for histograms. The others
 * are gauges. Any thread. */
#ifndef GM_METRICS_TEXT_H
#define GM_METRICS_TEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

void metrics_put_head(struct buf *out, const char *name, const char *help);
void metrics_put_value(struct buf *out, double value); /* and the line's end */
/* Appends name="value" to a list of labels. The value may be any bytes, and two values that differ stay
 * different: a control character, or a byte that is not UTF-8, becomes U+FFFD and two hex digits. */
void metrics_put_label(struct buf *labels, const char *name, struct slice value);
void metrics_put_label_number(struct buf *labels, const char *name, uint64_t value);
void metrics_put_escaped(struct buf *out, struct slice value); /* only what stands between the quotes */
void metrics_put_series(struct buf *out, const char *name, struct slice labels, double value);
/* A metric that is 1 and tells its labels. Empties `labels`. */
void metrics_put_info(struct buf *out, const char *name, const char *help, struct buf *labels);

struct metrics_figure {
    const char *name, *help;
    double value;
};
void metrics_put_figures(struct buf *out, const struct metrics_figure *figures, size_t count);

/* ---- tables: a row an object, a metric a column. The format wants them column by column. ---- */

#define METRICS_NO_VALUE INT64_MIN          /* the row has no series in this column */
#define METRICS_TABLE_BYTES_MAX (64u << 20) /* of its text, however long the names are */

struct metrics_column {
    const char *name, *help;
};

struct metrics_table {
    const struct metrics_column *columns; /* borrowed */
    size_t column_count;
    uint64_t rows_max;
    struct buf labels; /* of the next row: metrics_put_label */
    uint64_t omitted;  /* rows that had no room */
    uint64_t row_count, text_bytes;
    struct buf rows;
};

/* Asked before each row. False: it is counted as omitted. */
bool metrics_table_has_room(struct metrics_table *t);
/* A row of t->labels, which are emptied, and a value a column. */
void metrics_table_add(struct metrics_table *t, const int64_t *values);
/* Writes the columns that have series, and frees the rows. */
void metrics_table_put(struct metrics_table *t, struct buf *out);

#endif
