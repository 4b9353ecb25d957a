/* Answers for people: JSON as tables (libsmartcols) or as lists of facts. One thread. */
#ifndef GM_CTL_RENDER_H
#define GM_CTL_RENDER_H

#include <jansson.h>
#include <stdbool.h>

#include "base/slice.h"

struct render_style {
    bool bare; /* no header, and every column in its place */
    bool wide; /* every column, also on a terminal that is too narrow for them */
    FILE *out; /* NULL: standard output */
};

/* An array of objects as a table; `columns` as in verbs.def. */
void render_table(const json_t *rows, const char *columns, struct render_style style);
/* One value as a column of that `how` shows it; owned. */
char *render_value(const json_t *value, char how);
/* An object as "name  value" lines; nested objects as name.name, arrays one line an element. */
void render_object(const json_t *object);
/* JSON text as it is, but for what a terminal would obey. */
void render_json(const char *text);
void render_as_json(const json_t *value); /* an object or an array */

/* Any bytes as text that is valid UTF-8 and that no terminal obeys; owned. */
char *render_name(struct slice name);

#endif
