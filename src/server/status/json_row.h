/* Builds a JSON object with only the requested members. A row is either a jansson object or is written
 * directly as text, which is ten times faster but cannot be inspected afterwards. */
#ifndef GM_SERVER_STATUS_JSON_ROW_H
#define GM_SERVER_STATUS_JSON_ROW_H

#include "base/decimal.h"
#include "server/common/context.h"

struct row {
    json_t *object;
    struct slice columns; /* "name,message_stats.ack"; empty: all */
    struct buf *text;     /* borrowed; if set, members are appended after a "{" and `object` is unused */
    uint64_t ruled_out;   /* 0, or row_rule_out(columns) to skip most lookups */
};

/* The text writers are inline so that name lengths are constants; a list may have millions of members. */
#define ROW_INLINE static inline __attribute__((always_inline))

/* Several names share a bit. */
ROW_INLINE uint64_t row_bit_of(const char *name, size_t len)
{
    return len == 0 ? 0 : (uint64_t)1 << ((size_t)name[0] * 7 + len) % 64;
}

uint64_t row_rule_out(struct slice columns); /* bits that match no column */
bool row_has_column(const struct row *row, const char *name, size_t len);

ROW_INLINE bool row_wants(const struct row *row, const char *name)
{
    return row->columns.len == 0 || ((row->ruled_out & row_bit_of(name, strlen(name))) == 0 &&
                                     row_has_column(row, name, strlen(name)));
}

/* Text mode: writes the separator and name, reserves `room` bytes, and returns the value's position. */
ROW_INLINE uint8_t *row_begin_member(const struct row *row, const char *name, size_t room)
{
    size_t len = name == NULL ? 0 : strlen(name);
    uint8_t *at = buf_reserve(row->text, len + room + sizeof(",\"\":"));

    if (at[-1] != '{' && at[-1] != '[')
        *at++ = ',';
    if (name == NULL)
        return at;
    *at++ = '"';
    return mempcpy(mempcpy(at, name, len), "\":", 2);
}

ROW_INLINE void row_end_member(const struct row *row, const uint8_t *end)
{
    row->text->len = (size_t)(end - row->text->data);
}

bool row_text_is_plain(struct slice text); /* it needs no escaping */

/* `name` must not need escaping. Pass NULL if the row is an array. */
void row_put(struct row *row, const char *name, json_t *value);            /* takes ownership */
void row_put_table(struct row *row, const char *name, struct slice table); /* an AMQP field table */
void row_put_hundredths(struct row *row, const char *name, int64_t hundredths);

ROW_INLINE void row_put_json(struct row *row, const char *name, struct slice json)
{
    if (row->text == NULL)
        row_put(row, name,
                json_loadb((const char *)json.data, json.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL));
    else
        row_end_member(row, mempcpy(row_begin_member(row, name, json.len), json.data, json.len));
}

ROW_INLINE void row_put_number(struct row *row, const char *name, int64_t number)
{
    uint8_t *at;

    if (row->text == NULL) {
        row_put(row, name, json_integer(number));
        return;
    }
    at = row_begin_member(row, name, DECIMAL_MAX);
    row_end_member(row, at + decimal_put_signed(at, number));
}

ROW_INLINE void row_put_text(struct row *row, const char *name, struct slice text)
{
    uint8_t *at;

    if (row->text == NULL || !row_text_is_plain(text)) {
        row_put(row, name, admin_json_slice(text));
        return;
    }
    at = row_begin_member(row, name, text.len + 2);
    at[0] = at[text.len + 1] = '"';
    if (text.len != 0)
        memcpy(at + 1, text.data, text.len);
    row_end_member(row, at + text.len + 2);
}

ROW_INLINE void row_put_flag(struct row *row, const char *name, bool flag)
{
    if (row->text == NULL)
        row_put(row, name, json_boolean(flag));
    else if (flag)
        row_put_json(row, name, SLICE_LIT("true"));
    else
        row_put_json(row, name, SLICE_LIT("false"));
}

/* Opens a nested object or array. Add nothing else to `row` until it is closed. */
ROW_INLINE struct row row_open(struct row *row, const char *name, uint8_t bracket)
{
    struct row inner = {.text = row->text};

    if (row->text != NULL) {
        row_put_json(row, name, slice_of(&bracket, 1));
    } else {
        inner.object = bracket == '[' ? json_array() : json_object();
        row_put(row, name, inner.object);
    }
    return inner;
}

ROW_INLINE void row_close(struct row *inner, uint8_t bracket)
{
    if (inner->text != NULL)
        buf_put_u8(inner->text, bracket);
}

/* The value is computed only if it is wanted. */
#define ROW_AS(put, row, name, value) (row_wants(row, name) ? put(row, name, value) : (void)0)
#define ROW(row, name, value) ROW_AS(row_put, row, name, value)
#define ROW_NUMBER(row, name, number) ROW_AS(row_put_number, row, name, (int64_t)(number))
#define ROW_TEXT(row, name, text) ROW_AS(row_put_text, row, name, text)
#define ROW_TABLE(row, name, table) ROW_AS(row_put_table, row, name, table)
#define ROW_FLAG(row, name, flag) ROW_AS(row_put_flag, row, name, flag)

void api_json_append(struct buf *out, json_t *value); /* serializes and releases it */

#endif
