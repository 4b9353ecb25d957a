/* The firehose: in a virtual host that is traced, a copy of every publish and delivery goes to
 * amq.rabbitmq.trace with the key publish.EXCHANGE or deliver.QUEUE and RabbitMQ's headers.
 *
 * Copies are made where the message passes (trace.c), which may be under a partition's lock, and
 * are published at the end of the worker's turn (trace_send.c). Nobody waits for them: they are
 * transient, and dropped when too many are under way. */
#ifndef GM_AMQP_EXCHANGES_TRACE_H
#define GM_AMQP_EXCHANGES_TRACE_H

#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

#define AMQP_TRACE_EXCHANGE "amq.rabbitmq.trace"

struct amqp_trace {
    struct list node;         /* amqp_tracer.waiting */
    struct amqp_route *route; /* owned */
    struct buf bytes;         /* routing key, properties, body, exchange */
    size_t key_len, properties_len;
    bool persistent;
};

/* A worker's; made with its first copy. */
struct amqp_tracer {
    struct list waiting;
    size_t bytes;                /* of those */
    struct amqp_session session; /* without a client: its batch publishes them */
    struct amqp_channel channel;
};

/* Whether any virtual host is traced. */
static inline bool amqp_may_trace(const struct amqp_session *s)
{
    return GM_UNLIKELY(amqp_session_view(s)->traced_vhosts != 0);
}

/* `properties` are as they are stored; `headers` as they came, with BCC. */
void amqp_trace_publish(struct amqp_channel *ch, const struct amqp_route *route, struct slice headers,
                        struct slice properties, struct slice body);
void amqp_trace_delivery(struct amqp_channel *ch, uint64_t queue_id, const struct queue_delivery *d);

/* Has any message of the server's own published that way, on this worker. Takes the route. */
void amqp_trace_take(struct amqp_worker *aw, struct amqp_route *route, struct slice routing_key,
                     const struct amqp_properties *properties, struct slice body);

/* Of a worker that has a tracer: publishes what waits, as far as partitions let it. */
void amqp_trace_send(struct amqp_worker *aw);
void amqp_trace_fini(struct amqp_worker *aw); /* the workers have stopped */

#endif
