/* Follows the reply to a pop until it has left the server, so that its elements can return if it never does
 * (rule 13, ack levels in Redis). Pops are recorded whenever replies wait for the log.
 *
 *   1. The handler calls pop_record. That notes the pop in the node's table (log/pop_outcomes.h) and adds a copy
 *      of the elements to the batch (kv/pop_records.h).
 *   2. The session takes the ticket, and notes where the reply ends in its output.
 *   3. The connection reports each write, and the table follows. Closing makes the remaining outcomes final.
 *   4. The partition's leader removes the record, and returns the elements of an unsent reply (server/pops).
 *
 * A pop is not recorded if its elements may have been used without the reply: in a script, or in a transaction
 * with other writes. Neither is one whose client has turned replies off.
 *
 * On the session's worker, except for pop_record. */
#ifndef GM_RESP_POP_REPLIES_H
#define GM_RESP_POP_REPLIES_H

#include "kv/pop_records.h"

struct exec;
struct resp_front;
struct session;

struct pop_ticket {
    struct resp_front *front; /* borrowed; NULL: the pop is not to be recorded */
    uint64_t number;          /* 0: nothing was recorded */
    uint32_t partition;
};

/* For a command with CMD_POP, before its handler. */
struct pop_ticket pop_ticket_for(const struct exec *x);
/* Call before removing the elements; at most once per ticket. Under the partition's lock, on any thread. */
void pop_record(struct pop_ticket *t, struct kv_ctx *kv, const struct kv_pop *pop);
/* The reply will not be written. Does nothing if nothing was recorded, or the session has taken the ticket. */
void pop_abandon(struct pop_ticket *t);

/* The reply is being written to the session's output. */
void pop_replies_take(struct session *s, struct pop_ticket *t);
/* The next three need s->pops. */
/* The replies for all tickets so far are complete. */
void pop_replies_seal(struct session *s);
/* The partitions were left. After an error, the replies for the tickets since the last call are withdrawn. */
void pop_replies_confirm(struct session *s, int err);
/* Whether the session must send replies before it runs more commands. It is then resumed like a full one. */
bool pop_replies_are_full(const struct session *s);
/* The connection has closed. */
void pop_replies_close(struct session *s);

#endif
