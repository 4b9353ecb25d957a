#include "sasl/base64.h"

#include <openssl/evp.h>

void base64_put(struct buf *out, struct slice bytes)
{
    uint8_t *to = buf_reserve(out, (bytes.len + 2) / 3 * 4 + 1);

    buf_advance(out, (size_t)EVP_EncodeBlock(to, bytes.data, (int)bytes.len));
}

static int digit_of(uint8_t c, enum base64_kind kind)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    if (c == (kind == BASE64_URL ? '-' : '+'))
        return 62;
    return c == (kind == BASE64_URL ? '_' : '/') ? 63 : -1;
}

bool base64_read(struct buf *out, struct slice text, enum base64_kind kind)
{
    uint32_t bits = 0;
    unsigned count = 0;

    if (kind == BASE64_PADDED) {
        if (text.len % 4 != 0)
            return false;
        for (int i = 0; i < 2 && text.len != 0 && text.data[text.len - 1] == '='; i++)
            text.len--;
    }
    for (size_t i = 0; i < text.len; i++) {
        int digit = digit_of(text.data[i], kind);

        if (digit < 0)
            return false;
        bits = bits << 6 | (uint32_t)digit;
        count += 6;
        if (count >= 8) {
            count -= 8;
            buf_put_u8(out, (uint8_t)(bits >> count));
            bits &= (1u << count) - 1;
        }
    }
    return count != 6 && bits == 0;
}
