#include "ctl/render.h"

#include <ctype.h>
#include <libsmartcols.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <wchar.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/word_wrap.h"

static char *text_of_bytes(double n, const char *suffix)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    unsigned u = 0;

    while (n >= 1024 && u + 1 < ARRAY_LEN(units)) {
        n /= 1024;
        u++;
    }
    return u == 0 ? mem_printf("%.0f B%s", n, suffix) : mem_printf("%.1f %s%s", n, units[u], suffix);
}

static char *text_of_seconds(double s)
{
    long n = (long)s;

    if (n < 60)
        return mem_printf("%lds", n);
    if (n < 3600)
        return mem_printf("%ldm %lds", n / 60, n % 60);
    if (n < 86400)
        return mem_printf("%ldh %ldm", n / 3600, n % 3600 / 60);
    return mem_printf("%ldd %ldh", n / 86400, n % 86400 / 3600);
}

static char *text_of_microseconds(double us)
{
    if (us < 1000)
        return mem_printf("%.*f us", us < 10, us);
    return us < 1e6 ? mem_printf("%.*f ms", us < 1e5, us / 1e3) : mem_printf("%.1f s", us / 1e6);
}

/* The length of a character at `s` that a terminal would obey rather than show (below a blank, DEL, U+0080 to U+009F) or that ends a C string; 0: it is none. */
static size_t control_at(const unsigned char *s, size_t left)
{
    if (s[0] < ' ' || s[0] == 0x7f)
        return 1;
    return left > 1 && s[0] == 0xc2 && s[1] >= 0x80 && s[1] < 0xa0 ? 2 : 0;
}

/* Names may hold any character; controls are written as JSON writes them. */
static char *shown(const char *text, size_t len)
{
    struct buf b = {0};
    char *copy;

    for (size_t i = 0; i < len;) {
        size_t n = control_at((const unsigned char *)text + i, len - i);

        if (n > 0)
            buf_printf(&b, "\\u%04x", (unsigned char)text[i + n - 1]);
        else
            buf_put_u8(&b, (uint8_t)text[i]);
        i += MAX_OF(n, 1u);
    }
    copy = mem_strdup_slice(buf_slice(&b));
    buf_fini(&b);
    return copy;
}

char *render_name(struct slice name)
{
    json_t *valid = json_stringn((const char *)name.data, name.len); /* NULL: no UTF-8 */
    struct buf b = {0};
    char *text;

    if (valid != NULL) {
        json_decref(valid);
        return shown((const char *)name.data, name.len);
    }
    for (size_t i = 0; i < name.len; i++)
        buf_printf(&b, name.data[i] >= ' ' && name.data[i] < 0x7f ? "%c" : "\\x%02x", name.data[i]);
    text = mem_strdup_slice(buf_slice(&b));
    buf_fini(&b);
    return text;
}

void render_json(const char *text)
{
    size_t len = strlen(text);

    /* The server escapes those below a blank already; it may have written line breaks between its values. */
    for (size_t i = 0; i < len;) {
        size_t n = text[i] == '\n' ? 0 : control_at((const unsigned char *)text + i, len - i);

        if (n > 0)
            printf("\\u%04x", (unsigned char)text[i + n - 1]);
        else
            putchar(text[i]);
        i += MAX_OF(n, 1u);
    }
    putchar('\n');
}

void render_as_json(const json_t *value)
{
    char *text = json_dumps(value, JSON_COMPACT | JSON_REAL_PRECISION(15));

    render_json(text);
    free(text);
}

static char *text_of(const json_t *value, char how);

/* "a, b" */
static char *text_of_list(const json_t *list)
{
    char *text = mem_strdup("");
    json_t *item;
    size_t i;

    json_array_foreach (list, i, item) {
        char *one = text_of(item, 's'), *longer = mem_printf("%s%s%s", text, i == 0 ? "" : ", ", one);

        mem_free(one);
        mem_free(text);
        text = longer;
    }
    return text;
}

static char *text_of(const json_t *value, char how)
{
    if (value == NULL || json_is_null(value))
        return mem_strdup("");
    if (json_is_number(value) && (how == 'b' || how == 'r'))
        return text_of_bytes(json_number_value(value), how == 'r' ? "/s" : "");
    if (json_is_number(value) && how == 't')
        return text_of_seconds(json_number_value(value));
    if (json_is_number(value) && how == 'u')
        return text_of_microseconds(json_number_value(value));
    if (json_is_string(value))
        return shown(json_string_value(value), json_string_length(value));
    if (json_is_boolean(value))
        return mem_strdup(json_is_true(value) ? "yes" : "no");
    if (json_is_array(value))
        return text_of_list(value);
    char *dumped = json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_REAL_PRECISION(15));
    char *text = dumped == NULL ? mem_strdup("") : shown(dumped, strlen(dumped));

    free(dumped);
    return text;
}

