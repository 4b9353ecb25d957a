#include "rdb/lzf.h"

#include "base/check.h"
#include "base/err.h"

enum { MATCH_MAX = 7 + 255 + 2 }; /* longest back reference */

int lzf_expand(struct slice in, size_t len, struct buf *out)
{
    struct reader r = reader_of(in);
    size_t begin = out->len;

    buf_reserve(out, MIN_OF(len, (size_t)64 << 10) + 1);
    while (reader_left(&r) > 0) {
        size_t ctrl = reader_u8(&r), n, back;

        if (ctrl < 32) {
            struct slice literal = reader_slice(&r, ctrl + 1);

            if (r.bad || literal.len > len - (out->len - begin))
                return ERR_MALFORMED;
            buf_put_slice(out, literal);
            continue;
        }
        n = (ctrl >> 5) + 2;
        if (n == 7 + 2)
            n += reader_u8(&r);
        back = ((ctrl & 31) << 8) + reader_u8(&r) + 1;
        if (r.bad || back > out->len - begin || n > len - (out->len - begin))
            return ERR_MALFORMED;
        buf_reserve(out, MATCH_MAX);
        for (size_t i = 0; i < n; i++, out->len++) /* source and destination may overlap */
            out->data[out->len] = out->data[out->len - back];
    }
    return out->len - begin == len ? 0 : ERR_MALFORMED;
}
