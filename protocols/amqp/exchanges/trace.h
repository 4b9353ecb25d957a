/* The firehose tracer. In a traced virtual host, every publish and delivery is copied to amq.rabbitmq.trace
 * with the key publish.EXCHANGE or deliver.QUEUE and RabbitMQ's headers.
 *
 * Copies are made inline (trace.c), possibly under a partition lock, and published at the end of the loop
 * iteration (firehose_publish.c). Nothing waits for them: they are transient, and are dropped when too many are
 * pending. */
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

/* Per worker; created on first use. */
struct amqp_tracer {
    struct list waiting;
    size_t bytes;                /* in `waiting` */
    struct amqp_session session; /* without a client: its batch publishes them */
    struct amqp_channel channel;
};

/* Whether any virtual host is traced. */
static inline bool amqp_may_trace(const struct amqp_session *s)
{
    return GM_UNLIKELY(amqp_session_view(s)->traced_vhosts != 0);
}

/* `properties` are as stored; `headers` are as received, including BCC. */
void amqp_trace_publish(struct amqp_channel *ch, const struct amqp_route *route, struct slice headers,
                        struct slice properties, struct slice body);
void amqp_trace_delivery(struct amqp_channel *ch, uint64_t queue_id, const struct queue_delivery *d);

/* Queues a server-generated message for publishing on this worker. Takes ownership of the route. */
void amqp_trace_enqueue(struct amqp_worker *aw, struct amqp_route *route, struct slice routing_key,
                        const struct amqp_properties *properties, struct slice body);

/* Publishes the pending copies, as far as the partitions allow. The worker must have a tracer. */
void amqp_trace_send(struct amqp_worker *aw);
void amqp_trace_fini(struct amqp_worker *aw); /* the workers have stopped */

#endif
