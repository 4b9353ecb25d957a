/* Reading a thread's CPU clock is a system call, so it is read at most once per millisecond of wall time. The
 * handler that has just run gets all time since the last reading. */
#include "io/loop_watch.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/diag.h"

#ifdef GM_DEBUG
#define DEFAULT_BOUND_MS 1000 /* debug builds often have sanitizers */
#else
#define DEFAULT_BOUND_MS 0
#endif
#define READING_INTERVAL_US 1000

struct handler {
    const char *kind, *name; /* name NULL: see `function` */
    uintptr_t function;
    uint64_t cpu_us; /* of its consecutive calls */
};

struct watch {
    struct handler current, worst;
    uint64_t read_at_us, cpu_us; /* the last reading */
    uint64_t iteration_us, handlers;
    bool is_measuring;
};

uint64_t loop_watch_bound_us;
static __thread struct watch watch;

static void read_bound(void)
{
    const char *ms = getenv("GOMSG_TEST_LOOP_CPU_MS");

    loop_watch_bound_us = 1000 * (ms != NULL ? strtoull(ms, NULL, 10) : DEFAULT_BOUND_MS);
}

void loop_watch_init(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, read_bound);
}

static void charge_current(void)
{
    uint64_t now_us = clock_mono_us(), cpu_us;

    if (now_us - watch.read_at_us < READING_INTERVAL_US)
        return;
    cpu_us = clock_thread_cpu_us();
    watch.current.cpu_us += cpu_us - watch.cpu_us;
    watch.iteration_us += cpu_us - watch.cpu_us;
    watch.cpu_us = cpu_us;
    watch.read_at_us = now_us;
    if (watch.current.cpu_us > watch.worst.cpu_us)
        watch.worst = watch.current;
}

void loop_watch_switch(const char *kind, const char *name, uintptr_t function)
{
    const struct handler *c = &watch.current;

    if (!watch.is_measuring)
        return;
    charge_current();
    watch.handlers++;
    if (c->kind != kind || c->name != name || c->function != function)
        watch.current = (struct handler){kind, name, function, 0};
}

/* A static function has no dynamic symbol. addr2line resolves its offset. */
static const char *name_of(const struct handler *h, char text[32])
{
    Dl_info info;

    if (h->name != NULL)
        return h->name;
    if (dladdr((void *)h->function, &info) == 0)
        return "?";
    if (info.dli_sname != NULL && (uintptr_t)info.dli_saddr == h->function)
        return info.dli_sname;
    snprintf(text, 32, "0x%zx", (size_t)(h->function - (uintptr_t)info.dli_fbase));
    return text;
}

void loop_watch_end_iteration(void)
{
    char text[32];

    charge_current();
    if (watch.is_measuring && watch.iteration_us > loop_watch_bound_us)
        diag_warn("an event loop iteration exceeded its CPU time bound",
                  "cpu_ms=%llu handlers=%llu kind=\"%s\" handler=\"%s\" handler_cpu_ms=%llu",
                  (unsigned long long)(watch.iteration_us / 1000), (unsigned long long)watch.handlers,
                  watch.worst.kind, name_of(&watch.worst, text),
                  (unsigned long long)(watch.worst.cpu_us / 1000));
    watch.current = watch.worst = (struct handler){"event loop", "between handlers", 0, 0};
    watch.iteration_us = watch.handlers = 0;
}

/* This also ends the part of an iteration that precedes a nested loop. */
void loop_watch_begin_iteration(void)
{
    loop_watch_end_iteration();
    watch.is_measuring = true;
}
