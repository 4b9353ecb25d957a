/* Conversions between slices and JSON strings. */
#include "base/utf8.h"
#include "server/common/context.h"

json_t *admin_json_slice(struct slice s)
{
    json_t *text = json_stringn(s.len == 0 ? "" : (const char *)s.data, s.len);
    struct buf b = {0};

    if (text != NULL)
        return text;
    /* Names are bytes to two of the protocols; JSON wants UTF-8. */
    while (s.len > 0) {
        size_t n = utf8_char_len(s);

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
