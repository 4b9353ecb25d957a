#include "base/utf8.h"

#include <utf8proc.h>

size_t utf8_char_len(struct slice s)
{
    utf8proc_int32_t c;
    utf8proc_ssize_t len = s.data[0] < 0x80 ? 1 : utf8proc_iterate(s.data, (utf8proc_ssize_t)s.len, &c);

    return len < 0 ? 0 : (size_t)len;
}

bool utf8_is_valid(struct slice s)
{
    size_t n = 1;

    for (size_t at = 0; at < s.len && n != 0; at += n)
        n = s.data[at] < 0x80 ? 1 : utf8_char_len(slice_of(s.data + at, s.len - at));
    return n != 0;
}
