/* Connection and latency-recording helpers shared by the benchmark protocols. See bench.h. */
#include <stdarg.h>

#include "base/clock.h"
#include "base/mem.h"
#include "ctl/bench/bench.h"
#include "ctl/client/admin_client.h"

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

bool bench_dial(struct bench *b, const char *address, struct wire *link)
{
    struct ctl_options o = b->options;

    o.server = address;
    o.user = NULL; /* so that no Redis AUTH is sent */
    link->timeout_ms = o.timeout_ms;
    return wire_adopt_context(link, client_connect(&o, false, &b->code));
}

bool bench_io_error(struct bench *b, const struct wire *link)
{
    bool closed = strstr(link->why, "closed") != NULL, silent = strstr(link->why, "no answer") != NULL;

    return bench_fail(b, "%s%s", link->why,
                      silent ? "; see gomsgctl why"
                      : closed && !b->created && b->options.user == NULL
                          ? "; does it require authentication (-u NAME)?"
                          : "");
}

bool bench_transfer(struct bench *b, struct wire *link, bool readable)
{
    return (readable ? wire_receive(link) : wire_send(link)) || bench_io_error(b, link);
}

bool bench_await(struct bench *b, struct wire *link)
{
    return wire_await(link) || bench_io_error(b, link);
}

void bench_record(struct bench *b, unsigned measure, uint64_t due_ns, uint64_t count)
{
    uint64_t now_ns = clock_mono_ns();

    metrics_hist_add(&b->measures[measure].latency, now_ns - MIN_OF(now_ns, due_ns), count);
}

void bench_record_error(struct bench *b, unsigned measure, struct slice text)
{
    b->measures[measure].errors++;
    if (b->first_error == NULL)
        b->first_error = render_name(text);
}

uint64_t bench_answered(const struct bench *b, struct bench_lane *lane)
{
    return lane->due_ns[lane->answered++ % (uint64_t)b->depth];
}