char *render_value(const json_t *value, char how)
{
    return text_of(value, how);
}

struct column {
    char *key, *title; /* owned by the split text */
    char how;
    bool sound;    /* shown only in rows that tell no error */
    char spare;    /* '-': left out first where a terminal is too narrow for all; '+': next */
    bool left_out; /* now */
    size_t width;  /* of its longest text */
    size_t most;   /* its texts are folded to so many places, also within words; 0: they are not */
};

static bool tells_error(const json_t *row)
{
    const char *error = json_string_value(json_object_get(row, "error"));

    return error != NULL && error[0] != '\0';
}

#define COLUMNS_MAX 16

/* "key:Title:how|…" as verbs.def has it; `split` is cut up. Their number. */
static size_t read_columns(char *split, struct column *columns)
{
    char *save = NULL;
    size_t count = 0;

    for (char *key = strtok_r(split, "|", &save); key != NULL; key = strtok_r(NULL, "|", &save)) {
        char *title = strchr(key, ':'), *how = title == NULL ? NULL : strchr(title + 1, ':');

        CHECK(how != NULL && count < COLUMNS_MAX);
        *title++ = '\0';
        *how++ = '\0';
        columns[count++] = (struct column){.key = key,
                                           .title = title,
                                           .how = (char)tolower((unsigned char)*how),
                                           .sound = isupper((unsigned char)*how) != 0,
                                           .spare = how[1]};
    }
    return count;
}

/* The places of a terminal that a text takes. */
static size_t width_of(const char *text)
{
    size_t room = strlen(text) + 1;
    wchar_t *wide = mem_calloc(room, sizeof(wide[0]));
    int width = mbstowcs(wide, text, room) == (size_t)-1 ? -1 : wcswidth(wide, room);

    mem_free(wide);
    return width < 0 ? room - 1 : (size_t)width;
}

/* Leaves out spare columns, the last one first, until a line of the terminal holds the others. The places for each column whose
 * text may be wrapped; 0: any number. */
static size_t fit(struct column *columns, size_t count, size_t terminal, bool all)
{
    enum { NARROW = 24 };
    size_t taken = 0, wrapped = 0, least = 0;

    for (size_t k = 0; k < count; k++) {
        taken += 1 + (columns[k].how == 'w' ? 0 : columns[k].width);
        wrapped += columns[k].how == 'w';
        least += columns[k].how == 'w' ? MIN_OF(columns[k].width, (size_t)NARROW) : 0;
    }
    for (const char *mark = "-+"; *mark != '\0' && !all && terminal != 0; mark++) {
        for (size_t k = count; k-- > 0 && taken + least > terminal + 1;) {
            columns[k].left_out |= columns[k].spare == *mark;
            taken -= columns[k].spare == *mark ? 1 + columns[k].width : 0;
        }
    }
    if (terminal == 0 || wrapped == 0)
        return 0;
    return MAX_OF((terminal - MIN_OF(terminal, taken)) / wrapped, (size_t)NARROW);
}

/* Breaks lines at blanks. */
static void wrap(char *text, size_t width)
{
    char *line = text, *blank = NULL;

    for (char *at = text; width > 0 && *at != '\0'; at++) {
        if (*at == ' ')
            blank = at;
        if ((size_t)(at - line) >= width && blank != NULL) {
            *blank = '\n';
            line = blank + 1;
            blank = NULL;
        }
    }
}

/* Behind fit(), which gave `wrapped`: takes places from the widest texts until the terminal holds a line. */
static void squeeze(struct column *columns, size_t count, size_t terminal, size_t wrapped)
{
    enum { LEAST = 10 };
    size_t taken = 0;

    for (struct column *c = columns; c < columns + count; c++) {
        c->most = c->left_out ? 0 : c->how == 'w' ? MIN_OF(c->width, wrapped) : c->width;
        taken += c->left_out ? 0 : c->most + 1;
    }
    for (; taken > terminal + 1; taken--) {
        struct column *widest = NULL;

        for (struct column *c = columns; c < columns + count; c++) {
            if ((c->how == 's' || c->how == 'w') && c->most > MAX_OF(width_of(c->title), (size_t)LEAST) &&
                (widest == NULL || c->most > widest->most))
                widest = c;
        }
        if (widest == NULL)
            break;
        widest->most--;
    }
    for (struct column *c = columns; c < columns + count; c++)
        c->most = c->most < c->width ? c->most : 0;
}

/* How many bytes of a text go into a line: up to a blank, else up to a comma, else all that fit. */
static size_t first_line(const char *text, size_t width)
{
    size_t len = strlen(text), at = 0, places = 0, blank = 0, comma = 0;

    while (at < len) {
        wchar_t c;
        int bytes = mbtowc(&c, text + at, len - at);

        blank = text[at] == ' ' ? at : blank;
        places += bytes > 0 && wcwidth(c) >= 0 ? (size_t)wcwidth(c) : 1;
        if (places > width && at != 0)
            return blank != 0 ? blank : comma != 0 ? comma : at;
        comma = text[at] == ',' ? at + 1 : comma;
        at += (size_t)MAX_OF(bytes, 1);
    }
    return len;
}

