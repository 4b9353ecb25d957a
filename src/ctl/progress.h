/* Shows the progress of a long transfer on stderr: a bar on a terminal, otherwise periodic lines.
 * Single-threaded. */
#ifndef GM_CTL_PROGRESS_H
#define GM_CTL_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

struct progress {
    const char *what; /* borrowed */
    uint64_t total;   /* in the caller's units; 0: unknown */
    uint64_t began_us, next_us;
    bool terminal;
};

void progress_begin(struct progress *p, const char *what, uint64_t total);
/* Cheap, so that it may be called for each key. */
void progress_update(struct progress *p, uint64_t done, uint64_t keys);
/* Erases the bar. */
void progress_end(struct progress *p);

#endif
