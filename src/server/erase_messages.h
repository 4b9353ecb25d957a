/* The cleaner's pass over this node's replicas of durable queues, which removes settled messages from their
 * files (queue/erase.h). */
#ifndef GM_SERVER_ERASE_MESSAGES_H
#define GM_SERVER_ERASE_MESSAGES_H

#include "base/buf.h"
#include "base/service_thread.h"

struct message_eraser {
    struct server *server;         /* borrowed */
    struct service_thread *thread; /* borrowed: the caller's */
    struct buf queues;             /* those that the pass has not reached; empty between passes */
};

void message_eraser_begin(struct message_eraser *e);
/* Handles the next few queues. Blocks. */
void message_eraser_step(struct message_eraser *e);

#endif
