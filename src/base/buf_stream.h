/* A buffer whose contents are passed on in pieces, so that an encoder needs little memory for a long output. */
#ifndef GM_BASE_BUF_STREAM_H
#define GM_BASE_BUF_STREAM_H

#include "base/buf.h"

#define BUF_STREAM_PIECE (256u << 10)

struct buf_stream {
    struct buf buf;                                            /* owned: not yet passed on */
    uint64_t consumed;                                         /* bytes passed on */
    void (*consume)(struct buf_stream *s, struct slice piece); /* NULL: everything stays in buf */
};

typedef void buf_stream_encoder(void *arg, struct buf_stream *out);

static inline void buf_stream_flush(struct buf_stream *s)
{
    s->consume(s, buf_slice(&s->buf));
    s->consumed += s->buf.len;
    buf_clear(&s->buf);
}

/* An encoder calls this where it no longer refers to what it has written. */
static inline void buf_stream_flush_if_full(struct buf_stream *s)
{
    if (s->consume != NULL && s->buf.len >= BUF_STREAM_PIECE)
        buf_stream_flush(s);
}

#endif
