/* Settles the pop records (kv/pop_records.h) of the partitions that this node leads. The node that ran a pop is
 * asked for its outcome (log/pop_outcomes.h):
 *
 *   the reply was sent       the record is removed
 *   it will never be sent    the elements return to their key, and the record is removed in the same batch
 *   it still waits           the record stays
 *   nobody can tell          the record is *undecided*: it stays, and a finding reports it
 *
 * Being undecided is not stored. The leader keeps asking, so a node that returns late still settles its pops.
 * Meanwhile an administrator can restore or discard the records. */
#ifndef GM_SERVER_POPS_H
#define GM_SERVER_POPS_H

#include "protocols/resp/resp.h"
#include "server/common/context.h"

/* The life cycle, on the main thread. Those after pops_open do nothing without it. */
void pops_open(struct server *s);                                          /* directly after the log store */
void pops_configure_front(struct server *s, struct resp_options *options); /* needs s->queries */
void pops_start(struct server *s);
void pops_stop(struct server *s); /* before node_queries_stop */
/* After a stopping node has handed its partitions over: gives the new leaders time to ask about its last pops. */
void pops_await_questions(struct server *s);
void pops_free(struct server *s); /* after the workers have stopped, and before the log store closes */

/* This node has begun to lead the partition. Any thread. */
void pops_examine(struct server *s, uint32_t partition);
/* The undecided records of this node's partitions. Any thread; does not wait for partitions. */
uint64_t pops_undecided_count(struct server *s);

admin_handler admin_pops_list, admin_pops_restore, admin_pops_discard;

#endif