static void fold(char **text, size_t width)
{
    struct buf b = {0};

    for (const char *at = *text; *at != '\0';) {
        size_t len = first_line(at, width);

        buf_printf(&b, "%s%.*s", at == *text ? "" : "\n", (int)len, at);
        at += len + (at[len] == ' ');
    }
    mem_free(*text);
    *text = mem_strdup_slice(buf_slice(&b));
    buf_fini(&b);
}

static void add_column(struct libscols_table *table, const struct column *c)
{
    bool wraps = c->how == 'w' || c->most != 0;
    struct libscols_column *column =
        scols_table_new_column(table, c->title, 0, wraps ? SCOLS_FL_WRAP : c->how == 's' ? 0 : SCOLS_FL_RIGHT);

    CHECK(column != NULL);
    if (wraps) {
        CHECK(scols_column_set_safechars(column, "\n") == 0);
        CHECK(scols_column_set_wrapfunc(column, scols_wrapnl_chunksize, scols_wrapnl_nextchunk, NULL) == 0);
    }
}

/* `cells`: the texts of all columns, row by row. */
static void print_table(const struct column *columns, size_t count, char **cells, size_t rows, struct render_style style, size_t width)
{
    struct libscols_table *table = scols_new_table();

    CHECK(table != NULL);
    scols_table_enable_noheadings(table, style.bare);
    if (style.out != NULL) {
        scols_table_set_stream(table, style.out);
        scols_table_set_termforce(table, SCOLS_TERMFORCE_NEVER);
    }
    for (size_t k = 0; k < count; k++) {
        if (!columns[k].left_out)
            add_column(table, &columns[k]);
    }
    for (size_t i = 0; i < rows; i++) {
        struct libscols_line *line = scols_table_new_line(table, NULL);
        size_t at = 0;

        CHECK(line != NULL);
        for (size_t k = 0; k < count; k++) {
            if (columns[k].most != 0)
                fold(&cells[i * count + k], columns[k].most);
            else if (columns[k].how == 'w')
                wrap(cells[i * count + k], width);
            if (!columns[k].left_out)
                scols_line_set_data(line, at++, cells[i * count + k]);
        }
    }
    scols_print_table(table);
    scols_unref_table(table);
}

void render_table(const json_t *rows, const char *columns, struct render_style style)
{
    struct column specs[COLUMNS_MAX];
    char *split = mem_strdup(columns), **cells;
    size_t count = read_columns(split, specs), n = json_array_size(rows), i;
    size_t terminal = terminal_width(stdout), wrapped;
    bool all = style.wide || style.bare; /* without a header only its place tells what a column is */
    json_t *row;

    cells = mem_calloc(n * count + 1, sizeof(cells[0]));
    for (size_t k = 0; k < count; k++)
        specs[k].width = width_of(specs[k].title);
    json_array_foreach(rows, i, row) {
        for (size_t k = 0; k < count; k++) {
            bool hidden = specs[k].sound && tells_error(row);
            char *text = text_of(hidden ? NULL : json_object_get(row, specs[k].key), specs[k].how);

            cells[i * count + k] = text;
            specs[k].width = MAX_OF(specs[k].width, width_of(text));
        }
    }
    wrapped = fit(specs, count, terminal, all);
    if (terminal != 0 && !all && style.out == NULL)
        squeeze(specs, count, terminal, wrapped);
    print_table(specs, count, cells, n, style, wrapped);
    for (i = 0; i < n * count; i++)
        mem_free(cells[i]);
    mem_free(cells);
    mem_free(split);
}

static void print_facts(const char *prefix, const json_t *value)
{
    const char *key;
    json_t *child;
    size_t i;

    if (json_is_object(value)) {
        json_object_foreach((json_t *)value, key, child) {
            char *name = prefix[0] == '\0' ? mem_strdup(key) : mem_printf("%s.%s", prefix, key);

            print_facts(name, child);
            mem_free(name);
        }
    } else if (json_is_array(value)) {
        json_array_foreach(value, i, child)
            print_facts(prefix, child);
    } else {
        size_t n = strlen(prefix);
        bool bytes = n > 6 && strcmp(prefix + n - 6, "_bytes") == 0;
        bool seconds = n > 8 && strcmp(prefix + n - 8, "_seconds") == 0;
        char *text = text_of(value, bytes ? 'b' : seconds ? 't' : 's');
        char *name = shown(prefix, n - (bytes ? 6 : seconds ? 8 : 0)); /* clients choose the names of arguments */

        printf("%-28s %s\n", name, text);
        mem_free(text);
        mem_free(name);
    }
}

void render_object(const json_t *object)
{
    print_facts("", object);
}
