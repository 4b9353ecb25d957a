/* What the protocols of bench share: connections and counting. See bench.h. */
#include <errno.h>
#include <hiredis/hiredis.h>
#include <poll.h>
#include <stdarg.h>
#include <sys/socket.h>

#include "base/clock.h"
#include "base/mem.h"
#include "ctl/bench.h"
#include "ctl/client.h"

enum { READ_BYTES = 256 << 10, ANSWER_MAX = 64 << 20 };

bool bench_fail(struct bench *b, const char *format, ...)
{
    char text[600], *safe;
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    safe = render_name(slice_str(text));
    if (b->code == EXIT_DONE) {
        fprintf(stderr, "gomsgctl: %s\n", safe);
        b->code = EXIT_REFUSED;
    }
    mem_free(safe);
    return false;
}

bool bench_dial(struct bench *b, const char *address, struct bench_link *link)
{
    struct ctl_options o = b->options;

    o.server = address;
    o.user = NULL; /* so nothing is said in Redis' protocol */
    link->c = client_connect(&o, false, &b->code);
    return link->c != NULL;
}

void bench_hang_up(struct bench_link *link)
{
    redisFree(link->c);
    link->c = NULL;
    buf_fini(&link->in);
    buf_fini(&link->out);
}

static bool broke(struct bench *b, ssize_t result)
{
    if (result > 0 || (result < 0 && (errno == EAGAIN || errno == EINTR)))
        return false;
    return !bench_fail(b, "the server closed the connection%s",
                       b->made || b->options.user != NULL ? "" : "; does it want a login (-u NAME)?");
}

bool bench_transfer(struct bench *b, struct bench_link *link, bool readable)
{
    ssize_t n;

    if (readable) {
        n = recv(link->c->fd, buf_reserve(&link->in, READ_BYTES), READ_BYTES, MSG_DONTWAIT);
        if (broke(b, n))
            return false;
        buf_advance(&link->in, (size_t)MAX_OF(n, (ssize_t)0));
        return link->in.len <= ANSWER_MAX ||
               bench_fail(b, "an answer has no end; is that a port of this protocol?");
    }
    if (link->out.len == 0)
        return true;
    n = send(link->c->fd, link->out.data, link->out.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (broke(b, n))
        return false;
    buf_consume(&link->out, (size_t)MAX_OF(n, (ssize_t)0));
    return true;
}

bool bench_await(struct bench *b, struct bench_link *link)
{
    for (size_t before = link->in.len; link->in.len == before;) {
        struct pollfd p = {.fd = link->c->fd, .events = (short)(POLLIN | (link->out.len != 0 ? POLLOUT : 0))};

        if (poll(&p, 1, b->options.timeout_ms) == 0)
            return bench_fail(b, "no answer within %g s; gomsgctl why may tell the reason",
                              b->options.timeout_ms / 1000.0);
        if (!bench_transfer(b, link, (p.revents & ~POLLOUT) != 0))
            return false;
    }
    return true;
}

void bench_put_plain_login(const struct bench *b, struct buf *out)
{
    const char *user = b->options.user;

    buf_put_u8(out, 0);
    buf_put_str(out, user == NULL ? "guest" : user);
    buf_put_u8(out, 0);
    buf_put_str(out, user == NULL ? "guest" : client_password(&b->options));
}

void bench_note(struct bench *b, unsigned measure, uint64_t due_ns, uint64_t count)
{
    uint64_t now_ns = clock_mono_ns();

    metrics_hist_add(&b->measures[measure].latency, now_ns - MIN_OF(now_ns, due_ns), count);
}

void bench_note_error(struct bench *b, unsigned measure, struct slice text)
{
    b->measures[measure].errors++;
    if (b->first_error == NULL)
        b->first_error = render_name(text);
}

uint64_t bench_answered(const struct bench *b, struct bench_lane *lane)
{
    return lane->due_ns[lane->answered++ % (uint64_t)b->depth];
}
