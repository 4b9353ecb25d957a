/* A node that is short of disk or memory takes no publishes, nor those that came through other nodes.
 * So publishers of the whole cluster are told connection.blocked, as in RabbitMQ.
 *
 * While an alarm lasts, its node tells all others twice a second (AMQP_ALARM: a byte, bit n for alarm
 * n). They believe it for two seconds, so that the alarm of a node that dies ends by itself. */
#ifndef GM_AMQP_BACKPRESSURE_ALARM_H
#define GM_AMQP_BACKPRESSURE_ALARM_H

#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

/* The first two are of the budgets of queues; stream queues are topics, and have their budget. */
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
