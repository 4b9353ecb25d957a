#include "ctl/client/socket.h"

#include <errno.h>
#include <hiredis/hiredis.h>
#include <poll.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/client/tls.h"

enum { CONNECT_MS = 5000, READ_BYTES = 256 << 10 };

static bool fail(struct wire *w, const char *why)
{
    snprintf(w->why, sizeof(w->why), "%s", why);
    return false;
}

int wire_prepare(struct wire *w, const struct ctl_options *o, const char *address, int usual_port,
                 struct address *ret)
{
    char *full = mem_printf("%s:%d", address, usual_port);
    bool valid = (address_parse(address, ret) == 0 || address_parse(full, ret) == 0) && !ret->is_unix;

    mem_free(full);
    wire_close(w);
    w->timeout_ms = o->timeout_ms != 0 ? o->timeout_ms : ANSWER_MS;
    return valid && ret->host[0] != '\0' ? MIN_OF(w->timeout_ms, (int)CONNECT_MS) : fail(w, "not HOST:PORT");
}

bool wire_dial(struct wire *w, const struct ctl_options *o, const char *address, int usual_port)
{
    struct address a;
    int ms = wire_prepare(w, o, address, usual_port, &a);
    char *why = NULL;

    if (ms == 0)
        return false;
    w->c = redisConnectWithTimeout(a.host, a.port, (struct timeval){ms / 1000, ms % 1000 * 1000});
    if (w->c == NULL || w->c->err != 0)
        why = mem_strdup(w->c == NULL ? "out of memory" : w->c->errstr);
    else if (o->tls)
        why = tunnel_open(o, w->c->fd, a.host, ms);
    if (why == NULL)
        return true;
    (void)fail(w, why);
    mem_free(why);
    wire_close(w);
    return false;
}

void wire_close(struct wire *w)
{
    redisFree(w->c);
    w->c = NULL;
    buf_fini(&w->in);
    buf_fini(&w->out);
}

static int wire_fd(const struct wire *w)
{
    return w->c == NULL ? -1 : w->c->fd;
}

static bool check_io(struct wire *w, ssize_t result)
{
    return result > 0 || (result < 0 && (errno == EAGAIN || errno == EINTR)) ||
           fail(w, "the server closed the connection");
}

bool wire_send(struct wire *w)
{
    ssize_t n;

    if (w->out.len == 0)
        return true;
    n = send(wire_fd(w), w->out.data, w->out.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (n > 0)
        buf_consume(&w->out, (size_t)n);
    return check_io(w, n);
}

bool wire_receive(struct wire *w)
{
    ssize_t n;

    if (w->in.len > WIRE_IN_MAX)
        return fail(w, "the answer is too long; is that the right port for this protocol?");
    n = recv(wire_fd(w), buf_reserve(&w->in, READ_BYTES), READ_BYTES, MSG_DONTWAIT);
    if (n > 0)
        buf_advance(&w->in, (size_t)n);
    return check_io(w, n);
}

bool wire_poll(struct wire *w, int ms)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)ms * 1000;
    size_t before = w->in.len;

    if (w->c == NULL)
        return fail(w, "the connection is closed");
    while (w->in.len == before) {
        struct pollfd p = {.fd = wire_fd(w), .events = (short)(POLLIN | (w->out.len != 0 ? POLLOUT : 0))};
        uint64_t now_us = clock_mono_us();

        (void)poll(&p, 1, now_us >= until_us ? 0 : (int)((until_us - now_us + 999) / 1000));
        if ((p.revents & ~POLLOUT) != 0 && !wire_receive(w))
            return false;
        if ((p.revents & POLLOUT) != 0 && !wire_send(w))
            return false;
        if (now_us >= until_us)
            break;
    }
    return true;
}

bool wire_timed_out(struct wire *w)
{
    snprintf(w->why, sizeof(w->why), "no answer within %g s", w->timeout_ms / 1000.0);
    return false;
}

bool wire_await(struct wire *w)
{
    size_t before = w->in.len;

    return wire_poll(w, w->timeout_ms) && (w->in.len != before || wire_timed_out(w));
}
