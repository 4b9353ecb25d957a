/* Stream queues: queues whose messages are a topic's (cluster/topology/stream_queue_topic_names.h). The queue engine
 * has no part in them, and a leader keeps nothing of a consumer: its position is with its connection.
 *
 *   stream_record   messages as records
 *   stream_scan     what of a log a consumer is to get
 *   stream_lead     the leader's side of three requests: append, read, look
 *   stream_call     asks whoever leads, this node or another, until it is answered
 *   stream_write    publishes, in numbered batches
 *   stream_read     consumers
 *   stream_keep     retention, and counts for people
 *   stream_methods  declare, consume, delete
 *
 * This header is what the rest of the front end calls; on the session's worker. */
#ifndef GM_AMQP_STREAMS_STREAM_H
#define GM_AMQP_STREAMS_STREAM_H

#include "protocols/amqp/batch.h"

/* Copies one publish into the queue's batch for this loop iteration. `round` (may be NULL) waits for its
 * commit. The session must have a batch. */
void amqp_stream_publish(struct amqp_session *s, const struct amqp_publish *p, uint64_t queue_id,
                         struct amqp_round *round);

bool amqp_args_want_stream(struct slice declared_args);
/* These complete a method handler and return 0 or AMQP_AGAIN. The first is for a queue that does not exist
 * yet. */
int amqp_stream_declare(struct amqp_channel *ch, const struct amqp_queue_declare *m, struct slice name);
int amqp_stream_delete(struct amqp_channel *ch, const struct topo_queue *q);
/* *ret_count stays negative while it waits, and when the channel was failed. */
int amqp_stream_count(struct amqp_channel *ch, const struct topo_queue *q, int64_t *ret_count);
/* *ret likewise stays NULL; otherwise pass it to amqp_stream_attach. */
int amqp_stream_consume(struct amqp_channel *ch, const struct amqp_basic_consume *m,
                        const struct topo_queue *q, struct amqp_stream_consumer **ret);
bool amqp_stream_equivalent(struct amqp_channel *ch, const struct topo_queue *q, struct slice args);
int amqp_stream_refuse(struct amqp_channel *ch, const struct topo_queue *q, const char *method);

void amqp_stream_attach(struct amqp_stream_consumer *sc, struct amqp_consumer *c);
void amqp_stream_serve(struct amqp_consumer *c); /* delivers up to its prefetch */
void amqp_stream_settle(struct amqp_channel *ch,
                        uint16_t source); /* ack, nack and reject only return credit */
void amqp_stream_consumer_free(struct amqp_stream_consumer *sc);

void amqp_streams_init(struct amqp_front *f);   /* before the workers and the bus start */
void amqp_streams_stop(struct amqp_worker *aw); /* before bus_close */
void amqp_streams_fini(struct amqp_worker *aw); /* the workers have stopped */

#endif
