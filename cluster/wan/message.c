#include "cluster/wan/message.h"

#include <lz4.h>

#include "base/err.h"
#include "cluster/bus/wire.h"

enum { COMPRESS_FROM = 256, LZ4_RATIO_MAX = 255 };

/* False if it saves less than a sixteenth. */
static bool compress(struct slice in, struct buf *out)
{
    size_t room = in.len - in.len / 16;
    int len;

    buf_put_be32(out, (uint32_t)in.len);
    len = LZ4_compress_default((const char *)in.data, (char *)buf_reserve(out, room), (int)in.len, (int)room);
    buf_advance(out, (size_t)len);
    return len > 0;
}

void wan_message_put(struct buf *out, const struct wan_message *m)
{
    bool too_large = m->payload.len > WAN_MESSAGE_MAX;
    struct buf body = {0};

    if (m->err != 0 || too_large) {
        buf_put_lslice(&body, slice_str(err_name(too_large ? ERR_TOO_LARGE : m->err)));
        buf_put_slice(&body, too_large ? SLICE_NONE : m->payload);
        frame_put(out, m->type, FRAME_ERROR, m->id, buf_slice(&body));
    } else if (m->payload.len >= COMPRESS_FROM && compress(m->payload, &body)) {
        frame_put(out, m->type, FRAME_LZ4, m->id, buf_slice(&body));
    } else {
        frame_put(out, m->type, 0, m->id, m->payload);
    }
    buf_fini(&body);
}

static int decompress(struct reader *in, struct buf *out)
{
    size_t len = reader_be32(in);

    if (len == 0 || len > WAN_MESSAGE_MAX || len / LZ4_RATIO_MAX > reader_left(in))
        return ERR_MALFORMED;
    buf_clear(out);
    if (LZ4_decompress_safe((const char *)in->p, (char *)buf_reserve(out, len), (int)reader_left(in),
                            (int)len) != (int)len)
        return ERR_MALFORMED;
    buf_advance(out, len);
    return 0;
}

int wan_message_get(struct slice in, struct buf *scratch, struct wan_message *ret, size_t *ret_used)
{
    struct frame f;
    struct reader body;
    int err = frame_decode(in.data, in.len, WAN_FRAME_MAX, &f, ret_used);

    if (err != 0)
        return err;
    *ret = (struct wan_message){.type = f.type, .id = f.id, .payload = f.payload};
    body = reader_of(f.payload);
    if (f.flags == FRAME_LZ4) {
        err = decompress(&body, scratch);
        ret->payload = buf_slice(scratch);
    } else if (f.flags == FRAME_ERROR) {
        struct slice name = reader_lslice(&body);

        if (name.len == 0)
            return ERR_MALFORMED;
        ret->err = err_of_name((const char *)name.data, name.len);
        ret->payload = reader_slice(&body, reader_left(&body));
    } else if (f.flags != 0) {
        err = ERR_MALFORMED;
    }
    return err;
}
