#include "log/memory_span.h"

#include "base/mem.h"
#include "log/private.h"

struct log_span log_span_take(struct buf *bytes)
{
    struct segfile *f = mem_alloc(sizeof(*f));
    struct log_span span = {
        .fd = -1, .len = bytes->len, .data = bytes->data, .segment = -1, .warm = true, .ref = f};

    *f = (struct segfile){.refs = 1, .fd = -1, .map = bytes->data};
    *bytes = (struct buf){0};
    return span;
}

struct log_span log_span_ref(const struct log_span *span)
{
    segfile_ref(span->ref);
    return *span;
}
