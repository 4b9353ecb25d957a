#include "ctl/progress.h"

#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"

enum { WIDTH = 30, BAR_US = 200000, LINE_US = 10000000 };

void progress_begin(struct progress *p, const char *what, uint64_t total)
{
    uint64_t now = clock_mono_us();

    *p = (struct progress){.what = what, .total = total, .began_us = now, .terminal = isatty(STDERR_FILENO)};
    p->next_us = now + (p->terminal ? BAR_US : LINE_US);
}

static void show_bar(const struct progress *p, double share, uint64_t keys, double seconds)
{
    char bar[WIDTH + 1];
    int left = share > 0 ? (int)(seconds / share - seconds) : 0;

    for (int i = 0; i < WIDTH; i++)
        bar[i] = i < (int)(share * WIDTH) ? '#' : '.';
    bar[WIDTH] = '\0';
    fprintf(stderr, "\r%s [%s] %3.0f%%", p->what, bar, share * 100);
    if (keys != 0)
        fprintf(stderr, "  %llu keys, %.0f keys/s", (unsigned long long)keys, (double)keys / seconds);
    fprintf(stderr, "  %d:%02d left\033[K", left / 60, left % 60);
    fflush(stderr);
}

static void show(struct progress *p, uint64_t done, uint64_t keys, uint64_t now)
{
    double seconds = (double)(now - p->began_us) / 1e6;
    double share = p->total == 0 ? 0 : (double)MIN_OF(done, p->total) / (double)p->total;

    p->next_us = now + (p->terminal ? BAR_US : LINE_US);
    if (p->total == 0 && keys != 0)
        fprintf(stderr, p->terminal ? "\r%s: %llu keys\033[K" : "%s: %llu keys\n", p->what,
                (unsigned long long)keys);
    else if (p->terminal)
        show_bar(p, share, keys, seconds);
    else if (keys != 0)
        fprintf(stderr, "%s: %.0f %%, %llu keys\n", p->what, share * 100, (unsigned long long)keys);
    else
        fprintf(stderr, "%s: %.0f %%\n", p->what, share * 100);
}

void progress_update(struct progress *p, uint64_t done, uint64_t keys)
{
    uint64_t now = clock_mono_us();

    if (GM_UNLIKELY(now >= p->next_us))
        show(p, done, keys, now);
}

void progress_end(struct progress *p)
{
    if (p->terminal)
        fprintf(stderr, "\r\033[K");
}
