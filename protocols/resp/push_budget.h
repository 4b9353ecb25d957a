/* The work that a worker does in one loop iteration for output that clients did not request: Pub/Sub messages and
 * invalidations. It is counted in steps of a few nanoseconds. What remains is continued in the next iteration. */
#ifndef GM_RESP_PUSH_BUDGET_H
#define GM_RESP_PUSH_BUDGET_H

#include "base/check.h"
#include "base/slice.h"

enum {
    PUSH_TURN_STEPS = 200000,
    PUSH_TARGET_STEPS = 16,   /* visiting a subscription or a tracking session */
    PUSH_SOCKET_STEPS = 2000, /* the system call for a connection that gets output */
    PUSH_SHARED_MIN = 512,    /* from this size on, connections refer to one copy of a message */
};

/* Encoding and sending a message. A connection sends at most 1 MiB in an iteration. */
static inline int64_t push_steps(size_t bytes)
{
    return (int64_t)(32 + MIN_OF(bytes, (size_t)1 << 20) / 8);
}

struct session;

/* Sends a copy of `head`, followed by `body` itself. Calls release(arg) when `body` is no longer needed. */
void push_shared(struct session *s, struct slice head, struct slice body, void (*release)(void *arg),
                 void *arg);

#endif
