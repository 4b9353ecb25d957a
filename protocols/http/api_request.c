#include "protocols/http/api_request.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"

enum { IN_MEMORY_MAX = 1 << 20 };

static struct slice find(const struct buf *pairs, const char *name)
{
    for (struct reader r = reader_of(buf_slice(pairs)); reader_left(&r) > 0;) {
        struct slice key = reader_lslice(&r), value = reader_lslice(&r);

        if (slice_ieq(key, name))
            return value;
    }
    return SLICE_NONE;
}

struct slice http_call_parameter(const struct http_call *call, const char *name)
{
    return find(&call->query, name);
}

struct slice http_call_header(const struct http_call *call, const char *name)
{
    return find(&call->headers, name);
}

static unsigned digit(uint8_t c)
{
    return isdigit(c) ? c - (unsigned)'0' : (c | 0x20u) - 'a' + 10;
}

void http_put_decoded(struct buf *out, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t *c = text.data + i;

        if (c[0] == '%' && i + 2 < text.len && isxdigit(c[1]) && isxdigit(c[2])) {
            buf_put_u8(out, (uint8_t)(digit(c[1]) << 4 | digit(c[2])));
            i += 2;
        } else {
            buf_put_u8(out, c[0]);
        }
    }
}

void http_call_put_header(struct http_call *call, const char *name, struct slice value)
{
    buf_put(&call->out_headers, name, strlen(name) + 1);
    buf_put_slice(&call->out_headers, value);
    buf_put_u8(&call->out_headers, 0);
}

static int open_spill(struct http_call *call)
{
    char *path = mem_printf("%s/answer.XXXXXX", call->spill_dir);
    int err = 0;

    call->spill_fd = mkostemp(path, O_CLOEXEC);
    if (call->spill_fd < 0)
        err = err_from_errno(errno);
    else
        unlink(path);
    mem_free(path);
    return err;
}

void http_call_spill_rest(struct http_call *call)
{
    if (call->spill_err == 0 && call->spilled == 0)
        call->spill_err = open_spill(call);
    if (call->spill_err == 0) {
        /* Faster than letting the write allocate block by block. Only the write's result matters. */
        (void)fallocate(call->spill_fd, 0, (off_t)call->spilled, (off_t)call->out.len);
        call->spill_err = file_pwrite_all(call->spill_fd, call->out.data, call->out.len, call->spilled);
        call->spilled += call->out.len;
    }
    buf_clear(&call->out);
}

void http_call_spill(struct http_call *call)
{
    if (call->spill_dir != NULL && call->out.len > IN_MEMORY_MAX)
        http_call_spill_rest(call);
}

void http_call_discard(struct http_call *call)
{
    if (call->spilled != 0)
        close(call->spill_fd);
    call->spilled = 0;
    call->spill_err = 0;
    buf_clear(&call->out);
}

void http_call_fini(struct http_call *call)
{
    http_call_discard(call);
    buf_fini(&call->query);
    buf_fini(&call->headers);
    buf_fini(&call->body);
    buf_fini(&call->out);
    buf_fini(&call->out_headers);
    mem_free(call->context);
}
