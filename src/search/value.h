/* A value in a row of results. It borrows its contents. A zeroed one is null. */
#ifndef GM_SEARCH_VALUE_H
#define GM_SEARCH_VALUE_H

#include "base/buf.h"
#include "kv/geo.h"
#include "search/arena.h"

/* The numbers are on the bus. */
enum search_value_type { SEARCH_NULL, SEARCH_NUMBER, SEARCH_STRING, SEARCH_ARRAY };

struct search_value {
    enum search_value_type type;
    uint32_t len; /* bytes or items */
    union {
        double number;
        const uint8_t *data;
        struct search_value *items;
    };
};

static inline struct search_value search_number(double n)
{
    return (struct search_value){.type = SEARCH_NUMBER, .number = n};
}

static inline struct search_value search_string(struct slice s)
{
    return (struct search_value){.type = SEARCH_STRING, .len = (uint32_t)s.len, .data = s.data};
}

static inline struct slice search_string_of(struct search_value v)
{
    return v.type == SEARCH_STRING && v.len != 0 ? slice_of(v.data, v.len) : SLICE_LIT("");
}

enum { SEARCH_NUMBER_TEXT = 32 };
/* A number has 12 digits, as in Redis, unless it is whole. Other types than strings give an empty text. */
struct slice search_value_text(struct search_value v, char space[SEARCH_NUMBER_TEXT]);
bool search_value_to_number(struct search_value v, double *ret);
bool search_value_is_true(struct search_value v);
/* A total order, first by type. Null is last in both directions. */
int search_value_order(struct search_value a, struct search_value b, bool descending);
bool search_parse_point(struct slice text, struct geo_point *ret); /* "longitude,latitude" */

/* u8 type, then a be64, an lslice, or a uvarint and that many values. Equal values have equal encodings. */
void search_put_value(struct buf *out, struct search_value v);
/* Strings point into the reader's bytes. Arrays need an arena and cannot be nested. */
struct search_value search_read_value(struct reader *r, struct search_arena *arena);

#endif
