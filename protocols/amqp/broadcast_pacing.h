/* Paces a batch that publishes to thousands of queues. Each queue costs a write, a replication and an fsync on
 * every replica. Started all at once, that work would fill the data threads and sync rounds of all nodes, and the
 * commits of other clients would wait behind it.
 *
 * The batch therefore runs in slices, and the next one begins when the last has been replicated and its forwarded
 * publishes are answered. The wait is limited, so a slow or absent node only sets a minimum rate. */
#ifndef GM_AMQP_BROADCAST_PACING_H
#define GM_AMQP_BROADCAST_PACING_H

#include "io/worker.h"

#define STRETCH_QUEUES 8          /* of a long batch, in one acquisition of their partition */
#define AMQP_BROADCAST_QUEUES 512 /* a message for more queues is paced */

struct amqp_batch_part;
struct amqp_pacing;
struct amqp_session;
struct queue_table;

/* These are for the session's batch. */
void amqp_pacing_start(struct amqp_session *s); /* unless it is paced already */
/* Under the partition's lock, after a stretch was appended. */
void amqp_pacing_note_appends(struct amqp_session *s, const struct amqp_batch_part *part,
                              const struct queue_table *t);
/* Between two stretches. True: the session is parked, and amqp_session_continue follows. */
bool amqp_pacing_pause(struct amqp_session *s);
bool amqp_pacing_is_paused(const struct amqp_pacing *p);
void amqp_pacing_free(struct amqp_pacing *p); /* NULL is fine; a pause ends without a call */

#endif
