/* Conversions between slices and JSON strings. */
#include "server/common/context.h"

/* The length of the first character; 0: jansson does not accept it as UTF-8. */
static size_t utf8_len(struct slice s)
{
    for (size_t n = 1; n <= MIN_OF(s.len, 4u); n++) {
        json_t *one = json_stringn((const char *)s.data, n);

        if (one != NULL) {
            json_decref(one);
            return n;
        }
    }
    return 0;
}

json_t *admin_json_slice(struct slice s)
{
    json_t *text = json_stringn(s.len == 0 ? "" : (const char *)s.data, s.len);
    struct buf b = {0};

    if (text != NULL)
        return text;
    /* Names are bytes to two of the protocols; JSON wants UTF-8. */
    while (s.len > 0) {
        size_t n = utf8_len(s);

        if (n == 0)
            buf_put_str(&b, "\xef\xbf\xbd");
        else
            buf_put(&b, s.data, n);
        n = MAX_OF(n, 1u);
        s = slice_of(s.data + n, s.len - n);
    }
    text = json_stringn((const char *)b.data, b.len);
    buf_fini(&b);
    return text == NULL ? json_string("") : text;
}

struct slice api_slice(const json_t *string)
{
    return slice_of(json_string_value(string), json_string_length(string));
}

int admin_json_write(const char *text, size_t len, void *arg)
{
    buf_put(arg, text, len);
    return 0;
}
