#include "io/wire.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"

enum { READ_BYTES = 256 << 10 };

bool wire_fail(struct wire *w, const char *why)
{
    snprintf(w->why, sizeof(w->why), "%s", why);
    return false;
}

bool wire_may_wait(struct wire *w)
{
    return w->keep_waiting == NULL || w->keep_waiting(w->arg) || wire_fail(w, "the wait was cancelled");
}

static void close_socket(struct wire *w)
{
    close(w->fd);
}

void wire_adopt_socket(struct wire *w, int fd)
{
    static const struct wire_transport plain = {.close = close_socket};

    w->transport = &plain;
    w->fd = fd;
}

void wire_close(struct wire *w)
{
    if (w->transport != NULL)
        w->transport->close(w);
    w->transport = NULL;
    w->c = NULL;
    buf_fini(&w->in);
    buf_fini(&w->out);
}

static int wire_fd(const struct wire *w)
{
    return w->transport == NULL ? -1 : w->fd;
}

static bool check_io(struct wire *w, ssize_t result)
{
    if (result < 0 && errno == EPROTO)
        return false;
    return result > 0 || (result < 0 && (errno == EAGAIN || errno == EINTR)) ||
           wire_fail(w, "the server closed the connection");
}

bool wire_send(struct wire *w)
{
    ssize_t n;

    if (w->out.len == 0)
        return true;
    if (w->transport != NULL && w->transport->send != NULL)
        n = w->transport->send(w, w->out.data, w->out.len);
    else
        n = send(wire_fd(w), w->out.data, w->out.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (n > 0)
        buf_consume(&w->out, (size_t)n);
    return check_io(w, n);
}

bool wire_receive(struct wire *w)
{
    ssize_t n;

    if (w->in.len > WIRE_IN_MAX)
        return wire_fail(w, "the answer is too long; is that the right port for this protocol?");
    if (w->transport != NULL && w->transport->receive != NULL)
        n = w->transport->receive(w, buf_reserve(&w->in, READ_BYTES), READ_BYTES);
    else
        n = recv(wire_fd(w), buf_reserve(&w->in, READ_BYTES), READ_BYTES, MSG_DONTWAIT);
    if (n > 0) {
        buf_advance(&w->in, (size_t)n);
        w->received_us = clock_mono_us();
    }
    return check_io(w, n);
}

bool wire_poll(struct wire *w, int ms)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)ms * 1000;
    size_t before = w->in.len;

    if (w->transport == NULL)
        return wire_fail(w, "the connection is closed");
    while (w->in.len == before) {
        struct pollfd p = {.fd = wire_fd(w), .events = (short)(POLLIN | (w->out.len != 0 ? POLLOUT : 0))};
        uint64_t now_us = clock_mono_us();
        int left_ms = now_us >= until_us ? 0 : (int)((until_us - now_us + 999) / 1000);

        if (!wire_may_wait(w))
            return false;
        (void)poll(&p, 1, w->keep_waiting == NULL ? left_ms : MIN_OF(left_ms, (int)WIRE_TICK_MS));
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
