/* Orders a worker's input after the input that has already arrived for another worker.
 *
 * A server with one event loop gets this order for free. Here the scheduler decides which thread runs first. */
#ifndef GM_IO_AWAIT_INPUT_H
#define GM_IO_AWAIT_INPUT_H

#include "io/worker.h"

/* Blocks the calling worker until `other` has handled the data in its sockets, for at most max_us. This is best
 * effort: only the first call in an iteration waits, and a worker spends at most a twentieth of its time here.
 * `other` must allow inline mail; otherwise nothing happens. */
void worker_await_input(struct worker *other, uint32_t max_us);

#endif
