/* Sends the Lua debugger's replies and reads its commands while the script is stopped. */
#include <poll.h>

#include "base/clock.h"
#include "base/err.h"
#include "config/config.h"
#include "io/conn_unbuffered.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/scripting/debugger_private.h"

enum { IDLE_MAX_MS = 5 * 60 * 1000, ARGS_MAX = 1024, READ_BYTES = 16384 };

void debugger_end_line(struct debugger *d)
{
    if (d->reply.len < DEBUGGER_REPLY_MAX) {
        buf_put_u8(&d->reply, '+');
        for (size_t i = 0; i < MIN_OF(d->draft.len, (size_t)DEBUGGER_LINE_MAX); i++) {
            uint8_t c = d->draft.data[i];

            buf_put_u8(&d->reply, c == '\r' || c == '\n' ? ' ' : c);
        }
        buf_put_str(&d->reply, "\r\n");
        d->reply_lines++;
    }
    buf_clear(&d->draft);
}

void debugger_puts(struct debugger *d, const char *text)
{
    buf_put_str(&d->draft, text);
    debugger_end_line(d);
}

static void insert(struct buf *out, size_t at, struct slice bytes)
{
    if (bytes.len == 0)
        return;
    buf_reserve(out, bytes.len);
    memmove(out->data + at + bytes.len, out->data + at, out->len - at);
    memcpy(out->data + at, bytes.data, bytes.len);
    buf_advance(out, bytes.len);
}

/* Prepends the array header to the reply. The next line starts a new reply. */
static void finish_reply(struct debugger *d)
{
    buf_printf(&d->draft, "*%zu\r\n", d->reply_lines);
    insert(&d->reply, 0, buf_slice(&d->draft));
    buf_clear(&d->draft);
    d->reply_lines = 0;
}

void debugger_insert_reply(struct debugger *d, struct buf *out, size_t at)
{
    finish_reply(d);
    insert(out, at, buf_slice(&d->reply));
    buf_clear(&d->reply);
}

static uint64_t idle_deadline_us(const struct debugger *d)
{
    const struct config *cfg = d->h->w->front->o.config;
    int64_t ms = cfg == NULL ? 0 : CONFIG_GET(cfg, resp_idle_timeout_ms);

    return clock_mono_us() + 1000 * (uint64_t)(ms > 0 && ms < IDLE_MAX_MS ? ms : IDLE_MAX_MS);
}

/* Yields to the worker's other connections, as any long script does. */
static int yield_worker(struct debugger *d, uint64_t deadline_us)
{
    if (d->forked)
        debugger_still_alive();
    busy_poll(d->h);
    if (__atomic_load_n(&d->h->w->script_phase, __ATOMIC_ACQUIRE) == LUA_KILLED)
        return ERR_CANCELLED;
    if (conn_closing(d->c))
        return ERR_CLOSED;
    return clock_mono_us() < deadline_us ? 0 : ERR_TIMEOUT;
}

static void wait_for(const struct debugger *d, short events)
{
    poll(&(struct pollfd){.fd = conn_fd(d->c), .events = events}, 1, d->forked ? 100 : 1);
}

int debugger_send(struct debugger *d, struct slice bytes)
{
    uint64_t deadline_us = idle_deadline_us(d);

    for (size_t at = 0; at < bytes.len;) {
        ssize_t n = direct_write(d->c, bytes.data + at, bytes.len - at);

        if (n < 0)
            return (int)n;
        at += (size_t)n;
        if (n == 0)
            wait_for(d, POLLOUT);
        if (at < bytes.len && yield_worker(d, deadline_us) != 0)
            return ERR_CLOSED; /* nothing can follow a partial reply */
    }
    return 0;
}

static int receive(struct debugger *d, struct request *ret)
{
    static const struct request_limits limits = {.bulk_max = DEBUGGER_LINE_MAX, .args_max = ARGS_MAX};
    uint64_t deadline_us = idle_deadline_us(d);
    struct request_scan scan = {0};
    int err;

    while ((err = yield_worker(d, deadline_us)) == 0) {
        ssize_t n;

        if (d->in_used != 0)
            buf_consume(&d->in, d->in_used);
        d->in_used = 0;
        err = d->in.len == 0 ? ERR_MORE
                             : request_parse_slow(d->parser, &scan, &limits, d->in.data, d->in.len, ret);
        if (err > 0) {
            d->in_used = ret->size;
            if (ret->argc > 0)
                return 0;
            continue;
        }
        if (err != ERR_MORE || d->in.len > DEBUGGER_LINE_MAX)
            return ERR_MALFORMED;
        n = direct_read(d->c, buf_reserve(&d->in, READ_BYTES), READ_BYTES);
        if (n < 0)
            return (int)n;
        buf_advance(&d->in, (size_t)n);
        if (n == 0)
            wait_for(d, POLLIN);
    }
    return err;
}

int debugger_prompt(struct debugger *d, struct request *ret)
{
    int err;

    finish_reply(d);
    err = debugger_send(d, buf_slice(&d->reply));
    buf_clear(&d->reply);
    return err != 0 ? err : receive(d, ret);
}
