/* Cluster-wide disk and memory alarms. A node that is low on either accepts no publishes, including forwarded
 * ones, so publishers on all nodes get connection.blocked, as in RabbitMQ.
 *
 * A node broadcasts its active alarms twice a second (AMQP_ALARM: one byte, bit n for alarm n). Receivers
 * expire them after two seconds, so the alarm of a dead node clears itself. */
#ifndef GM_AMQP_BACKPRESSURE_ALARM_H
#define GM_AMQP_BACKPRESSURE_ALARM_H

#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

/* The first two use the queue budgets. Stream queues are topics and use the topic budget. */
enum amqp_alarm { AMQP_ALARM_DISK, AMQP_ALARM_MEMORY, AMQP_ALARM_STREAM_DISK, AMQP_ALARMS };

/* Bit n: alarm n concerns publishers to this target. */
static inline uint8_t amqp_alarms_of(const struct amqp_target *t)
{
    return t->stream ? 1 << AMQP_ALARM_STREAM_DISK : 1 << AMQP_ALARM_DISK | !t->durable << AMQP_ALARM_MEMORY;
}

struct amqp_alarms *amqp_alarms_new(struct amqp_front *f); /* before bus_start; mem_free frees it */
void amqp_alarms_stop(struct amqp_alarms *a);              /* on the data worker */
/* On this node or another one. Any worker. */
bool amqp_alarm_is_on(struct amqp_worker *aw, enum amqp_alarm alarm, uint64_t now_us);

#endif
