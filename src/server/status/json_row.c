#include "server/status/json_row.h"

uint64_t row_rule_out(struct slice columns)
{
    uint64_t wanted = 0;

    while (columns.len != 0) {
        struct slice path = slice_cut(&columns, ','), name = slice_cut(&path, '.');

        wanted |= row_bit_of((const char *)name.data, name.len);
    }
    return ~wanted;
}

bool row_has_column(const struct row *row, const char *name, size_t len)
{
    const uint8_t *at = row->columns.data, *end = at + row->columns.len;

    while ((size_t)(end - at) >= len) {
        if (at[0] == (uint8_t)name[0] && memcmp(at, name, len) == 0 &&
            (at + len == end || at[len] == ',' || at[len] == '.'))
            return true;
        at = memchr(at, ',', (size_t)(end - at));
        if (at == NULL)
            break;
        at++;
    }
    return false;
}

void api_json_append(struct buf *out, json_t *value)
{
    CHECK(json_dump_callback(value, admin_json_write, out, JSON_COMPACT | JSON_ENCODE_ANY) == 0);
    json_decref(value);
}

void row_put(struct row *row, const char *name, json_t *value)
{
    if (value == NULL)
        return;
    if (row->text != NULL) {
        row_end_member(row, row_begin_member(row, name, 0));
        api_json_append(row->text, value);
    } else if (name == NULL) {
        (void)json_array_append_new(row->object, value);
    } else {
        (void)json_object_set_new_nocheck(row->object, name, value);
    }
}

bool row_text_is_plain(struct slice text)
{
    static const bool plain[256] = {[' ' ... '!'] = true, ['#' ... '['] = true, [']' ... '~'] = true};
    bool all = true;

    for (size_t i = 0; i < text.len; i++)
        all &= plain[text.data[i]];
    return all;
}

void row_put_hundredths(struct row *row, const char *name, int64_t hundredths)
{
    uint64_t size = hundredths < 0 ? 0 - (uint64_t)hundredths : (uint64_t)hundredths;
    uint8_t *at;

    if (row->text == NULL) {
        row_put(row, name, json_real((double)hundredths / 100));
        return;
    }
    at = row_begin_member(row, name, DECIMAL_MAX + sizeof("-.00"));
    if (hundredths < 0)
        *at++ = '-';
    at += decimal_put(at, size / 100);
    *at++ = '.';
    *at++ = (uint8_t)('0' + size / 10 % 10);
    if (size % 10 != 0)
        *at++ = (uint8_t)('0' + size % 10);
    row_end_member(row, at);
}
