#include "base/utf8.h"

size_t utf8_char_len(struct slice s)
{
    uint8_t first = s.data[0];
    size_t n = first < 0xc2 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf5 ? 4 : 0;
    uint8_t low = first == 0xe0 ? 0xa0 : first == 0xf0 ? 0x90 : 0x80;
    uint8_t high = first == 0xed ? 0x9f : first == 0xf4 ? 0x8f : 0xbf;

    if (first < 0x80)
        return 1;
    if (n == 0 || n > s.len || s.data[1] < low || s.data[1] > high)
        return 0;
    for (size_t i = 2; i < n; i++)
        if ((s.data[i] & 0xc0) != 0x80)
            return 0;
    return n;
}

bool utf8_is_valid(struct slice s)
{
    size_t n = 1;

    for (size_t at = 0; at < s.len && n != 0; at += n)
        n = s.data[at] < 0x80 ? 1 : utf8_char_len(slice_of(s.data + at, s.len - at));
    return n != 0;
}
