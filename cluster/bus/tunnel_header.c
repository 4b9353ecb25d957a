#include "cluster/bus/tunnel_header.h"

#include <string.h>

#include "base/err.h"

enum { FLAG_LOCAL = 1, FLAG_TLS = 2, FLAG_SESSION = 4 };

void tunnel_header_put(struct buf *out, const struct conn_origin *origin)
{
    buf_put_u8(out, (origin->is_local ? FLAG_LOCAL : 0) | (origin->is_tls ? FLAG_TLS : 0) |
                        (origin->has_session ? FLAG_SESSION : 0));
    buf_put(out, origin->ip, sizeof(origin->ip));
    buf_put_lslice(out, slice_str(origin->peer));
    buf_put_lslice(out, slice_str(origin->local));
    buf_put_lslice(out, slice_str(origin->certificate));
}

/* `text` is zeroed. */
static bool get_text(struct reader *r, char *text, size_t size)
{
    struct slice s = reader_lslice(r);

    if (r->bad || s.len >= size)
        return false;
    if (s.len != 0)
        memcpy(text, s.data, s.len);
    return strlen(text) == s.len;
}

int tunnel_header_get(struct slice header, struct conn_origin *ret)
{
    struct reader r = reader_of(header);
    uint8_t flags = reader_u8(&r);
    const uint8_t *ip = reader_take(&r, sizeof(ret->ip));

    if (ip == NULL || (flags & ~(FLAG_LOCAL | FLAG_TLS | FLAG_SESSION)) != 0)
        return ERR_MALFORMED;
    *ret = (struct conn_origin){.is_local = (flags & FLAG_LOCAL) != 0, .is_tls = (flags & FLAG_TLS) != 0};
    ret->has_session = (flags & FLAG_SESSION) != 0;
    memcpy(ret->ip, ip, sizeof(ret->ip));
    if (!get_text(&r, ret->peer, sizeof(ret->peer)) || !get_text(&r, ret->local, sizeof(ret->local)) ||
        !get_text(&r, ret->certificate, sizeof(ret->certificate)) || reader_left(&r) != 0)
        return ERR_MALFORMED;
    if (strchr(ret->peer, ':') == NULL || strchr(ret->local, ':') == NULL)
        return ERR_MALFORMED;
    return ret->is_tls || ret->certificate[0] == '\0' ? 0 : ERR_MALFORMED;
}
